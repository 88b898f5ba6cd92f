//! Wakes waiters and holders when a lock changes.

mod outlook;
#[cfg_attr(any(target_os = "macos", fencelock_portable), path = "portable.rs")]
#[cfg_attr(not(any(target_os = "macos", fencelock_portable)), path = "native/mod.rs")]
mod watcher;

pub(crate) use watcher::Watcher;
