use std::time::Duration;

/// Longer than an election after a crash in etcd or ZooKeeper, and allows several attempts within the default TTL.
const OP_TIMEOUT: Duration = Duration::from_secs(5);

/// Leaves time to connect after a DNS lookup of 5 s, which is how long the system's resolver waits for a dead server.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Longer timeouts are cut to this, so that adding one to an instant cannot overflow.
const MAX_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// The timeouts of a client, from which a backend derives its own: see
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

    /// Returns for how long transient errors are retried at the start of a job, which is 15 s by default.
    pub(crate) fn retry_period(&self) -> Duration {
        self.connect_timeout + self.op_timeout.min(self.connect_timeout)
    }
}

impl Default for Timeouts {
    fn default() -> Self {
        Self::new(None, None)
    }
}
