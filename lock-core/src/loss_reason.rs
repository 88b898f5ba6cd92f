use std::fmt;

/// Why a lease was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum LossReason {
    /// The lease expired before an extension was confirmed. Another client may now hold the lock.
    Expired,
    /// The service reported that the grant no longer exists: it was force-released, deleted, or lost with the service's
    /// data.
    Gone,
    /// The lock was held for its [`max_hold`](crate::Lock::max_hold).
    MaxHold,
    /// The client was closed.
    Closed,
    /// The task that extends the lease is no longer running: the client's runtime was shut down, the backend panicked,
    /// or this process is a fork. [`spawn`](crate::LockGuard::spawn) also reports it if the body's runtime shuts down.
    Abandoned,
}

impl fmt::Display for LossReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Expired => "the lease expired before it was extended",
            Self::Gone => "the lock was force-released, or the service lost it",
            Self::MaxHold => "the maximum hold time was reached",
            Self::Closed => "the client was closed",
            Self::Abandoned => "the task that extends the lease is no longer running",
        })
    }
}
