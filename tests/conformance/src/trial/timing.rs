//! A case's TTLs and timeouts, and the bounds on when a grant expires.
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{BootTime, LockName};

use crate::suite::time_scale::SHORT_TTL;
use crate::trial::cleanup::MANY;
use crate::trial::client_checks::SLOW_RESPONSE;
use crate::{TimeScale, Trial};

/// Backends are assumed not to resend a request sooner than this.
pub(super) const EARLIEST_RETRY: Duration = Duration::from_millis(100);

/// Returns the time until which a grant is guaranteed to be valid, if its request was sent at `sent`.
///
/// The contract measures a TTL on the service's clock, so this subtracts a safety margin. The two clocks' rates may
/// differ by 0.2 %, and a service may count in whole milliseconds. lock-core uses the same margin.
pub(crate) fn valid_until(sent: BootTime, ttl: Duration) -> BootTime {
    sent + ttl.saturating_sub(ttl / 500 + Duration::from_millis(2))
}

impl Trial {
    /// Returns a TTL for a grant that should expire during the case.
    pub(crate) fn ttl(&self) -> Duration {
        self.time_scale.short_ttl(&self.capabilities)
    }

    /// Returns a TTL for a grant that should outlast the case.
    pub(crate) fn long_ttl(&self) -> Duration {
        self.time_scale.long_ttl(&self.capabilities)
    }

    /// Returns a TTL that is long enough for extensions to arrive in time even on a busy machine, and short enough for
    /// a lease to expire during the case.
    pub(crate) fn steady_ttl(&self) -> Duration {
        self.time_scale.steady_ttl(&self.capabilities)
    }

    /// Returns a TTL that lasts through part of the case without an extension, even on a busy machine.
    pub(crate) fn double_ttl(&self) -> Duration {
        (self.steady_ttl() * 2).min(self.capabilities.ttl_max)
    }

    /// Returns the timeout for an event that must occur. The timeout is generous, to allow for a busy machine. That
    /// slows down only failing cases, since a passing case never waits it out.
    pub(crate) fn wait_limit(&self) -> Duration {
        self.time_scale.wait_limit(&self.capabilities)
    }

    /// Returns a wait timeout of at least `wait` within which the service has to respond. From version 9 on, it is long
    /// enough for the control lock to notice a stall that outlasts it.
    pub(crate) fn short_wait(&self, wait: Duration) -> Duration {
        if self.version < 9 { wait } else { wait.max(self.time_scale.limit(SHORT_TTL)) }
    }

    /// Returns how long a call on a healthy network has to take before a slow machine can explain its failure.
    pub(crate) fn slow_call(&self) -> Duration {
        if self.paused_time { Duration::MAX } else { SLOW_RESPONSE.min(self.ttl()) }
    }

    pub(crate) fn time_scale(&self) -> TimeScale {
        self.time_scale
    }

    /// Returns the operation timeout of a client with network faults: much longer than a healthy service needs, but
    /// short enough for a case to wait out.
    pub(crate) fn op_timeout(&self) -> Duration {
        self.steady_ttl()
    }

    /// Returns `count` unchanged if time is paused. In real time, caps it at [`MANY`] to limit the load on a real
    /// service.
    pub(crate) fn capped_count(&self, count: usize) -> usize {
        if self.paused_time { count } else { count.min(MANY) }
    }

    /// Records that the lock `name` was granted or extended.
    pub(crate) fn record_deadline(&self, name: &LockName, sent: BootTime, ttl: Duration) {
        let until = valid_until(sent, ttl);
        let mut deadlines = lock(&self.deadlines);
        deadlines.entry(name.clone()).and_modify(|last| *last = until.max(*last)).or_insert(until);
    }

    /// Returns the time until which the latest grant of `name` is guaranteed to be valid, unless it is released.
    pub(crate) fn latest_deadline(&self, name: &LockName) -> Option<BootTime> {
        lock(&self.deadlines).get(name).copied()
    }

    /// Returns the time by which a grant must have expired, if its response arrived at `received`.
    pub(crate) fn expired_by(&self, received: BootTime, ttl: Duration) -> BootTime {
        received + self.capabilities.longest_life(ttl) + ttl / 500 + Duration::from_millis(2)
    }
}
