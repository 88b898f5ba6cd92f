use std::time::Duration;

/// The default `op_timeout`. It is long enough to outlast an etcd or ZooKeeper election after a crash, and short enough
/// for several attempts within the default TTL.
const OP_TIMEOUT: Duration = Duration::from_secs(5);

/// The default `connect_timeout`. The system's resolver waits 5 s for a dead DNS server, and this timeout leaves time
/// to connect after such a lookup.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The upper limit on both timeouts, so that adding a timeout to an instant cannot overflow.
const MAX_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// The timeouts of a client, from which a backend derives its own timeouts: see
/// [`Backend::set_timeouts`](crate::Backend::set_timeouts).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Timeouts {
    /// The client's [`op_timeout`](crate::LockClientBuilder::op_timeout).
    pub op_timeout: Duration,
    /// The client's [`connect_timeout`](crate::LockClientBuilder::connect_timeout).
    pub connect_timeout: Duration,
}

impl Timeouts {
    pub(crate) fn new(op_timeout: Option<Duration>, connect_timeout: Option<Duration>) -> Self {
        Self {
            op_timeout: op_timeout.unwrap_or(OP_TIMEOUT).min(MAX_TIMEOUT),
            connect_timeout: connect_timeout.or(op_timeout).unwrap_or(CONNECT_TIMEOUT).min(MAX_TIMEOUT),
        }
    }

    /// Returns the timeout for a request to a server. It is slightly below `op_timeout`, so that the caller gets the
    /// backend's error, which names the server.
    pub fn request_timeout(&self) -> Duration {
        self.op_timeout - (self.op_timeout / 10).min(Duration::from_millis(500))
    }

    /// Returns how long the client retries short-lived errors at the start of a job. With the default timeouts, that is
    /// 15 s.
    pub(crate) fn retry_period(&self) -> Duration {
        self.connect_timeout + self.op_timeout.min(self.connect_timeout)
    }
}

impl Default for Timeouts {
    fn default() -> Self {
        Self::new(None, None)
    }
}
