//! Moves clients from one lock service to another while they keep running. See `docs/guide/migration.md`.
//!
//! No fixed sequence of configurations keeps fencing tokens increasing: all clients have to change from one service's
//! tokens to the other's at the same instant. So a migrating client holds each lock on both services, and a shared
//! record says which service's token the client has to use. The module `record` defines that record, `acquire`
//! implements the protocol, and `switch` changes the record.
//!
//! `lock-config` and lockctl use this module through `unstable::migration`.

mod acquire;
mod backend;
mod capabilities;
mod claim_state;
mod clients;
mod copies;
mod history;
mod holders;
mod offset;
mod outsiders;
mod pair;
mod preflight;
mod record;
mod services;
mod switch;
mod watermarks;

pub use self::history::{check_history, discard};
pub use self::offset::offset_between;
pub use self::outsiders::{Activity, Outsider, Outsiders};
pub use self::record::Phase;
pub(crate) use self::record::is_record;
pub use self::switch::{HistoryFindings, Migration, MigrationStatus};
