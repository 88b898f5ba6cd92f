//! Distributed locks with one API for every lock service. An application acquires locks by name, and its code does not
//! depend on which service stores them.
//!
//! # Limits of lease-based locks
//!
//! A lock that expires cannot guarantee mutual exclusion under every failure. A holder may be paused for longer than
//! its TTL, a service may lose its data, or a clock may jump, and each of these can produce two concurrent holders.
//! Checking [`LockGuard::is_held`] reduces the risk but cannot remove it, because the lease may expire between the
//! check and the write.
//!
//! To reject stale writes, send the [`FencingToken`] with each write. The protected resource stores the highest token
//! that it has seen and rejects lower ones, atomically with the write. See `docs/guide/fencing.md`.
//!
//! # What this crate does
//!
//! Each backend crate implements [`Backend`], which communicates with one kind of service and follows the ten rules of
//! the [contract]. This crate implements the client logic that all backends share:
//!
//! - A lease is valid until a deadline that is measured from before the request was sent, on a [`Clock`] that keeps
//!   running during suspend. After the deadline, [`LockGuard::is_held`] returns `false` and [`LockGuard::lost`]
//!   resolves, even if a request is hanging.
//! - A lease is extended after a third of its TTL. The first extension comes earlier than that, and a failed extension
//!   is retried after a shorter interval.
//! - If a guard is dropped, or an acquisition is cancelled or times out, the lock is released, even if the grant
//!   arrives late.
//! - Tasks of one client that wait for the same lock are served in FIFO order. Only the first task in line sends
//!   requests, so the load on the service does not grow with the number of waiting tasks.
//! - All of this runs on a dedicated thread, so a busy application does not lose its locks.
//!
//! ```
//! use std::time::Duration;
//! use lock_core::{LockClient, MemoryBackend};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> lock_core::Result<()> {
//! # async fn write_with(_: lock_core::FencingToken) -> lock_core::Result<()> { Ok(()) }
//! let locks = LockClient::new(MemoryBackend::new());
//! let guard = locks.lock("orders/4711").ttl(Duration::from_secs(30)).wait(Duration::from_secs(5)).acquire().await?;
//! guard.spawn(|lease| write_with(lease.token())).await?.value?; // the resource rejects stale tokens
//! # Ok(())
//! # }
//! ```
//!
//! [`Semaphore`], [`MultiLock`] and [`Election`] are built on these locks, and work on every backend.
//! [`Lock::shared`] requests a lock as one of several readers, and [`Lock::every`] runs a periodic job on one of
//! several hosts. [`LockGuard::detach`] passes a held lock to another process.
//!
//! # Logs, traces and metrics
//!
//! Clients log through `tracing`. Each event has an `event` field such as `lock.lost`. At the level DEBUG, waiting and
//! holding are spans under the caller's span. With the `metrics` feature, clients also record metrics, whose names
//! start with `lock_`. `docs/reference/monitoring.md` lists all of them.
//!
//! A separate thread passes these events from the client's thread to the subscriber, so a stalled log does not delay
//! extensions. The metrics recorder is called on the client's thread, and must not block. See
//! `docs/guide/operations.md` for the other code that runs there.
//!
//! # Features
//!
//! - `test-util`: `TestLocks` (in-memory locks with fault injection, on tokio's pausable clock) and `Clock::tokio`. See
//!   `docs/guide/testing-your-code.md` for examples.
//! - `metrics`: metrics through the `metrics` crate. Install the recorder before you build a client.
//! - `serde`: (de)serialization of [`BootTime`], [`FencingToken`], [`LockName`] and [`Ticket`], and serialization of
//!   [`Capabilities`] and [`Holder`].

// The modules, from the top layer down. Each module imports only from the modules below it. A test in tests/book checks
// this.
//
// - `unstable` has what lockctl needs, and `internal` re-exports helpers for the other crates of the workspace.
// - `test_locks` has the in-memory locks for an application's tests.
// - `primitives` builds semaphores, sets of locks, leader election and periodic jobs on the client.
// - `migration` has the backend that holds each lock on two services, and the switch between them.
// - `client` has what an application uses: the client, a lock, and the guard of a held lock.
// - `keeper` has the background task that drives each claim's lifecycle, and the thread that runs these tasks.
// - `ticket` has the protocol with which a lock is detached from its process, and resumed by another one.
// - `takeover` has the protocol of the takeover delay, which a client runs around each grant and release.
// - `lifecycle` decides when a claim is acquired, extended and released. It is a state machine without I/O.
// - `lease` has the state that a holder and its keeper share.
// - `telemetry` has the log events and the metrics.
// - `backend` has the trait that a service's crate implements, and its contract.
// - `retry` has the loop and the delays with which a failed request is sent again.
// - `url` parses the address of a service and its options.
// - `clock`, `name`, `owner`, `token`, `error` and `loss_reason` define the basic public types.
// - `base` has general helpers.
mod backend;
mod base;
mod client;
mod clock;
mod error;
#[doc(hidden)]
pub mod internal;
mod keeper;
mod lease;
mod lifecycle;
mod loss_reason;
mod migration;
mod name;
mod owner;
mod primitives;
mod retry;
mod takeover;
mod telemetry;
#[cfg(feature = "test-util")]
mod test_locks;
mod ticket;
mod token;
pub mod unstable;
mod url;

pub use async_trait::async_trait;
#[expect(deprecated)]
pub use backend::Ceiling;
#[doc(hidden)]
pub use backend::ResolvedOptions;
pub use backend::{
    About, Attempt, Backend, Capabilities, Claim, Contention, ExpiryClock, Extension, Fencing, Finding, Grant, Holder,
    Level, MemoryBackend, Mode, Notice, Order, Page, Place, Release, Restart, Scope, Timeouts, TtlChange, TtlPer,
    Watching, Weakness, contract, report_progress,
};
pub use client::{Finished, Lock, LockClient, LockClientBuilder, LockGuard};
pub use clock::{BootTime, Clock};
pub use error::{Error, ErrorKind, Result};
pub use lease::{Lease, LeaseState, Lost};
pub use loss_reason::LossReason;
pub use name::LockName;
pub use owner::OwnerId;
pub use primitives::{Election, Leader, LeaseSet, LockSet, MultiLock, Observer, PeriodicJob, Permit, Semaphore};
#[cfg(feature = "test-util")]
pub use test_locks::{Op, TestLocks};
pub use ticket::Ticket;
pub use token::FencingToken;
pub use url::{Address, Credentials, CredentialsProvider, Host, LockUrl, Password, Secret, Settings, Tls, read_files};
