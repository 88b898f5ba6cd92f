//! Limits the duplicate logins that arise when a slow attempt to connect is retried.
//!
//! A retry helps if the first stream is on a dead network path. If the server is merely slow, a retry only costs it
//! another process and another authentication. The client cannot distinguish the two cases, so it duplicates a pending
//! login only once, and only after a long wait.
use std::sync::Mutex;
use std::time::Duration;

use lock_core::internal::lock;
use lock_net::StreamStatus;
use tokio::time::Instant;

/// How long a login counts as merely slow, measured from when its stream was opened. After that time it may be stuck.
const SLOW: Duration = Duration::from_millis(3500);

/// The streams that an attempt to connect and its concurrent retries have opened, oldest first.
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
        // A stream counts as a login only once the server has responded on it.
        let is_login = |stream: &OpenedStream<T>| stream.target == *target && stream.status.has_received();
        let is_pending_login = |stream: &OpenedStream<T>| is_login(stream) && !stream.status.is_closed();
        let Some(pending_index) = streams.iter().position(is_pending_login) else { return true };

        // Any later login is a duplicate of the pending one, even if the later login's stream has been closed.
        let later_streams = &streams[pending_index + 1..];
        let has_duplicate = later_streams.iter().any(is_login);
        let may_be_stuck = streams[pending_index].opened_at.elapsed() >= SLOW;
        may_be_stuck && !has_duplicate
    }
}
