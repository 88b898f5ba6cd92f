//! Sends a waiter's next acquire in advance, so that a hand-off takes one round trip and no notification.
//!
//! The request is *parked* in the server until the waiter's predecessor rings its [bell]. It occupies the listener's
//! connection, which also shows that no pooler shares this client's sessions with other clients. So a client parks only
//! while it keeps waiting for one and the same lock. In any other case, the waiter relies on notifications.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{BootTime, Claim, Clock, LockName, OwnerId, Result};
use tokio::time::Instant;

use crate::bell::{self, Predecessor};
use crate::dial::Dialer;
use crate::dispatcher::Dispatcher;
use crate::listener::Listener;
use crate::operation::{Outcome, Status, outcomes, stripe};

/// The longest wait of one request. Meanwhile, its snapshot delays vacuum, its connection delivers no notifications,
/// and it overlooks a force-release of the predecessor.
const MAX_WAIT: Duration = Duration::from_millis(250);

/// How long no waiter parks after the client has started to wait for another lock.
const PAUSE_AFTER_OTHER_LOCK: Duration = Duration::from_secs(1);

/// How long no waiter parks after an error, which may be permanent: for example, a role may be unable to use `DO`.
const PAUSE_AFTER_ERROR: Duration = Duration::from_secs(60);

pub(crate) struct Parking {
    dialer: Arc<Dialer>,
    dispatcher: Arc<Dispatcher>,
    listener: Arc<Listener>,
    clock: Clock,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    last_waiter: Option<Waiter>,
    paused_until: Option<Instant>,
    /// The claim whose bell the main connection holds.
    bell_owner: Option<OwnerId>,
    grant: Option<ParkedGrant>,
}

struct Waiter {
    name: LockName,
    owner: OwnerId,
    since: Instant,
}

/// A grant that `try_acquire` has not returned yet.
struct ParkedGrant {
    owner: OwnerId,
    sent_at: BootTime,
    outcome: Outcome,
}

/// How the parking of a claim has ended.
#[derive(PartialEq, Eq)]
pub(crate) enum Parked {
    /// The claim has the lock, nothing blocks it, or its row is gone.
    Ready,
    /// The claim has to wait for a notification.
    Waiting,
}

impl Parking {
    pub(crate) fn new(dialer: Arc<Dialer>, dispatcher: Arc<Dispatcher>, listener: Arc<Listener>) -> Self {
        Self { dialer, dispatcher, listener, clock: Clock::system(), state: Mutex::default() }
    }

    /// Parks acquires for a queued claim, for as long as that is possible and the queue advances.
    pub(crate) async fn park(&self, claim: &Claim) -> Parked {
        let is_admitted = lock(&self.state).admit(claim, Instant::now());
        if !is_admitted {
            return Parked::Waiting;
        }
        self.follow_queue(claim).await.unwrap_or_else(|_| {
            lock(&self.state).pause_until(Instant::now() + PAUSE_AFTER_ERROR);
            Parked::Waiting
        })
    }

    /// Returns the response to a parked acquire that was granted. Its lease counts from the time of the request. If
    /// that has used up a tenth of the TTL, this returns `None`, and the caller's own request renews the lease.
    pub(crate) fn take_grant(&self, claim: &Claim) -> Option<Outcome> {
        let grant = lock(&self.state).grant.take_if(|grant| grant.owner == claim.owner)?;
        let age = self.clock.now().since(grant.sent_at);
        if age > claim.ttl / 10 {
            return None;
        }
        Some(Outcome { remaining: grant.outcome.remaining.saturating_sub(age), ..grant.outcome })
    }

    /// Forgets a claim that is being released. Returns whether the release has to ring its bell.
    pub(crate) fn leave(&self, claim: &Claim) -> bool {
        let mut state = lock(&self.state);
        state.grant.take_if(|grant| grant.owner == claim.owner);
        state.bell_owner.take_if(|owner| *owner == claim.owner).is_some()
    }

    async fn follow_queue(&self, claim: &Claim) -> Result<Parked> {
        let mut previous = None;
        while self.listener.is_lendable() {
            let Some(predecessor) = self.find_predecessor(claim).await? else { return Ok(Parked::Ready) };
            if !predecessor.has_bell || previous == Some(predecessor) {
                break;
            }
            if let Some(end) = self.acquire_after(claim, predecessor).await? {
                return Ok(end);
            }
            previous = Some(predecessor);
        }
        Ok(Parked::Waiting)
    }

    async fn find_predecessor(&self, claim: &Claim) -> Result<Option<Predecessor>> {
        let mut query = Predecessor::query(&self.dialer.config.schema, claim);
        // Bells occupy the server's shared lock table, so a session keeps only one, even if a claim is never released.
        let previous_owner = lock(&self.state).bell_owner.replace(claim.owner);
        if previous_owner != Some(claim.owner) {
            query.before = Some(bell::RING.to_owned());
        }
        Predecessor::parse(&self.dispatcher.query(query).await?)
    }

    /// Parks one acquire. Returns `None` if it was refused.
    async fn acquire_after(&self, claim: &Claim, predecessor: Predecessor) -> Result<Option<Parked>> {
        let mut claim = claim.clone();
        claim.about.since = Clock::wall();
        let wait = MAX_WAIT.min(claim.ttl / 20);
        let timeout = self.dialer.timeouts.request();
        let mut acquire = bell::acquire(&self.dialer.config.schema, &claim, stripe(&claim.name), timeout);
        acquire.before = Some(predecessor.wait(wait));

        let sent_at = self.clock.now();
        let Some(response) = self.listener.lend(acquire, wait + timeout).await else {
            return Ok(Some(Parked::Waiting));
        };
        let rows = response?;
        if rows.is_empty() {
            return Ok(Some(Parked::Ready));
        }
        let outcome = outcomes(&rows, 1, false)?.remove(0);
        if outcome.status == Status::Refused {
            return Ok(None);
        }
        if outcome.status == Status::Succeeded {
            lock(&self.state).grant = Some(ParkedGrant { owner: claim.owner, sent_at, outcome });
        }
        Ok(Some(Parked::Ready))
    }
}

impl State {
    /// Records the start of a watch, and returns whether its claim may park. A claim whose watch is restarted may not,
    /// since it has been waiting for long.
    fn admit(&mut self, claim: &Claim, now: Instant) -> bool {
        let waiter = Waiter { name: claim.name.clone(), owner: claim.owner, since: now };
        let Some(previous) = self.last_waiter.replace(waiter) else { return false };
        if previous.name != claim.name {
            self.pause_until(previous.since + PAUSE_AFTER_OTHER_LOCK);
        }
        previous.owner != claim.owner && self.paused_until.is_none_or(|until| until <= now)
    }

    fn pause_until(&mut self, until: Instant) {
        self.paused_until = self.paused_until.max(Some(until));
    }
}
