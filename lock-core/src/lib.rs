//! One lock API over any lock service: an application takes a lock by name, and does not know which service keeps it.
//!
//! # What a lock can't do
//!
//! A lock that ends by itself can't be absolutely safe. A holder may be paused for longer than its ttl, a service may lose its memory, a clock may
//! jump: each of these lets two in. Looking at [`LockGuard::is_held`] narrows the gap and can't close it,
//! since time passes between the look and the write. What closes the gap is the [`FencingToken`]: the protected resource remembers the highest one
//! that it has seen, and refuses lower ones, in one step with the write.
//!
//! # What this crate does
//!
//! The crate of each service implements [`Backend`], which talks to the service and keeps ten numbered
//! [promises](contract). Everything about holding a lock is here, once for all services:
//!
//! - a lease is valid until a deadline that counts from before the request was sent, on a clock that goes on while the
//!   machine sleeps ([`Clock`]); past it [`LockGuard::is_held`] says no and [`LockGuard::lost`] resolves, even while a call hangs;
//! - it is extended at a third of its ttl, the first time earlier, and tried again sooner after a failure;
//! - what is dropped, cancelled or timed out is given back, even if the answer comes late;
//! - a thousand waiting tasks of one client cost the service no more than one task, and are served in their order;
//! - all of that runs on a thread of its own, so that a busy application does not lose its locks.
//!
//! ```
//! use std::time::Duration;
//! use lock_core::{LockClient, MemoryBackend};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> lock_core::Result<()> {
//! # async fn write_with(_: lock_core::FencingToken) {}
//! let locks = LockClient::new(MemoryBackend::new());
//! let guard = locks.lock("orders/4711").ttl(Duration::from_secs(30)).wait(Duration::from_secs(5)).acquire().await?;
//! write_with(guard.token()).await; // the resource refuses an older token
//! guard.finish().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Logs and metrics
//!
//! Clients log through `tracing`. Each event has an `event` field such as `lock.lost`. With the `metrics` feature they
//! also record metrics, whose names start with `lock_`. The page `docs/alerts.md` lists both, and has alert rules.
//!
//! # Features
//!
//! - `test-util`: `TestLocks`, in-memory locks with injected faults on tokio's paused clock, and `Clock::tokio`; the page
//!   `docs/test-your-own-code.md` has examples.
//! - `metrics`: metrics through the `metrics` crate. Install the recorder before you build a client.
//! - `serde`: (de)serialization of [`BootTime`], [`FencingToken`] and [`LockName`], and serialization of
//!   [`Capabilities`] and [`Holder`].

// The way into the code:
//
// - `client` has what an application holds, a file for each type: the client, a lock, the guard of a held lock, its lease.
// - `keeper` is what happens behind that: one task keeps one lock, and asks, waits, extends and releases.
// - `backend` has what a service's crate implements, and the contract for it.
// - `telemetry` has the log events and the metrics.
// - `url` reads where a service is and how to use it.
//
// Beside them is what all of these speak of.
mod backend;
mod client;
mod clock;
mod error;
#[doc(hidden)]
pub mod internal;
mod keeper;
mod name;
mod owner;
mod telemetry;
#[cfg(feature = "test-util")]
mod test_locks;
mod token;
mod url;

pub use async_trait::async_trait;
#[expect(deprecated)]
pub use backend::Ceiling;
pub use backend::{
    About, Attempt, Backend, Capabilities, Claim, Contention, ExpiryClock, Extension, Fencing, Finding, Grant, Holder,
    Level, MemoryBackend, Mode, Notice, Order, Page, Place, Release, Restart, Scope, Timeouts, TtlChange, TtlPer,
    Watching, contract,
};
pub use client::{Lease, LeaseState, Lock, LockClient, LockClientBuilder, LockGuard, LossReason, Lost};
pub use clock::{BootTime, Clock};
pub use error::{Error, ErrorKind, Result};
pub use name::LockName;
pub use owner::OwnerId;
#[cfg(feature = "test-util")]
pub use test_locks::{Op, TestLocks};
pub use token::FencingToken;
pub use url::{Address, Credentials, CredentialsProvider, Host, LockUrl, Password, Secret, Settings, Tls, read_files};
