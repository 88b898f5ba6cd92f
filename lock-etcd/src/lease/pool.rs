use std::collections::{HashMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use lock_core::{BootTime, Clock, OwnerId, Place};

use crate::cluster::hedging::hedge_delay;

/// After keep-alives for a lease have had no response for this long, the next response proves nothing. When grpc-proxy
/// cannot renew a lease for 6 s, it responds to all pending keep-alives with the remaining TTL, and etcd-client reports
/// that as a success without exposing the TTL.
const STALE_KEEP_ALIVE: Duration = Duration::from_secs(5);

/// A lease of etcd. When nobody renews it, the keys under it end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lease {
    pub(crate) id: i64,
    /// Its time after each renewal, in the server's whole seconds.
    pub(crate) ttl: Duration,
}

/// How old a lease is, and what follows from that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Freshness {
    /// It has its whole ttl.
    New,
    /// It lacks only a moment, which is not worth a renewal.
    Recent,
    /// It has to be renewed.
    NeedsRenewal,
    /// It may have ended, and a renewal does not help: the server may say yes to it, but end the lease anyway because
    /// it had decided so a moment before.
    MaybeExpired,
}

/// What this client knows of its leases. A lease that is no longer needed is kept for the next claim. That saves each
/// claim two steps that involve all servers.
#[derive(Debug)]
pub(crate) struct LeasePool {
    clock: Clock,
    known: Mutex<Known>,
}

#[derive(Debug)]
struct Known {
    /// The most recently used one is the last.
    idle: VecDeque<Lease>,
    terms: HashMap<i64, Term>,
    /// How many terms there may be before those that are over are forgotten.
    limit: usize,
}

/// What is known of one lease.
#[derive(Debug)]
struct Term {
    /// Until when it lives for sure.
    until: BootTime,
    /// Whose it is.
    owner: Option<OwnerId>,
    /// When the first keep-alive since the last response was sent.
    pending_since: Option<BootTime>,
}

impl LeasePool {
    pub(crate) fn new() -> Self {
        let known = Known { idle: VecDeque::new(), terms: HashMap::new(), limit: 0 };
        Self { clock: Clock::system(), known: Mutex::new(known) }
    }

    /// Takes an idle lease with this ttl that has enough time left to be renewed, and no pending keep-alive.
    pub(crate) fn take(&self, ttl: Duration) -> Option<Lease> {
        let (mut known, now) = (self.lock(), self.clock.now());
        let is_fit = |lease: &Lease| {
            lease.ttl.as_secs().cast_signed() == whole_seconds(ttl)
                && known.left(lease.id, now) > hedge_delay(ttl)
                && known.terms.get(&lease.id).is_some_and(|term| term.pending_since.is_none())
        };
        let position = known.idle.iter().rposition(is_fit)?;
        known.idle.remove(position)
    }

    /// Takes back a lease for the next claim. Nothing must be under it, and no late request may put anything there.
    pub(crate) fn put(&self, lease: Lease) {
        self.lock().idle.push_back(lease);
    }

    /// From now on it is this claim's.
    pub(crate) fn assign(&self, lease: Lease, owner: OwnerId) {
        self.lock().term(lease.id).owner = Some(owner);
    }

    /// Whether the lease belongs to this claim. It no longer does once the claim has been released.
    pub(crate) fn is_assigned(&self, id: i64, owner: OwnerId) -> bool {
        self.lock().terms.get(&id).is_some_and(|term| term.owner == Some(owner))
    }

    /// Takes a lease from a claim. `false` if it does not belong to the claim, or no longer does.
    pub(crate) fn withdraw(&self, id: i64, owner: OwnerId) -> bool {
        self.lock().terms.get_mut(&id).is_some_and(|term| term.owner.take_if(|it| *it == owner).is_some())
    }

    pub(crate) fn take_all(&self) -> VecDeque<Lease> {
        let (mut known, now) = (self.lock(), self.clock.now());
        known.forget_those_over(now);
        std::mem::take(&mut known.idle)
    }

    /// How long a lease will certainly last.
    pub(crate) fn left(&self, lease: Lease) -> Duration {
        self.lock().left(lease.id, self.clock.now())
    }

    pub(crate) fn freshness(&self, lease: Lease) -> Freshness {
        match self.left(lease) {
            Duration::ZERO => Freshness::MaybeExpired,
            left if left < lease.ttl - lease.ttl / 20 => Freshness::NeedsRenewal,
            _ => Freshness::Recent,
        }
    }

    pub(crate) fn now(&self) -> BootTime {
        self.clock.now()
    }

    /// Records that a keep-alive is sent, and returns since when one has been pending.
    pub(crate) fn start_keep_alive(&self, lease: Lease) -> BootTime {
        *self.lock().term(lease.id).pending_since.get_or_insert(self.clock.now())
    }

    /// Records the response to a keep-alive, and returns whether it proves a renewal: see [`STALE_KEEP_ALIVE`].
    pub(crate) fn finish_keep_alive(&self, lease: Lease, pending_since: BootTime) -> bool {
        self.lock().term(lease.id).pending_since.take_if(|since| *since == pending_since);
        self.clock.now().since(pending_since) < STALE_KEEP_ALIVE
    }

    /// Notes that the server has given the lease its ttl, by a request of `sent_at`.
    pub(crate) fn note_renewal(&self, lease: Lease, sent_at: BootTime) {
        let (mut known, now) = (self.lock(), self.clock.now());
        if known.terms.len() >= known.limit {
            known.forget_those_over(now);
        }
        let term = known.term(lease.id);
        term.until = term.until.max(sent_at + lease.ttl);
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Known {
    fn term(&mut self, id: i64) -> &mut Term {
        self.terms.entry(id).or_insert(Term {
            until: BootTime::from_boot(Duration::ZERO),
            owner: None,
            pending_since: None,
        })
    }

    fn forget_those_over(&mut self, now: BootTime) {
        self.terms.retain(|_, term| term.until > now);
        self.idle.retain(|lease| self.terms.contains_key(&lease.id));
        self.limit = (self.terms.len() * 2).max(64);
    }

    fn left(&self, id: i64, now: BootTime) -> Duration {
        self.terms.get(&id).map_or(Duration::ZERO, |term| term.until.since(now))
    }
}

/// Where a claim stands. The core keeps this from one call to the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClaimState {
    pub(crate) lease: Lease,
    /// Whether a request of this claim may still arrive at one server although another one has answered it.
    pub(crate) in_doubt: bool,
}

impl ClaimState {
    pub(crate) fn place(self) -> Place {
        Place::new(format!(
            "{:x} {}{}",
            self.lease.id,
            self.lease.ttl.as_secs(),
            if self.in_doubt { " late" } else { "" }
        ))
    }

    pub(crate) fn of(place: &Place) -> Option<Self> {
        let mut words = std::str::from_utf8(place.as_bytes()).ok()?.split(' ');
        let id = i64::from_str_radix(words.next()?, 16).ok()?;
        let ttl = Duration::from_secs(words.next()?.parse().ok()?);
        Some(Self { lease: Lease { id, ttl }, in_doubt: words.next().is_some() })
    }
}

/// A ttl as the server needs it, rounded up.
pub(crate) fn whole_seconds(ttl: Duration) -> i64 {
    i64::try_from(ttl.as_secs().saturating_add(u64::from(ttl.subsec_nanos() > 0))).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn where_a_claim_stands_is_read_from_what_the_client_kept() {
        for in_doubt in [false, true] {
            let state = ClaimState { lease: Lease { id: 0x694d_81b4, ttl: Duration::from_secs(30) }, in_doubt };
            assert_eq!(ClaimState::of(&state.place()), Some(state));
        }
        for place in ["", "x 30", "1f", "1f x"] {
            assert_eq!(ClaimState::of(&Place::new(place)), None, "{place:?}");
        }
    }

    #[test]
    fn leases_that_are_over_are_forgotten_even_behind_one_that_lives() {
        let leases = LeasePool::new();
        let is_known = |id| leases.lock().terms.contains_key(&id);
        let lives = Lease { id: 0, ttl: Duration::from_secs(3600) };
        leases.note_renewal(lives, leases.now());
        leases.put(lives);
        for id in 1..1000 {
            let lease = Lease { id, ttl: Duration::ZERO };
            leases.note_renewal(lease, leases.now());
            leases.put(lease);
        }
        assert!(is_known(0) && !is_known(1));
        assert!(leases.lock().idle.len() < 100);
        assert_eq!(leases.take(lives.ttl), Some(lives));
        assert_eq!(leases.take_all(), []);
    }

    #[test]
    fn a_ttl_is_never_rounded_down() {
        for (millis, seconds) in [(2000, 2), (2001, 3), (2999, 3)] {
            assert_eq!(whole_seconds(Duration::from_millis(millis)), seconds);
        }
        assert_eq!(whole_seconds(Duration::MAX), i64::MAX);
    }
}
