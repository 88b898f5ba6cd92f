//! Sends a waiter's next acquire in advance, so that a hand-off takes one round trip and no notification.
//!
//! The request is *parked* in the server until the waiter's predecessor rings its [bell](crate::bell). It occupies the
//! listener's connection, which does not exist behind most poolers in transaction mode. So a client parks only while it
//! keeps waiting for one and the same lock. In any other case, the waiter relies on notifications.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{BootTime, Claim, Clock, LockName, OwnerId, Result};
use tokio::time::Instant;

use crate::bell::{ParkedAcquire, Predecessor};
use crate::dial::Dialer;
use crate::dispatcher::Dispatcher;
use crate::listener::Listener;
use crate::operation::{Outcome, Status, parse_outcome, stripe};

/// The longest wait of one request. Meanwhile, its snapshot delays vacuum, its connection delivers no notifications,
/// and it overlooks a force-release of the predecessor. It stays below 1 s, after which `log_lock_waits` reports a
/// wait by default. A much shorter one would keep the server busy with the repeated requests of a long queue.
const MAX_WAIT: Duration = Duration::from_millis(900);

/// How long no waiter parks after the client has started to wait for another lock.
const PAUSE_AFTER_OTHER_LOCK: Duration = Duration::from_secs(1);

/// How long no waiter parks after a problem that may be permanent, such as a role that cannot use `DO`.
const PAUSE_AFTER_PROBLEM: Duration = Duration::from_secs(60);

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
    /// The server process that has locked the last bell.
    server_process: Option<i32>,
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
            lock(&self.state).pause_until(Instant::now() + PAUSE_AFTER_PROBLEM);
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
            lock(&self.state).bell_owner = Some(claim.owner);
            let rows = self.dispatcher.query(Predecessor::query(&self.dialer.config.schema, claim)).await?;
            let Some(predecessor) = Predecessor::parse(&rows)? else { return Ok(Parked::Ready) };
            lock(&self.state).record_server_process(predecessor.server_process, Instant::now());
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

    /// Parks one acquire. Returns `None` if it was refused.
    async fn acquire_after(&self, claim: &Claim, predecessor: Predecessor) -> Result<Option<Parked>> {
        let mut claim = claim.clone();
        claim.about.since = Clock::wall();
        let acquire = ParkedAcquire {
            claim: &claim,
            stripe: stripe(&claim.name),
            predecessor,
            bell_timeout: MAX_WAIT.min(claim.ttl / 20),
            stripe_timeout: self.dialer.timeouts.request(),
        };
        let script = acquire.script(&self.dialer.config.schema);

        let sent_at = self.clock.now();
        let Some(response) = self.listener.lend(script, acquire.bell_timeout + acquire.stripe_timeout).await else {
            return Ok(Some(Parked::Waiting));
        };
        let Some(result) = ParkedAcquire::parse(&response?)? else { return Ok(Some(Parked::Ready)) };
        let outcome = parse_outcome(result, false)?;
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

    /// A change of the process means a reconnect, or a pooler that keeps only listening connections on one process.
    /// Behind that, a release would ring the wrong session's bell, and each successor would wait for its timeout.
    fn record_server_process(&mut self, process: i32, now: Instant) {
        if self.server_process.replace(process).is_some_and(|previous| previous != process) {
            self.pause_until(now + PAUSE_AFTER_PROBLEM);
        }
    }

    fn pause_until(&mut self, until: Instant) {
        self.paused_until = self.paused_until.max(Some(until));
    }
}
