//! The lock protocol for services that offer a conditional write and their own time.
//!
//! Each lock is one record. A call reads it with the server's time, decides, and replaces it if its version is
//! unchanged. After a conflict it starts again. `docs/internals-record.md` explains why that is safe.
//!
//! Implement [`Store`], and [`RecordBackend`] provides locks, shared locks, periodic jobs and migration on it.
//! `docs/writing-a-backend.md` has a complete example.

// `rules` makes the decisions, without I/O. `driver` runs them on a `store`, and `batch` merges concurrent calls.
mod backend;
mod batch;
mod cleanup;
mod driver;
mod key;
mod properties;
mod record;
mod rules;
mod store;
mod time;
mod watermark;

pub use backend::RecordBackend;
pub use key::{Key, Kind};
pub use properties::{Properties, TokenSource};
pub use record::{Entry, InvalidRecord, Record, WaitingWriter};
pub use store::{Snapshot, Store, Stored};
pub use time::ServerTime;
#[doc(hidden)]
pub use {record::ForeignHolder, time::clock_skew};
