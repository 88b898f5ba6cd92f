use std::collections::{BTreeMap, HashSet, VecDeque};
use std::fmt;
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::Notify;

use super::watermark::names_after;
use crate::base::lock;
use crate::{
    About, Attempt, Backend, BootTime, Capabilities, Claim, Clock, Contention, Error, ErrorKind, ExpiryClock,
    Extension, Fencing, FencingToken, Grant, Holder, LockName, Mode, Notice, Order, OwnerId, Page, Place, Release,
    Result, Scope, Watching,
};

/// How long the tombstone of a released `unsure` claim is kept, so that a delayed call for that claim has no effect.
const TOMBSTONE_TTL: Duration = Duration::from_secs(15 * 60);

/// An in-process backend, and the reference implementation of the [contract](crate::contract).
///
/// It provides mutual exclusion only between the tasks and threads of one process. Waiters are served in FIFO order.
/// Clones share their locks, so give a clone to each client that should see the same locks.
#[derive(Clone)]
pub struct MemoryBackend {
    clock: Clock,
    locks: Arc<Mutex<Locks>>,
}

#[derive(Default)]
struct Locks {
    by_name: BTreeMap<LockName, Slot>,
    tombstones: HashSet<OwnerId>,
    /// When each tombstone expires, oldest first.
    tombstone_expiries: VecDeque<(BootTime, OwnerId)>,
    /// The last token that was issued. All names share this counter, so tokens are unique and increasing, and an unused
    /// name needs no state.
    last_token: u64,
    /// Signals the next grant of any lock. Observers of a free lock wait for this, because a free lock has no slot.
    next_grant: Option<Arc<Notify>>,
    watermarks: BTreeMap<LockName, u64>,
}

#[derive(Default)]
struct Slot {
    /// Sorted by token.
    grants: Vec<Granted>,
    queue: VecDeque<Queued>,
    /// Notifies the watches of this name. It is `None` until the first watch starts.
    changed: Option<Arc<Notify>>,
}

struct Granted {
    claim: Claim,
    token: FencingToken,
    until: BootTime,
    /// Notifies this holder's watch when the grant ends. Each grant has its own `Notify`, so that the watch is not
    /// woken when other readers release.
    ended: Option<Arc<Notify>>,
}

struct Queued {
    owner: OwnerId,
    mode: Mode,
    about: About,
    until: BootTime,
}

impl MemoryBackend {
    /// Creates an empty backend.
    pub fn new() -> Self {
        Self::with_clock(Clock::system())
    }

    /// Creates an empty backend whose grants expire according to `clock`.
    pub fn with_clock(clock: Clock) -> Self {
        Self { clock, locks: Arc::default() }
    }

    /// Locks the state and removes expired tombstones. Also returns the current time.
    fn locks(&self) -> (MutexGuard<'_, Locks>, BootTime) {
        let mut locks = lock(&self.locks);
        let now = self.clock.now();
        while let Some((_, owner)) = locks.tombstone_expiries.pop_front_if(|(until, _)| *until <= now) {
            locks.tombstones.remove(&owner);
        }
        (locks, now)
    }
}

impl Locks {
    fn next_token(&mut self, above: Option<FencingToken>) -> Result<FencingToken> {
        let token = FencingToken::new(self.last_token.max(above.map_or(0, FencingToken::as_u64)) + 1)?;
        self.last_token = token.as_u64();
        Ok(token)
    }

    /// Returns the slot of `name` without its expired grants and queue entries. Creates the slot if necessary.
    fn slot(&mut self, name: &LockName, now: BootTime) -> &mut Slot {
        let slot = self.by_name.entry(name.clone()).or_default();
        slot.grants.retain(|granted| granted.until > now);
        slot.queue.retain(|queued| queued.until > now);
        slot
    }

    /// Grants the lock to `claim`, and removes the claim's queue entry if it has one.
    fn grant(&mut self, claim: &Claim, queue_position: Option<usize>, now: BootTime) -> Result<FencingToken> {
        let token = self.next_token(claim.above)?;
        let slot = self.slot(&claim.name, now);
        if let Some(position) = queue_position {
            slot.queue.remove(position);
        }
        if claim.mode == Mode::Exclusive {
            // An exclusive lock has only one grant, but `push` alone would allocate room for four.
            slot.grants.reserve_exact(1);
        }
        slot.grants.push(Granted { claim: claim.clone(), token, until: now + claim.ttl, ended: None });
        if let Some(observers) = self.next_grant.take() {
            observers.notify_waiters();
        }
        Ok(token)
    }

    fn remove_if_empty(&mut self, name: &LockName) {
        if self.by_name.get(name).is_some_and(|slot| slot.grants.is_empty() && slot.queue.is_empty()) {
            let slot = self.by_name.remove(name).expect("the slot exists");
            slot.notify_watches();
        }
    }
}

impl Slot {
    fn grant_of(&mut self, owner: OwnerId) -> Option<&mut Granted> {
        self.grants.iter_mut().find(|granted| granted.claim.owner == owner)
    }

    /// Returns whether no holder and no earlier waiter conflicts with `claim`.
    fn is_available_to(&self, claim: &Claim) -> bool {
        // All grants have the same mode, so checking the first one is enough.
        if self.grants.first().is_some_and(|granted| granted.claim.mode.conflicts_with(claim.mode)) {
            return false;
        }
        let mut ahead = self.queue.iter().take_while(|queued| queued.owner != claim.owner);
        !ahead.any(|queued| queued.mode.conflicts_with(claim.mode))
    }

    fn end_grants(&mut self, should_end: impl Fn(&Granted) -> bool) -> Release {
        let count = self.grants.len();
        self.grants.retain(|granted| !should_end(granted));
        self.notify_watches();
        if self.grants.len() < count { Release::Released } else { Release::NotHeld }
    }

    fn notify_watches(&self) {
        if let Some(changed) = &self.changed {
            changed.notify_waiters();
        }
    }
}

#[async_trait]
impl Backend for MemoryBackend {
    fn capabilities(&self) -> Capabilities {
        let mut capabilities = Capabilities::new(Scope::Process, "all clients share one MemoryBackend in one process");
        capabilities.expiry_clock = ExpiryClock::ServerMonotonic;
        capabilities.ttl_min = Duration::from_millis(10);
        capabilities.fencing = Fencing::Process;
        capabilities.order = Order::Fifo;
        capabilities.wakeup = Notice::Push;
        capabilities.loss = Notice::Push;
        capabilities.is_failover_safe = true;
        capabilities.is_clock_jump_safe = true;
        capabilities.can_list = true;
        capabilities.can_force_release = true;
        capabilities.can_share = true;
        capabilities.has_watermarks = true;
        capabilities.can_detach = true;
        capabilities
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        let (mut locks, now) = self.locks();
        if locks.tombstones.contains(&claim.owner) {
            return Err(Error::new(ErrorKind::Unexpected, "this claim was already released; retry with a new owner"));
        }
        let until = now + claim.ttl;
        let slot = locks.slot(&claim.name, now);
        if let Some(granted) = slot.grant_of(claim.owner) {
            granted.until = granted.until.max(until);
            return Ok(Attempt::Granted(Grant::new(granted.token, granted.until.since(now))));
        }
        let position = slot.queue.iter().position(|queued| queued.owner == claim.owner);
        if slot.is_available_to(claim) {
            let grant_result = locks.grant(claim, position, now);
            // `grant` fails if the tokens have run out, which can leave the slot empty. Remove such a slot before
            // returning the error.
            locks.remove_if_empty(&claim.name);
            return Ok(Attempt::Granted(Grant::new(grant_result?, until.since(now))));
        }
        let mut contention = Contention::new();
        let conflicting = slot.grants.iter().filter(|granted| granted.claim.mode.conflicts_with(claim.mode));
        contention.retry_after = conflicting.map(|granted| granted.until.since(now)).max();
        contention.token = slot.grants.last().map(|granted| granted.token);
        if claim.may_queue {
            match position {
                Some(position) => slot.queue[position].until = until,
                None => slot.queue.push_back(Queued {
                    owner: claim.owner,
                    mode: claim.mode,
                    about: claim.about.clone(),
                    until,
                }),
            }
            contention.place = Some(Place::new(claim.owner.to_string()));
        }
        Ok(Attempt::Contended(contention))
    }

    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        self.try_acquire(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        let (mut locks, now) = self.locks();
        let slot = locks.slot(&claim.name, now);
        let extension = match slot.grant_of(claim.owner) {
            Some(granted) => {
                granted.until = granted.until.max(now + claim.ttl);
                Extension::extended(granted.until.since(now))
            }
            None => Extension::Lost,
        };
        locks.remove_if_empty(&claim.name);
        Ok(extension)
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        let (mut locks, now) = self.locks();
        if claim.unsure {
            let is_new = locks.tombstones.insert(claim.owner);
            if is_new {
                locks.tombstone_expiries.push_back((now + TOMBSTONE_TTL, claim.owner));
            }
        }
        let slot = locks.slot(&claim.name, now);
        slot.queue.retain(|queued| queued.owner != claim.owner);
        let released = slot.end_grants(|granted| granted.claim.owner == claim.owner);
        locks.remove_if_empty(&claim.name);
        Ok(released)
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        let (mut locks, now) = self.locks();
        let holder = locks.slot(name, now).grants.first().map(|granted| granted.holder(now));
        locks.remove_if_empty(name);
        Ok(holder)
    }

    async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        let (mut locks, now) = self.locks();
        let holders = locks.slot(name, now).grants.iter().map(|granted| granted.holder(now)).collect();
        locks.remove_if_empty(name);
        Ok(holders)
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        loop {
            let changed = {
                let (mut locks, now) = self.locks();
                let slot = locks.slot(&claim.name, now);
                // `None` means that the awaited event has already happened.
                let notifier = match what {
                    Watching::Grant => slot.grant_of(claim.owner).map(|granted| &mut granted.ended),
                    Watching::Turn => {
                        let is_queued = slot.queue.iter().any(|queued| queued.owner == claim.owner);
                        let has_to_wait = (is_queued || !claim.may_queue) && !slot.is_available_to(claim);
                        if has_to_wait { Some(&mut slot.changed) } else { None }
                    }
                };
                let Some(notifier) = notifier else {
                    locks.remove_if_empty(&claim.name);
                    return;
                };
                // Subscribe before the mutex is unlocked, so that no change is missed. A watched name has a holder or a
                // waiter, so its slot is not removed.
                Arc::clone(notifier.get_or_insert_default()).notified_owned()
            };
            changed.await;
        }
    }

    async fn watch_holder(&self, name: &LockName, seen: Option<&Holder>) {
        loop {
            let changed = {
                let (mut locks, now) = self.locks();
                let owner = locks.slot(name, now).grants.first().map(|granted| granted.claim.owner.to_string());
                locks.remove_if_empty(name);
                if owner.as_ref() != seen.map(|seen| &seen.owner) {
                    return;
                }
                let notifier = if seen.is_some() { &mut locks.slot(name, now).changed } else { &mut locks.next_grant };
                Arc::clone(notifier.get_or_insert_default()).notified_owned()
            };
            changed.await;
        }
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        let (mut locks, now) = self.locks();
        let released = locks.slot(name, now).end_grants(|granted| only.is_none_or(|token| token == granted.token));
        locks.remove_if_empty(name);
        Ok(released)
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        let (locks, now) = self.locks();
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let after_cursor = locks.by_name.range::<LockName, _>((start, Bound::Unbounded));
        let matching = after_cursor.filter(|(name, _)| name.as_str().starts_with(prefix));
        let first_grants = matching.filter_map(|(_, slot)| slot.grants.iter().find(|granted| granted.until > now));
        Ok(Page::last(first_grants.map(|granted| granted.holder(now)).collect()))
    }

    async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        let (mut locks, now) = self.locks();
        let queue = locks.slot(name, now).queue.iter().map(|queued| {
            Holder::new(name.clone(), queued.owner.to_string()).with_mode(queued.mode).with_about(&queued.about)
        });
        let claims = queue.collect();
        locks.remove_if_empty(name);
        Ok(claims)
    }

    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        let (mut locks, _) = self.locks();
        let stored = locks.watermarks.get(name).copied().unwrap_or(0);
        if to > stored {
            locks.watermarks.insert(name.clone(), to);
        }
        Ok(stored.max(to))
    }

    async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        let (mut locks, _) = self.locks();
        locks.watermarks.remove(name);
        Ok(())
    }

    async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        let (locks, _) = self.locks();
        Ok(names_after(locks.watermarks.keys().cloned(), after))
    }
}

impl Granted {
    fn holder(&self, now: BootTime) -> Holder {
        Holder::new(self.claim.name.clone(), self.claim.owner.to_string())
            .with_token(self.token)
            .with_mode(self.claim.mode)
            .with_about(&self.claim.about)
            .with_remaining(self.until.since(now))
    }
}

impl Drop for Granted {
    fn drop(&mut self) {
        if let Some(ended) = &self.ended {
            ended.notify_waiters();
        }
    }
}

impl Default for MemoryBackend {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for MemoryBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryBackend").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
