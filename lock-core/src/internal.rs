//! Helpers that the crates of this workspace share. This module is not a public API, and may change in any release.
//!
//! This module only re-exports. The code of lock-core imports each item from the module that defines it.

pub use crate::backend::{
    AttemptHandle, CallScope, Depth, ListingLimits, SharedAttempt, names_after, parse_watermark, scrub, wait_for_permit,
};
pub use crate::base::{
    Backoff, DurationError, Lazy, MASK, OnceBox, PerProcess, URL_LIMIT, excerpt, is_invisible, is_plain_role, jitter,
    lock, parse_duration, printable, quoted, shell_word, show_path, truncate, visible, with_causes,
};
pub use crate::client::block_on;
pub use crate::lease::first_loss;
pub use crate::lifecycle::schedule::{
    MIN_EXTENSION_INTERVAL, extension_backoff, max_last_pause, max_pause, renewal_interval, resend_limit,
    retry_interval, stop_margin, tolerated_outage, ttl_for_outage,
};
pub use crate::takeover::mark::PREFIX as TAKEOVER_MARK_PREFIX;
pub use crate::telemetry::ConnectionLog;
pub use crate::url::{CertificateFault, read_large_text, read_pem, read_text};
