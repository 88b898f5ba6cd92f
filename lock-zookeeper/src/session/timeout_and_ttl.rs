//! Computes the TTL of a lease from the session timeout, and the session timeout that a TTL needs.
use std::collections::VecDeque;
use std::time::Duration;

use lock_core::BootTime;

/// The TTL of a lease is at most this fraction of the session timeout. Conversely, the client requests a session
/// timeout of 5/3 of the TTL. With that margin, an extension after a third of the TTL can grant the whole TTL again.
const TTL_NUMERATOR: u32 = 3;
const TTL_DENOMINATOR: u32 = 5;

/// The shortest session timeout that the client requests. Servers rarely allow a shorter one. Also, with a shorter
/// timeout, a late extension would grant less than the minimum TTL.
const MIN_TIMEOUT: Duration = Duration::from_secs(4);

/// The longest timeout that the protocol can express.
const MAX_TIMEOUT: Duration = Duration::from_millis(i32::MAX as u64);

/// A session's timeout, and the earliest time from which the ensemble's leader may be counting it.
///
/// The leader learns that a session is alive only through the client's server, and with a delay. A write postpones the
/// session's expiry only once that server has responded to the leader's next ping. The client cannot see the ping, but
/// a second write that succeeds long enough after the first proves that the server has responded to it. The second
/// write is then said to confirm the first.
///
/// A quarter of the timeout is long enough, because the leader pings twice per tick, and no session is shorter than two
/// ticks. So the timeout counts from the latest write that was acknowledged at least a quarter of the timeout before
/// another write was sent.
#[derive(Debug)]
pub(crate) struct SessionTimeout {
    timeout: Duration,
    /// The time from which the timeout counts. For a new session this is the time of the connect, which needs no
    /// confirmation, since the leader itself creates the session.
    since: BootTime,
    /// The writes after `since`, which no other write has confirmed yet. The oldest is first.
    writes: VecDeque<Write>,
    /// When the last lease that was granted on the session expires.
    leased_until: BootTime,
}

#[derive(Debug)]
struct Write {
    sent: BootTime,
    acknowledged: BootTime,
}

impl SessionTimeout {
    pub(crate) fn new(timeout: Duration, connected: BootTime) -> Self {
        Self { timeout, since: connected, writes: VecDeque::new(), leased_until: connected }
    }

    pub(crate) fn duration(&self) -> Duration {
        self.timeout
    }

    /// Returns the TTL of a lease that starts at `sent`. Also records the lease, so that no reconnect makes the session
    /// expire before the lease does.
    pub(crate) fn lease(&mut self, sent: BootTime) -> Duration {
        let ttl = self.ttl_at(sent);
        self.leased_until = self.leased_until.max(sent + ttl);
        ttl
    }

    /// Records that every lease has been released.
    pub(crate) fn clear_leases(&mut self) {
        self.leased_until = self.since;
    }

    /// Returns the remaining time of the longest lease.
    pub(crate) fn leased(&self, now: BootTime) -> Duration {
        self.leased_until.since(now)
    }

    /// Lowers the timeout to at most `granted`, and returns `true`. Returns `false`, with no effect, if a lease would
    /// outlast a session that restarts at `now` with the `granted` timeout.
    pub(crate) fn try_shorten(&mut self, granted: Duration, now: BootTime) -> bool {
        let covers_leases = granted >= self.leased(now);
        if covers_leases {
            self.timeout = self.timeout.min(granted);
        }
        covers_leases
    }

    /// Records a reconnect. The leader validates the session and restarts its timeout before the server responds.
    pub(crate) fn restarted(&mut self, sent: BootTime) {
        self.since = sent;
        self.writes.clear();
    }

    /// Returns the longest TTL that a lease on this session can have.
    pub(crate) fn ttl(&self) -> Duration {
        Self::ttl_for(self.timeout)
    }

    /// Returns the longest TTL that a session timeout allows.
    pub(crate) fn ttl_for(timeout: Duration) -> Duration {
        let exact = timeout * TTL_NUMERATOR / TTL_DENOMINATOR;
        Duration::from_millis(exact.as_millis() as u64)
    }

    /// Returns the session timeout that a TTL needs.
    pub(crate) fn needed_for(ttl: Duration) -> Duration {
        let exact = ttl * TTL_DENOMINATOR / TTL_NUMERATOR;
        // The server counts whole milliseconds, and the timeout must not be rounded down.
        Duration::from_millis(exact.as_millis() as u64 + 1).clamp(MIN_TIMEOUT, MAX_TIMEOUT)
    }

    /// Records a write that has just been acknowledged.
    pub(crate) fn record_write(&mut self, sent: BootTime, now: BootTime) {
        let is_confirmed = |earlier: &mut Write| sent.since(earlier.acknowledged) >= self.timeout / 4;
        while let Some(confirmed) = self.writes.pop_front_if(is_confirmed) {
            self.since = self.since.max(confirmed.sent);
        }
        // Keep at most one write per fiftieth of the timeout. That is precise enough, and keeps the list short at any
        // write rate.
        if self.writes.back().is_none_or(|last| sent.since(last.sent) >= self.timeout / 50) {
            self.writes.push_back(Write { sent, acknowledged: now });
        }
    }

    /// Returns the TTL of a lease that begins at `start`.
    pub(crate) fn ttl_at(&self, start: BootTime) -> Duration {
        self.timeout.saturating_sub(start.since(self.since)).min(self.ttl())
    }

    /// Returns whether a lease with `remaining` time can be extended before it expires.
    ///
    /// An extension adds time only if it confirms an earlier write, so it has to be sent at least a quarter of the
    /// timeout after that write. This method requires a third of the timeout, to leave a margin.
    pub(crate) fn can_be_extended(&self, now: BootTime, remaining: Duration) -> bool {
        let written = self.writes.front().map_or(now, |oldest| oldest.acknowledged);
        written + self.timeout / 3 <= now + remaining
    }

    /// Returns whether the last write is so recent that another one would hardly lengthen a lease.
    pub(crate) fn has_recent_write(&self, now: BootTime) -> bool {
        self.since_last_write(now) < self.timeout / 10
    }

    /// Returns whether a heartbeat has to be sent now, so that the next lease gets the whole TTL.
    ///
    /// Heartbeats are more frequent in two cases. One is before a handoff, in which a waiter acquires the lock without
    /// a write. The other is while a lock is held, since its holder needs the whole TTL to survive an outage.
    pub(crate) fn is_due(&self, now: BootTime, expects_handoff: bool) -> bool {
        let is_urgent = expects_handoff || !self.leased(now).is_zero();
        let interval = if is_urgent { self.timeout / 20 } else { self.timeout / 5 };
        self.since_last_write(now) >= interval
    }

    fn since_last_write(&self, now: BootTime) -> Duration {
        now.since(self.writes.back().map_or(self.since, |last| last.sent))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> BootTime {
        BootTime::from_boot(Duration::from_secs(1000 + seconds))
    }

    fn timeout() -> SessionTimeout {
        SessionTimeout::new(Duration::from_secs(50), at(0))
    }

    /// Records a write, and returns the TTL of a lease that is based on it.
    fn ttl_after_write(timeout: &mut SessionTimeout, sent: BootTime, now: BootTime) -> Duration {
        timeout.record_write(sent, now);
        timeout.ttl_at(sent)
    }

    #[test]
    fn the_timeout_counts_from_a_write_that_a_later_one_confirms() {
        let mut timeout = timeout();
        // At first, the timeout counts from the session's creation.
        assert_eq!(ttl_after_write(&mut timeout, at(1), at(1)), Duration::from_secs(30));
        assert_eq!(ttl_after_write(&mut timeout, at(23), at(23)), Duration::from_secs(28));
        // The write at 23 s is too recent to be confirmed, so the timeout counts from the write at 1 s.
        assert_eq!(ttl_after_write(&mut timeout, at(30), at(30)), Duration::from_secs(21));
        assert_eq!(ttl_after_write(&mut timeout, at(36), at(36)), Duration::from_secs(30));
    }

    /// A write with a late acknowledgement may have reached the server just before the next one.
    #[test]
    fn a_write_counts_only_when_it_was_acknowledged_in_time() {
        let mut timeout = timeout();
        timeout.record_write(at(10), at(25));
        assert_eq!(ttl_after_write(&mut timeout, at(30), at(30)), Duration::from_secs(20));
        assert_eq!(ttl_after_write(&mut timeout, at(38), at(38)), Duration::from_secs(22));
    }

    #[test]
    fn can_be_extended_predicts_whether_a_late_extension_adds_time() {
        for idle in 0..50 {
            for delay in 0..20 {
                let mut timeout = timeout();
                let now = at(idle + delay);
                timeout.record_write(at(idle), at(idle));
                let remaining = ttl_after_write(&mut timeout, now, now);
                let late = now + remaining.saturating_sub(Duration::from_secs(4));
                let can_be_extended = timeout.can_be_extended(now, remaining);
                let adds_time =
                    late + ttl_after_write(&mut timeout, late, late) > now + remaining + Duration::from_secs(10);
                assert_eq!(can_be_extended, adds_time, "{remaining:?} remaining after {idle} s and {delay} s");
            }
        }
    }

    #[test]
    fn the_timeout_is_shortened_only_when_it_covers_every_lease() {
        let mut timeout = timeout();
        assert_eq!(timeout.lease(at(5)), Duration::from_secs(30));
        assert!(!timeout.try_shorten(Duration::from_secs(10), at(24)));
        assert_eq!(timeout.ttl(), Duration::from_secs(30));
        assert!(timeout.try_shorten(Duration::from_secs(10), at(25)));
        assert_eq!(timeout.lease(at(25)), Duration::ZERO);
        timeout.restarted(at(25));
        assert_eq!(timeout.lease(at(26)), Duration::from_secs(6));
    }

    #[test]
    fn a_session_is_long_enough_for_the_ttl() {
        for millis in [2000, 2500, 7001, 30_000] {
            let ttl = Duration::from_millis(millis);
            let granted = SessionTimeout::new(SessionTimeout::needed_for(ttl), at(0)).ttl();
            assert!(granted >= ttl && granted <= ttl + Duration::from_millis(400), "{ttl:?} became {granted:?}");
        }
    }

    #[test]
    fn extensions_keep_the_whole_ttl_at_any_interval() {
        for interval in 1..15 {
            let mut timeout = timeout();
            for second in 0..200 {
                let now = at(second);
                if second % interval == 0 {
                    timeout.record_write(now, now);
                    assert_eq!(timeout.lease(now), Duration::from_secs(30), "at {second} s, every {interval} s");
                } else if second % 3 == 0 && timeout.is_due(now, false) {
                    timeout.record_write(now, now);
                }
            }
        }
    }

    #[test]
    fn the_list_of_writes_is_bounded() {
        let mut timeout = timeout();
        for write in 0..100_000 {
            let now = BootTime::from_boot(Duration::from_millis(write));
            timeout.record_write(now, now);
        }
        assert!(timeout.writes.len() < 20, "{}", timeout.writes.len());
    }

    #[test]
    fn a_heartbeat_is_due_after_a_fifth_of_the_timeout_without_a_write() {
        let mut timeout = timeout();
        assert!(!timeout.is_due(at(9), false) && timeout.is_due(at(10), false));
        timeout.record_write(at(10), at(10));
        assert!(!timeout.is_due(at(19), false) && timeout.is_due(at(20), false));
    }

    /// The heartbeat task runs every tenth of the TTL.
    #[test]
    fn the_next_waiter_gets_the_whole_ttl_without_a_write() {
        let mut timeout = timeout();
        for now in (0..300).map(at) {
            assert!(timeout.has_recent_write(now));
            assert_eq!(timeout.ttl_at(now), Duration::from_secs(30));
            if now.since(at(0)).as_secs() % 3 == 0 && timeout.is_due(now, true) {
                timeout.record_write(now, now);
            }
        }
    }
}
