//! Lets the writers of a busy lock pass a *gate* of the store one at a time, so that their writes do not conflict.
//!
//! A gate is a queue on the server that wakes its next member. It grants nothing: a claim that has passed it uses the
//! record as any other claim does, so mutual exclusion does not depend on it. A claim joins the gate only if its client
//! has recently seen the lock change hands quickly. It leaves when the lock stops doing so, for example because the
//! claim ahead of it is paused or holds the lock for long.
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{Claim, Contention, FencingToken, Mode, OwnerId, Result};
use tokio::sync::watch::Receiver;
use tokio::time::{Instant, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::Usage;
use crate::driver::Driver;
use crate::expiring_map::ExpiringMap;
use crate::key::{Key, Kind};
use crate::lanes::Lane;
use crate::queue::WaiterState;
use crate::store::{GateState, Store};

/// A lock is busy while its grants follow each other within this time.
const BUSY_INTERVAL: Duration = Duration::from_millis(500);

/// How often a claim at a closed gate checks that the lock is still busy.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// How long a client remembers that it had to wait for a busy lock.
const MAX_AGE: Duration = Duration::from_secs(3);

pub(crate) struct Gates<S: Store> {
    driver: Arc<Driver<S>>,
    activity: Mutex<ExpiringMap<Activity>>,
    members: Mutex<HashMap<OwnerId, Member>>,
}

/// What the client's waiters have seen of one lock.
struct Activity {
    token: Option<FencingToken>,
    changed_at: Instant,
    is_busy: bool,
}

/// A claim that waits at a gate, or has passed it. Dropping it leaves the gate.
struct Member {
    state: Receiver<GateState>,
    left: DropGuard,
}

impl Member {
    fn is_waiting(&self) -> bool {
        !self.has_ended() && *self.state.borrow() != GateState::Open
    }

    fn has_ended(&self) -> bool {
        self.state.has_changed().is_err()
    }
}

impl<S: Store> Gates<S> {
    pub(crate) fn new(driver: Arc<Driver<S>>) -> Self {
        Self { driver, activity: Mutex::new(ExpiringMap::new(MAX_AGE)), members: Mutex::default() }
    }

    /// Returns a refusal if the claim has to wait at the gate, and `None` if it may use the record.
    pub(crate) async fn hold_back(&self, claim: &Claim) -> Result<Option<Contention>> {
        let key = Kind::Lock.key(&claim.name);
        let is_first_request = claim.place.is_none() && !claim.unsure;
        // A shorter wait could end before the claim notices a paused member, and so fail although the lock is free.
        let can_wait = claim.may_queue && claim.remaining_wait > BUSY_INTERVAL + CHECK_INTERVAL * 2;
        if is_first_request && can_wait && claim.mode == Mode::Exclusive && self.is_busy(&key) {
            self.join(claim).await;
        }
        if !lock(&self.members).get(&claim.owner).is_some_and(Member::is_waiting) {
            return Ok(None);
        }

        let highest = self.driver.read(Lane::Others, &key).await?.record(&key)?.highest;
        self.observe(&key, FencingToken::new(highest).ok());
        if !self.is_busy(&key) {
            self.leave(claim.owner);
            return Ok(None);
        }
        // The ticket keeps the claim's rank among the waiters that do not use the gate. The refusal has no token, since
        // each new one would reset the backoff of the claim's polls.
        let state = WaiterState::of(claim).unwrap_or(WaiterState { ticket: highest, is_stored: false });
        Ok(Some(Contention::new().with_place(state.into_place()).with_retry_after(CHECK_INTERVAL)))
    }

    /// Records the lock's highest token, as a waiter has seen it.
    pub(crate) fn observe(&self, key: &Key, token: Option<FencingToken>) {
        let mut all = lock(&self.activity);
        let now = Instant::now();
        let mut activity = all.take(key).unwrap_or(Activity { token, changed_at: now, is_busy: false });
        let has_changed_recently = now - activity.changed_at < BUSY_INTERVAL;
        if token == activity.token {
            activity.is_busy &= has_changed_recently;
        } else {
            activity = Activity { token, changed_at: now, is_busy: activity.is_busy || has_changed_recently };
        }
        all.insert(key, activity);
    }

    /// Waits until the claim no longer waits at a gate. Returns `false` immediately if it does not now.
    pub(crate) async fn wait(&self, owner: OwnerId) -> bool {
        let (mut state, left) = match lock(&self.members).get(&owner) {
            Some(member) if member.is_waiting() => (member.state.clone(), member.left.token().clone()),
            _ => return false,
        };
        left.run_until_cancelled(state.wait_for(|state| *state == GateState::Open)).await;
        true
    }

    pub(crate) fn leave(&self, owner: OwnerId) {
        lock(&self.members).remove(&owner);
    }

    pub(crate) fn usage(&self) -> Usage {
        // `activity` is a cache, whose later entries prune the expired ones.
        let Self { members, activity: _, driver: _ } = self;
        vec![("members of gates", lock(members).values().filter(|member| !member.has_ended()).count())]
    }

    fn is_busy(&self, key: &Key) -> bool {
        lock(&self.activity).get(key).is_some_and(|activity| activity.is_busy)
    }

    async fn join(&self, claim: &Claim) {
        let Some(mut state) = self.driver.store.join_gate(&claim.name) else { return };
        let joined = timeout(BUSY_INTERVAL, state.wait_for(|state| *state != GateState::Joining));
        if !matches!(joined.await, Ok(Ok(_))) {
            return;
        }
        let mut members = lock(&self.members);
        // A claim whose lock is detached is never released.
        members.retain(|_, member| !member.has_ended());
        members.insert(claim.owner, Member { state, left: CancellationToken::new().drop_guard() });
    }
}
