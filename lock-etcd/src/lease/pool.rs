//! Tracks when each lease of a client expires, and keeps unused leases for later claims. Reusing a lease saves two
//! replicated writes: its grant and its revocation.
use std::collections::{HashMap, VecDeque};
use std::sync::Mutex;
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{BootTime, Clock, OwnerId};

use crate::cluster::hedge_delay;

/// If the keep-alives for a lease have had no response for this long, the next response does not prove a renewal. The
/// reason is grpc-proxy: when it cannot renew a lease for 6 s, it responds to all pending keep-alives with the
/// remaining TTL, and such a response looks like a renewal.
const STALE_KEEP_ALIVE: Duration = Duration::from_secs(5);

/// The maximum number of unused leases. etcd revokes only 1,000 expired leases per second, so many more would delay the
/// expiry of other clients' leases.
const MAX_IDLE: usize = 1024;

/// How long after a read of its key a waiter may acquire without another one. A waiter that was paused for longer may
/// have been force-released meanwhile. After a longer wait, another round trip matters little.
const MAX_READ_AGE: Duration = Duration::from_millis(500);

/// The lower bound of `Table::prune_at` after a pruning. A smaller table is not worth pruning again.
const MIN_PRUNE_AT: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lease {
    pub(crate) id: i64,
    /// How long the lease lasts after each renewal, in whole seconds.
    pub(crate) ttl: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Freshness {
    /// The lease was granted during this call, and has its full TTL.
    New,
    /// At most a twentieth of the TTL has passed, so a renewal is not worthwhile.
    Recent,
    NeedsRenewal,
    /// The lease may have expired. Renewing it does not help, because the server may confirm the renewal and still
    /// revoke the lease, if it has just found it expired.
    MaybeExpired,
}

pub(crate) struct LeasePool {
    pub(crate) clock: Clock,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    /// The most recently used lease is last.
    idle: VecDeque<Lease>,
    records: HashMap<i64, Record>,
    /// When `records` reaches this size, the expired records are removed.
    prune_at: usize,
}

struct Record {
    /// The lease certainly does not expire before this time.
    valid_until: BootTime,
    owner: Option<OwnerId>,
    /// When the first keep-alive since the last response was sent.
    pending_since: Option<BootTime>,
    first: Option<First>,
}

/// A key that a watch has seen become the first in its queue.
pub(crate) struct First {
    /// The revision that created the key.
    pub(crate) created: i64,
    /// A time before the last read that found the key was sent.
    pub(crate) read_at: BootTime,
}

impl LeasePool {
    pub(super) fn new() -> Self {
        Self { clock: Clock::system(), table: Mutex::default() }
    }

    /// Takes an idle lease with this TTL out of the pool. The lease must have enough time left to be renewed, and no
    /// pending keep-alive.
    pub(super) fn take(&self, ttl: Duration) -> Option<Lease> {
        let mut table = lock(&self.table);
        let now = self.clock.now();
        let is_usable = |lease: &Lease| {
            if lease.ttl.as_secs().cast_signed() != whole_seconds(ttl) {
                return false;
            }
            let Some(record) = table.records.get(&lease.id) else { return false };
            record.valid_until.since(now) > hedge_delay(ttl) && record.pending_since.is_none()
        };
        let position = table.idle.iter().rposition(is_usable)?;
        table.idle.remove(position)
    }

    /// Adds an idle lease. If the pool is full, removes the oldest lease, and returns it for the caller to revoke. An
    /// oldest lease that has already expired is not returned.
    pub(super) fn put(&self, lease: Lease) -> Option<Lease> {
        let mut table = lock(&self.table);
        table.idle.push_back(lease);
        if table.idle.len() <= MAX_IDLE {
            return None;
        }
        let oldest = table.idle.pop_front()?;
        let record = table.records.remove(&oldest.id)?;
        if record.valid_until > self.clock.now() { Some(oldest) } else { None }
    }

    pub(crate) fn assign(&self, lease: Lease, owner: OwnerId) {
        lock(&self.table).record_or_insert(lease.id).owner = Some(owner);
    }

    /// Whether the lease belongs to this claim. It no longer does once the claim has been released.
    pub(crate) fn is_assigned(&self, id: i64, owner: OwnerId) -> bool {
        lock(&self.table).records.get(&id).is_some_and(|record| record.owner == Some(owner))
    }

    /// Ends the lease's assignment to this claim. Returns `false`, with no effect, if the lease does not belong to the
    /// claim.
    pub(crate) fn unassign(&self, id: i64, owner: OwnerId) -> bool {
        match lock(&self.table).records.get_mut(&id) {
            Some(record) if record.owner == Some(owner) => {
                record.owner = None;
                true
            }
            _ => false,
        }
    }

    pub(crate) fn record_first(&self, lease: Lease, first: First) {
        lock(&self.table).record_or_insert(lease.id).first = Some(first);
    }

    /// Returns whether the key that the revision `created` has created is known to be first, and was read recently.
    pub(crate) fn take_first(&self, lease: Lease, created: i64) -> bool {
        let first = lock(&self.table).records.get_mut(&lease.id).and_then(|record| record.first.take());
        first.is_some_and(|first| first.created == created && self.clock.now().since(first.read_at) <= MAX_READ_AGE)
    }

    pub(super) fn take_all(&self) -> VecDeque<Lease> {
        let mut table = lock(&self.table);
        table.prune(self.clock.now());
        std::mem::take(&mut table.idle)
    }

    /// Returns how long a lease will certainly last.
    pub(crate) fn remaining(&self, lease: Lease) -> Duration {
        match lock(&self.table).records.get(&lease.id) {
            Some(record) => record.valid_until.since(self.clock.now()),
            None => Duration::ZERO,
        }
    }

    pub(crate) fn freshness(&self, lease: Lease) -> Freshness {
        match self.remaining(lease) {
            Duration::ZERO => Freshness::MaybeExpired,
            remaining if remaining < lease.ttl - lease.ttl / 20 => Freshness::NeedsRenewal,
            _ => Freshness::Recent,
        }
    }

    /// Records that a keep-alive is being sent. Returns the time at which the lease's oldest pending keep-alive was
    /// sent.
    pub(super) fn start_keep_alive(&self, lease: Lease) -> BootTime {
        *lock(&self.table).record_or_insert(lease.id).pending_since.get_or_insert(self.clock.now())
    }

    /// Records the response to a keep-alive, and returns whether it proves a renewal: see [`STALE_KEEP_ALIVE`].
    pub(super) fn finish_keep_alive(&self, lease: Lease, pending_since: BootTime) -> bool {
        lock(&self.table).record_or_insert(lease.id).pending_since.take_if(|since| *since == pending_since);
        self.clock.now().since(pending_since) < STALE_KEEP_ALIVE
    }

    /// Records that a request has granted or renewed the lease. `sent_at` is when that request was sent.
    pub(super) fn record_renewal(&self, lease: Lease, sent_at: BootTime) {
        let mut table = lock(&self.table);
        if table.records.len() >= table.prune_at {
            table.prune(self.clock.now());
        }
        let record = table.record_or_insert(lease.id);
        record.valid_until = record.valid_until.max(sent_at + lease.ttl);
    }
}

impl Table {
    fn record_or_insert(&mut self, id: i64) -> &mut Record {
        let valid_until = BootTime::from_boot(Duration::ZERO);
        self.records.entry(id).or_insert(Record { valid_until, owner: None, pending_since: None, first: None })
    }

    fn prune(&mut self, now: BootTime) {
        self.records.retain(|_, record| record.valid_until > now);
        self.idle.retain(|lease| self.records.contains_key(&lease.id));
        self.prune_at = (self.records.len() * 2).max(MIN_PRUNE_AT);
    }
}

/// Rounds a TTL up to whole seconds, as the server requires.
pub(super) fn whole_seconds(ttl: Duration) -> i64 {
    let seconds = if ttl.subsec_nanos() == 0 { ttl.as_secs() } else { ttl.as_secs().saturating_add(1) };
    i64::try_from(seconds).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expired_leases_are_pruned_even_behind_a_valid_one() {
        let pool = LeasePool::new();
        let is_known = |id| lock(&pool.table).records.contains_key(&id);
        let valid = Lease { id: 0, ttl: Duration::from_secs(3600) };
        pool.record_renewal(valid, pool.clock.now());
        pool.put(valid);
        for id in 1..1000 {
            let lease = Lease { id, ttl: Duration::ZERO };
            pool.record_renewal(lease, pool.clock.now());
            pool.put(lease);
        }
        assert!(is_known(0) && !is_known(1));
        assert!(lock(&pool.table).idle.len() < 100);
        assert_eq!(pool.take(valid.ttl), Some(valid));
        assert_eq!(pool.take_all(), []);
    }

    #[test]
    fn a_full_pool_returns_its_oldest_lease_for_revocation() {
        let pool = LeasePool::new();
        let lease = |id: usize| Lease { id: id.try_into().unwrap(), ttl: Duration::from_secs(3600) };
        let mut surplus = Vec::new();
        for id in 0..MAX_IDLE + 2 {
            pool.record_renewal(lease(id), pool.clock.now());
            surplus.extend(pool.put(lease(id)));
        }
        assert_eq!(surplus, [lease(0), lease(1)]);
        assert_eq!(pool.take_all().len(), MAX_IDLE);
    }

    #[test]
    fn a_ttl_is_never_rounded_down() {
        for (millis, seconds) in [(2000, 2), (2001, 3), (2999, 3)] {
            assert_eq!(whole_seconds(Duration::from_millis(millis)), seconds);
        }
        assert_eq!(whole_seconds(Duration::MAX), i64::MAX);
    }
}
