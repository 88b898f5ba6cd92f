//! The lock protocol for services that offer a conditional write and their own time.
//!
//! Each lock is one record. A call reads it with the server's time, decides, and replaces it if its version is
//! unchanged. After a conflict it starts again. `docs/internals/record.md` explains why that is safe.
//!
//! Implement [`Store`], and [`RecordBackend`] provides locks, shared locks, periodic jobs and migration on it.
//! `docs/backends/writing-a-backend.md` has a complete example.

// `rules` makes the decisions without any I/O, helped by `queue` and `capacity`. `driver` runs those decisions on a
// `store`. `batch` merges concurrent calls, and `arbiter` resolves conflicts with other clients.
mod arbiter;
mod backend;
mod batch;
mod capacity;
mod cleanup;
mod driver;
mod expiring_map;
mod gate;
mod key;
mod lanes;
mod last_write;
mod latency;
mod new_names;
mod properties;
mod queue;
mod record;
mod retries;
mod rules;
mod store;
mod store_access;
mod time;
mod traffic;
mod watermark;

pub use backend::RecordBackend;
pub use key::{Key, Kind};
pub use properties::{Durability, Properties, TokenSource};
pub use record::{Entry, InvalidRecord, Record, WaitingWriter};
pub use store::{Snapshot, Store, Stored};
pub use time::ServerTime;
#[doc(hidden)]
pub use {record::ForeignHolder, record::MAX_RECORD_BYTES, store::GateState, time::clock_skew};

/// The counters and queues of a part of the backend, each with its name and size. All are zero in an idle backend. Each
/// `usage` method destructures its type without `..`, so that the compiler points out a new field.
type Usage = Vec<(&'static str, usize)>;

#[cfg(test)]
mod tests;
