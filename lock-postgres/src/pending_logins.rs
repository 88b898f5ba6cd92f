//! Keeps the retries of a slow connect from multiplying its login.
use std::sync::Mutex;
use std::time::Duration;

use lock_core::internal::lock;
use lock_net::StreamStatus;
use tokio::time::Instant;

/// How long a handshake to which the server has responded is taken to be slow. After that it may be stuck.
const SLOW: Duration = Duration::from_millis(3500);

/// The streams that one connect and its concurrent retries have opened, each with where it leads, and since when.
///
/// A retry helps if a stream is on a dead path. If the server is only slow, it costs another process and another
/// authentication. The protocol has no way to tell these apart, so a pending login gets one duplicate, and a late one.
pub(crate) struct Handshakes<T>(Mutex<Vec<(T, StreamStatus, Instant)>>);

impl<T: PartialEq> Handshakes<T> {
    pub(crate) fn new() -> Self {
        Self(Mutex::default())
    }

    pub(crate) fn add(&self, target: T, stream: StreamStatus) {
        lock(&self.0).push((target, stream, Instant::now()));
    }

    /// Returns whether another stream may be opened to `target`.
    pub(crate) fn allows(&self, target: &T) -> bool {
        let streams = lock(&self.0);
        let logins = streams.iter().filter(|(other, stream, _)| other == target && stream.has_received());
        let mut from_pending = logins.skip_while(|(_, stream, _)| stream.is_closed());
        from_pending.next().is_none_or(|(_, _, opened_at)| opened_at.elapsed() >= SLOW && from_pending.count() == 0)
    }
}
