use std::sync::PoisonError;
use std::time::Duration;

use lock_core::{BootTime, LockName};

use crate::Trial;

/// A number of locks or waiters that makes a crowd, and that a real service serves in a moment.
pub(super) const MANY: usize = 300;

/// Backends are assumed not to resend a request sooner than this.
pub(super) const EARLIEST_RETRY: Duration = Duration::from_millis(100);

/// How long things may take in this run, and how long what was promised lasts.
impl Trial {
    /// A ttl for a grant that is to end within the case.
    pub(crate) fn ttl(&self) -> Duration {
        self.pace.short_ttl(&self.capabilities)
    }

    /// A ttl for a grant that nobody waits out.
    pub(crate) fn long_ttl(&self) -> Duration {
        self.pace.long_ttl(&self.capabilities)
    }

    /// A ttl for a grant that is extended in time even on a busy machine, and still ends within the case.
    pub(crate) fn steady_ttl(&self) -> Duration {
        self.pace.steady_ttl(&self.capabilities)
    }

    /// A ttl for a grant that lives through a part of the case without being extended, even on a busy machine.
    pub(crate) fn double_ttl(&self) -> Duration {
        (self.steady_ttl() * 2).min(self.capabilities.ttl_max)
    }

    /// How long to wait for something that has to come: it is generous, because on a busy machine it costs nothing.
    pub(crate) fn wait_limit(&self) -> Duration {
        self.pace.wait_limit(&self.capabilities)
    }

    /// How long a call may take of a client whose network is hurt: much longer than a healthy service needs, and no longer
    /// than a case can wait for.
    pub(crate) fn op_timeout(&self) -> Duration {
        self.steady_ttl()
    }

    /// So many, or fewer where a real service has to bear them.
    pub(crate) fn capped_count(&self, many: usize) -> usize {
        if self.paused_time { many } else { many.min(MANY) }
    }

    /// The moment until which a yes that was asked for at `sent` holds for certain.
    ///
    /// The contract counts in the service's time. Two clocks may differ by a five-hundredth, and a service may count in
    /// milliseconds; the core allows for just as much.
    pub(crate) fn valid_until(&self, sent: BootTime, ttl: Duration) -> BootTime {
        sent + ttl.saturating_sub(ttl / 500 + Duration::from_millis(2))
    }

    /// Notes a yes for the lock `name`.
    pub(crate) fn note_promise(&self, name: &LockName, sent: BootTime, ttl: Duration) {
        let until = self.valid_until(sent, ttl);
        let mut promised = self.promised.lock().unwrap_or_else(PoisonError::into_inner);
        promised.entry(name.clone()).and_modify(|last| *last = until.max(*last)).or_insert(until);
    }

    /// Until when the last grant of the lock `name` holds for certain, unless it is released.
    pub(crate) fn last_promise(&self, name: &LockName) -> Option<BootTime> {
        self.promised.lock().unwrap_or_else(PoisonError::into_inner).get(name).copied()
    }

    /// The moment from which a yes that was answered at `answered` holds no more, for certain.
    pub(crate) fn expired_by(&self, answered: BootTime, ttl: Duration) -> BootTime {
        answered + self.capabilities.longest_life(ttl) + ttl / 500 + Duration::from_millis(2)
    }
}
