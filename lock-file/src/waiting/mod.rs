//! Wakes waiters and holders when a lock changes.

pub(crate) mod inotify;
pub(crate) mod queue;
mod watch;
