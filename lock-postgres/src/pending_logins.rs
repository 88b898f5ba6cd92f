//! Limits how often the retries of a slow connect duplicate its login.
//!
//! A retry helps if a stream is on a dead path. If the server is only slow, a retry costs another server process and
//! another authentication. The protocol cannot distinguish the two cases, so a pending login is duplicated only once,
//! and only after a long wait.
use std::sync::Mutex;
use std::time::Duration;

use lock_core::internal::lock;
use lock_net::StreamStatus;
use tokio::time::Instant;

/// How long a login to which the server has responded counts as merely slow. After that time it may be stuck.
const SLOW: Duration = Duration::from_millis(3500);

/// The streams that one connect and its concurrent retries have opened, in order.
pub(crate) struct PendingLogins<T> {
    streams: Mutex<Vec<OpenedStream<T>>>,
}

struct OpenedStream<T> {
    target: T,
    status: StreamStatus,
    opened_at: Instant,
}

impl<T: PartialEq> PendingLogins<T> {
    pub(crate) fn new() -> Self {
        Self { streams: Mutex::default() }
    }

    pub(crate) fn add(&self, target: T, status: StreamStatus) {
        lock(&self.streams).push(OpenedStream { target, status, opened_at: Instant::now() });
    }

    /// Returns whether another stream may be opened to `target`.
    pub(crate) fn allows(&self, target: &T) -> bool {
        let streams = lock(&self.streams);
        let mut logins = streams.iter().filter(|stream| stream.target == *target && stream.status.has_received());
        let Some(pending) = logins.find(|stream| !stream.status.is_closed()) else { return true };
        // Any later login is a duplicate of the pending one, even if it has been closed.
        let has_duplicate = logins.next().is_some();
        pending.opened_at.elapsed() >= SLOW && !has_duplicate
    }
}
