//! The schedule on which a command gets SIGTERM and SIGKILL if it is losing its lock.
use std::time::Duration;

use lock_core::internal::stop_margin;
use lock_core::{BootTime, Clock};

/// The command gets SIGKILL a tenth of the TTL before the lease expires, but at most 1 s before. That margin is for the
/// kernel, which needs milliseconds to kill a process group, and longer on a machine that is short of memory.
const KILL_FRACTION: u32 = 10;
const KILL_AT_MOST: Duration = Duration::from_secs(1);

/// How long the command may take to exit after lockctl itself is gone. All processes have to be gone within 1 s.
pub(super) const ORPHAN_GRACE: Duration = Duration::from_millis(400);

/// The schedule of the two signals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Termination {
    term_at: BootTime,
    kill_at: BootTime,
    /// Whether SIGTERM has been sent.
    has_begun: bool,
}

impl Termination {
    /// Returns the schedule for a lease of `ttl` that expires at `deadline`.
    pub(crate) fn before(deadline: BootTime, ttl: Duration) -> Self {
        let kill_at = deadline - (ttl / KILL_FRACTION).min(KILL_AT_MOST);
        Self { term_at: deadline - stop_margin(ttl), kill_at, has_begun: false }
    }

    pub(crate) fn term_at(&self) -> BootTime {
        self.term_at
    }

    pub(crate) fn kill_at(&self) -> BootTime {
        self.kill_at
    }

    pub(super) fn next_step_at(&self) -> BootTime {
        if self.has_begun { self.kill_at } else { self.term_at }
    }

    /// Applies an extension of the lease, unless the termination has begun.
    pub(super) fn extend(&mut self, deadline: BootTime, ttl: Duration) {
        if !self.has_begun {
            *self = Self::before(deadline, ttl);
        }
    }

    /// Makes SIGTERM due now, and SIGKILL after `grace` at the latest.
    pub(super) fn end_within(&mut self, grace: Duration, now: BootTime) {
        self.term_at = self.term_at.min(now);
        self.kill_at = self.kill_at.min(now + grace);
    }

    /// Moves on to SIGKILL as the next step. Returns whether there is time for SIGTERM first.
    pub(super) fn begin(&mut self, now: BootTime) -> bool {
        self.has_begun = true;
        now < self.kill_at
    }
}

/// Waits for `moment`, and then until the runtime has polled its sockets.
///
/// The second step matters if this process was stopped: when it resumes, timers would otherwise fire before the
/// messages that arrived in the meantime are read.
pub(crate) async fn sleep_until_and_yield(moment: BootTime, clock: &Clock) {
    clock.sleep_until(moment).await;
    tokio::task::yield_now().await;
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(2);

    fn at(millis: u64) -> BootTime {
        BootTime::from_boot(Duration::from_millis(millis))
    }

    #[test]
    fn a_short_lease_keeps_fractions_and_a_long_one_seconds() {
        let termination = Termination::before(at(10_000), TTL);
        assert_eq!((termination.next_step_at(), termination.kill_at), (at(9_600), at(9_800)));
        let termination = Termination::before(at(100_000), Duration::from_secs(60));
        assert_eq!((termination.next_step_at(), termination.kill_at), (at(95_000), at(99_000)));
    }

    #[test]
    fn an_extension_moves_everything_until_the_end_has_begun() {
        let mut termination = Termination::before(at(10_000), TTL);
        termination.extend(at(12_000), TTL);
        assert_eq!(termination, Termination::before(at(12_000), TTL));
        assert!(termination.begin(at(11_600)));
        termination.extend(at(14_000), TTL);
        assert_eq!(termination.next_step_at(), at(11_800));
    }

    #[test]
    fn an_early_end_never_comes_later_than_the_deadline_wants() {
        for (now, expected) in [(5_000, [5_000, 5_400]), (9_700, [9_600, 9_800])] {
            let mut termination = Termination::before(at(10_000), TTL);
            termination.end_within(ORPHAN_GRACE, at(now));
            assert_eq!([termination.next_step_at(), termination.kill_at], expected.map(at));
        }
    }

    #[test]
    fn a_lost_lock_means_kill_now() {
        let mut termination = Termination::before(at(10_000), TTL);
        termination.end_within(Duration::ZERO, at(5_000));
        assert_eq!(termination.next_step_at(), at(5_000));
        assert!(!termination.begin(at(5_000)));
        let mut termination = Termination::before(at(10_000), TTL);
        assert!(termination.begin(at(9_600)));
        termination.end_within(Duration::ZERO, at(9_650));
        assert_eq!(termination.next_step_at(), at(9_650));
    }
}
