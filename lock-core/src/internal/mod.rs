//! Helpers that the crates of this workspace share. It is not a public API, and may change in any release.

mod backports;
mod blocking;
mod duration;
mod file;
mod mutex;
mod outage;
mod permits;
mod redact;
mod text;
mod watermark;

pub use self::backports::{display_fn, pop_front_if};
pub use self::blocking::block_on;
pub use self::duration::{DurationError, parse_duration};
pub use self::file::{read_large_text, read_pem, read_text};
pub use self::mutex::lock;
pub use self::outage::{MIN_EXTENSION_INTERVAL, extension_backoff, stop_margin, tolerated_outage, ttl_for_outage};
pub use self::permits::wait_for_permit;
pub use self::redact::{MASK, URL_LIMIT, excerpt, is_plain_role, scrub, show_path};
pub use self::text::{is_invisible, printable, quoted, truncate};
pub use self::watermark::{names_after, parse_watermark};
pub use crate::backend::CallScope;
pub use crate::backoff::{Backoff, jitter};
pub use crate::causes::with_causes;
pub use crate::statics::{Lazy, OnceBox, PerProcess};
pub use crate::takeover::mark::PREFIX as TAKEOVER_MARK_PREFIX;
pub use crate::telemetry::ConnectionLog;
