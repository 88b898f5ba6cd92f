//! The lock protocol for services that offer a conditional write and their own time.
//!
//! Each lock is one record. A call reads it with the server's time, decides, and replaces it if its version is
//! unchanged. After a conflict it starts again. `docs/internals-record.md` explains why that is safe.
//!
//! This crate is an implementation detail of the backends. The interface of a store is hidden, and may change in any
//! release.

// `rules` makes the decisions, without I/O. `driver` runs them on a `store`, and `batch` merges concurrent calls.
mod backend;
mod batch;
mod cleanup;
mod driver;
mod record;
mod rules;
mod store;
mod time;
mod watermark;

pub use backend::RecordBackend;
#[doc(hidden)]
pub use {
    record::{Entry, ForeignHolder, InvalidRecord, Record, WaitingWriter},
    store::{Key, Kind, Properties, Snapshot, Store, Stored, TokenSource},
    time::{ServerTime, clock_skew},
};
