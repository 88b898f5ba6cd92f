//! What lockctl needs beyond the stable API. lockctl uses some of these items indirectly, through `lock-config`.
//!
//! **This module may change in any release.** The compatibility policy does not cover it, and `fencelock` does not
//! re-export it. Applications and backends should not use it.
//!
//! # Cancel safety
//!
//! If the future of a function here is dropped, a request that it has sent still proceeds.

mod acquisition;
mod connect;
mod health;
mod tickets;
mod url;
mod watermarks;

/// Moves clients from one lock service to another while they keep running. See `docs/guide/migration.md`.
pub mod migration {
    pub use crate::migration::{
        Activity, HistoryFindings, Migration, MigrationStatus, Outsider, Outsiders, Phase, check_history, discard,
        offset_between,
    };
}

pub use self::acquisition::{FirstAttempt, drop_as_lost, end_takeovers, on_takeover, wait_error, with_stop_margin};
pub use self::connect::{check_with_retries, quick_preflight, resolved_options};
pub use self::health::health_finding;
pub use self::tickets::{Detached, bearer_lock, check_detach, detached, is_ticket_lock, limit_ttl, resume_for_step};
pub use self::url::{set_hosts, show_role, without_client_options};
pub use self::watermarks::{TakeoverStatus, check_watermarks, takeover_status};
pub use crate::backend::{NAMESPACE_MARKER, split_namespace};
pub use crate::primitives::PeriodicRun;
