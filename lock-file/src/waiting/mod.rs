//! Wakes waiters and holders when a lock changes, and orders the waiters.

mod readiness;
#[cfg_attr(any(target_os = "macos", fencelock_portable), path = "macos_polling.rs")]
#[cfg_attr(not(any(target_os = "macos", fencelock_portable)), path = "linux_events/mod.rs")]
mod watcher;

pub(crate) use watcher::{Queues, Watcher};
