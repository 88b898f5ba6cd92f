use std::collections::VecDeque;
use std::time::Duration;

use lock_core::BootTime;
use lock_core::internal::pop_front_if;

/// The largest part of the session's timeout that a grant is said to have. The session is made longer than the ttl by
/// the same ratio, so that an extension after a third of the ttl can give the whole ttl again.
const SHARE: (u32, u32) = (3, 5);

/// The shortest session. Servers rarely allow a shorter one, and with it a late extension would leave less than the
/// shortest ttl.
const SHORTEST: Duration = Duration::from_secs(4);

/// The longest timeout that the protocol can express.
const LONGEST: Duration = Duration::from_millis(i32::MAX as u64);

/// When the session's timeout started, as the ensemble's leader counts it.
///
/// The leader learns only through the client's server that a session is alive, and with a delay: a write moves the end
/// of the session only once that server has answered the leader's next request. Another write some time later proves
/// that it has. So the timeout counts from the latest write that had been acknowledged for a quarter of the timeout
/// when this one was sent. The leader asks twice in a tick, and no session is shorter than two ticks.
#[derive(Debug)]
pub(crate) struct SessionTimeout {
    timeout: Duration,
    /// At first, when the session was made: that is the leader's own doing.
    since: BootTime,
    /// When later writes were sent, and when they were acknowledged.
    writes: VecDeque<(BootTime, BootTime)>,
    /// When the last lease that was granted on the session expires.
    leased_until: BootTime,
}

impl SessionTimeout {
    pub(crate) fn new(timeout: Duration, connected: BootTime) -> Self {
        Self { timeout, since: connected, writes: VecDeque::new(), leased_until: connected }
    }

    pub(crate) fn duration(&self) -> Duration {
        self.timeout
    }

    /// Returns the TTL of a lease that starts at `sent`, and records it, so that no reconnect shortens it.
    pub(crate) fn lease(&mut self, sent: BootTime) -> Duration {
        let ttl = self.left(sent);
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

    /// Lowers the timeout to at most `granted`, unless a lease would outlast a session that restarts with it at `now`.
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

    /// The longest ttl that a grant can have.
    pub(crate) fn ttl(&self) -> Duration {
        Self::ttl_for(self.timeout)
    }

    /// Returns the longest TTL that a session timeout allows.
    pub(crate) fn ttl_for(timeout: Duration) -> Duration {
        Duration::from_millis((timeout * SHARE.0 / SHARE.1).as_millis() as u64)
    }

    /// The session timeout that a ttl needs.
    pub(crate) fn needed_for(ttl: Duration) -> Duration {
        // The server counts whole milliseconds.
        Duration::from_millis((ttl * SHARE.1 / SHARE.0).as_millis() as u64 + 1).clamp(SHORTEST, LONGEST)
    }

    /// Notes a write that has just been acknowledged.
    pub(crate) fn acknowledged(&mut self, sent: BootTime, now: BootTime) {
        let is_proof = |(_, acknowledged): &(BootTime, BootTime)| sent.since(*acknowledged) >= self.timeout / 4;
        while let Some((write, _)) = pop_front_if(&mut self.writes, is_proof) {
            self.since = self.since.max(write);
        }
        // However many writes there are, this many are enough.
        if self.writes.back().is_none_or(|(last, _)| sent.since(*last) >= self.timeout / 50) {
            self.writes.push_back((sent, now));
        }
    }

    /// The time that a grant of `asked` has.
    pub(crate) fn left(&self, asked: BootTime) -> Duration {
        self.timeout.saturating_sub(asked.since(self.since)).min(self.ttl())
    }

    /// Whether a grant that has this left now can be extended before it ends: that takes a write a quarter of the timeout after an earlier one.
    pub(crate) fn can_be_extended(&self, now: BootTime, left: Duration) -> bool {
        let written = self.writes.front().map_or(now, |(_, acknowledged)| *acknowledged);
        written + self.timeout / 3 <= now + left
    }

    /// Whether the last write is so recent that another one would hardly change anything.
    pub(crate) fn is_young(&self, now: BootTime) -> bool {
        self.silence(now) < self.timeout / 10
    }

    /// Whether it is time for a write, so that the next grant has a whole ttl: sooner if a claim is next in a queue,
    /// since it will not write before it takes the lock, or if a holder depends on the whole TTL to survive an outage.
    pub(crate) fn is_due(&self, now: BootTime, is_next: bool) -> bool {
        let is_urgent = is_next || !self.leased(now).is_zero();
        self.silence(now) >= self.timeout / if is_urgent { 20 } else { 5 }
    }

    /// How long ago the last write was.
    fn silence(&self, now: BootTime) -> Duration {
        now.since(self.writes.back().map_or(self.since, |(sent, _)| *sent))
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

    /// What a grant has that came with a write.
    fn written(timeout: &mut SessionTimeout, sent: BootTime, now: BootTime) -> Duration {
        timeout.acknowledged(sent, now);
        timeout.left(sent)
    }

    #[test]
    fn the_time_counts_from_a_write_that_others_have_followed() {
        let mut timeout = timeout();
        // In a new session from its beginning.
        assert_eq!(written(&mut timeout, at(1), at(1)), Duration::from_secs(30));
        assert_eq!(written(&mut timeout, at(23), at(23)), Duration::from_secs(28));
        // The write before is too young to count, and the one at 1 s does.
        assert_eq!(written(&mut timeout, at(30), at(30)), Duration::from_secs(21));
        assert_eq!(written(&mut timeout, at(36), at(36)), Duration::from_secs(30));
    }

    /// It may have come to the server just before this one.
    #[test]
    fn a_write_counts_only_when_it_was_acknowledged_in_time() {
        let mut timeout = timeout();
        timeout.acknowledged(at(10), at(25));
        assert_eq!(written(&mut timeout, at(30), at(30)), Duration::from_secs(20));
        assert_eq!(written(&mut timeout, at(38), at(38)), Duration::from_secs(22));
    }

    #[test]
    fn a_grant_that_can_be_extended_has_more_time_then() {
        for (silence, since_then) in (0..50).flat_map(|silence| (0..20).map(move |since_then| (silence, since_then))) {
            let (mut timeout, now) = (timeout(), at(silence + since_then));
            timeout.acknowledged(at(silence), at(silence));
            let left = written(&mut timeout, now, now);
            let late = now + left.saturating_sub(Duration::from_secs(4));
            let can_be_extended = timeout.can_be_extended(now, left);
            let more = late + written(&mut timeout, late, late) > now + left + Duration::from_secs(10);
            assert_eq!(can_be_extended, more, "{left:?} left after {silence} s and {since_then} s");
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
            let given = SessionTimeout::new(SessionTimeout::needed_for(ttl), at(0)).ttl();
            assert!(given >= ttl && given <= ttl + Duration::from_millis(400), "{ttl:?} became {given:?}");
        }
    }

    #[test]
    fn extensions_keep_the_whole_ttl_at_any_interval() {
        for interval in 1..15 {
            let mut timeout = timeout();
            for second in 0..200 {
                let now = at(second);
                if second % interval == 0 {
                    timeout.acknowledged(now, now);
                    assert_eq!(timeout.lease(now), Duration::from_secs(30), "at {second} s, every {interval} s");
                } else if second % 3 == 0 && timeout.is_due(now, false) {
                    timeout.acknowledged(now, now);
                }
            }
        }
    }

    #[test]
    fn no_more_is_kept_than_what_can_still_count() {
        let mut timeout = timeout();
        for write in 0..100_000 {
            let now = BootTime::from_boot(Duration::from_millis(write));
            timeout.acknowledged(now, now);
        }
        assert!(timeout.writes.len() < 20, "{}", timeout.writes.len());
    }

    #[test]
    fn a_session_that_was_silent_for_a_fifth_writes_something() {
        let mut timeout = timeout();
        assert!(!timeout.is_due(at(9), false) && timeout.is_due(at(10), false));
        timeout.acknowledged(at(10), at(10));
        assert!(!timeout.is_due(at(19), false) && timeout.is_due(at(20), false));
    }

    /// Those who look after a session do it every tenth of the ttl.
    #[test]
    fn the_next_in_the_queue_needs_no_write_for_a_whole_ttl() {
        let mut timeout = timeout();
        for now in (0..300).map(at) {
            assert!(timeout.is_young(now));
            assert_eq!(timeout.left(now), Duration::from_secs(30));
            if now.since(at(0)).as_secs() % 3 == 0 && timeout.is_due(now, true) {
                timeout.acknowledged(now, now);
            }
        }
    }
}
