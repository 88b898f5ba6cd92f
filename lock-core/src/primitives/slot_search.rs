//! How a semaphore finds a free slot.
//!
//! The limit depends only on the slots' locks. The gate orders the waiters, and lets only one of them send requests for
//! the slots. So a waiter that loses the gate just continues.
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use super::Permit;
use crate::client::{Attempts, HoldOptions};
use crate::internal::quoted;
use crate::keeper::{HINT_PAUSE, jittered, no_answer};
use crate::telemetry::log_event;
use crate::{BootTime, Claim, Error, ErrorKind, Lock, Notice, Result, TtlPer, Watching};

/// The gate's maximum TTL, which limits how long a paused or killed waiter delays the others.
const GATE_TTL: Duration = Duration::from_secs(6);

/// The first backoff after an error, and between sweeps on a backend without notifications.
const MIN_BACKOFF: Duration = Duration::from_millis(10);

/// The longest time between sweeps. A sweep finds expired permits, of which some services send no notification.
const MAX_BACKOFF: Duration = Duration::from_secs(2);

/// The number of refusals after which all slots are watched. Fewer do not show that the semaphore is nearly full.
const REFUSALS_BEFORE_WATCHING: usize = 4;

/// The locks of a semaphore.
#[derive(Clone, Debug)]
pub(super) struct Slots {
    /// Has the semaphore's name, options and metrics, and is never acquired.
    pub(super) template: Lock,
    pub(super) count: usize,
}

impl Slots {
    pub(super) fn lock(&self, slot: usize) -> Lock {
        self.template.renamed(format!("{}/permit/{slot}", self.template.name()))
    }

    /// Tries each slot once.
    pub(super) async fn try_each(&self) -> Result<Option<Permit>> {
        for slot in self.sweep() {
            if let Some(permit) = self.try_slot(slot).await? {
                return Ok(Some(permit));
            }
        }
        Ok(None)
    }

    /// Waits for the gate, and then for a slot.
    pub(super) async fn wait(&self) -> Result<Permit> {
        let deadline = self.template.deadline();
        // Joins the client's queue now, so that its tasks are served in the order of their first poll.
        let gate = self.gate().reserve(Attempts::Until(deadline));
        let slots = self.clone();
        let waited = self.template.client.in_background(async move {
            let _gate = gate.await.map_err(|error| match error.kind() {
                ErrorKind::Timeout => slots.not_granted("in time: other waiters were ahead"),
                _ => error,
            })?;
            Search::new(&slots).until(deadline).await
        });
        match waited.await {
            Err(error) if error.kind() == ErrorKind::Timeout && self.template.options.finishes_first_attempt => {
                self.try_each().await?.ok_or(error)
            }
            waited => waited,
        }
    }

    /// Returns the error for a full semaphore. `when` describes the end of the wait.
    pub(super) fn all_held(&self, when: &str) -> Error {
        self.not_granted(&format!("{when}: none of its {} permits was free", self.count))
    }

    fn not_granted(&self, detail: &str) -> Error {
        Error::new(ErrorKind::Timeout, format!("semaphore {} not granted {detail}", quoted(self.template.name())))
    }

    fn gate(&self) -> Lock {
        let mut gate = self.template.renamed(format!("{}/gate", self.template.name()));
        gate.options.hold = HoldOptions::default();
        let capabilities = self.template.client.capabilities();
        // Otherwise a different TTL could need another session.
        if capabilities.ttl_per == TtlPer::Claim {
            gate.options.ttl = Some(gate.options.ttl().min(GATE_TTL).max(capabilities.ttl_min));
        }
        gate
    }

    /// Returns all slots, from a random start so that clients do not all try the same ones first.
    fn sweep(&self) -> impl Iterator<Item = usize> + use<> {
        let start = fastrand::usize(..self.count);
        (start..self.count).chain(0..start)
    }

    async fn try_slot(&self, slot: usize) -> Result<Option<Permit>> {
        let guard = self.lock(slot).reserve(Attempts::UnlessHeldLocally).await?;
        Ok(guard.map(|guard| Permit::new(slot, guard)))
    }
}

/// The wait of the gate's holder. It sends one request at a time, so it never occupies two slots.
struct Search<'a> {
    slots: &'a Slots,
    /// Each task returns its slot when that may be free.
    watches: JoinSet<usize>,
    /// The number of refusals since the last error.
    refusals: usize,
    backoff: Duration,
    /// When the pending request was sent.
    sent_at: Option<BootTime>,
    /// The error of the last request, if it failed.
    error: Option<Error>,
}

impl<'a> Search<'a> {
    fn new(slots: &'a Slots) -> Self {
        Self { slots, watches: JoinSet::new(), refusals: 0, backoff: MIN_BACKOFF, sent_at: None, error: None }
    }

    async fn until(mut self, deadline: BootTime) -> Result<Permit> {
        let shared = self.slots.template.client.shared();
        tokio::select! {
            biased;
            found = self.run() => return found,
            () = shared.clock.sleep_until(deadline) => {}
        }
        let name = self.slots.template.name();
        let is_overdue = self.sent_at.is_some_and(|sent_at| shared.clock.now() >= sent_at + shared.overdue());
        match self.error.or_else(|| is_overdue.then(no_answer)) {
            Some(error) => Err(error.in_context(format_args!("semaphore {} not granted in time", quoted(name)))),
            None => {
                let error = self.slots.all_held("in time");
                log_event!(INFO, "lock.not_acquired", name = %name, %error, "lock not acquired");
                Err(error)
            }
        }
    }

    async fn run(&mut self) -> Result<Permit> {
        let clock = &self.slots.template.client.shared().clock;
        loop {
            match self.round().await {
                Ok(Some(permit)) => return Ok(permit),
                Ok(None) => {}
                Err(error) if error.kind().is_transient() => {
                    // A watch that exists during an outage may never have been armed.
                    self.watches = JoinSet::new();
                    self.refusals = 0;
                    let delay = error.retry_delay(self.next_backoff()).max(MIN_BACKOFF);
                    self.error = Some(error);
                    clock.sleep_until(clock.now() + delay).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Sweeps the slots, and then follows hints until the next sweep is due.
    async fn round(&mut self) -> Result<Option<Permit>> {
        let shared = self.slots.template.client.shared();
        for slot in self.slots.sweep() {
            // One hint at a time, so that a watch that keeps returning cannot stall the sweep.
            if let Some(Ok(hinted)) = self.watches.try_join_next()
                && let Some(permit) = self.follow_hint(hinted).await?
            {
                return Ok(Some(permit));
            }
            if let Some(permit) = self.try_slot(slot).await? {
                return Ok(Some(permit));
            }
            self.refusals += 1;
            if self.refusals == REFUSALS_BEFORE_WATCHING.min(self.slots.count) {
                (0..self.slots.count).for_each(|slot| self.watch(slot, Duration::ZERO));
            }
        }
        if shared.capabilities.wakeup == Notice::Push {
            self.backoff = MAX_BACKOFF;
        }
        let next_sweep = shared.clock.now() + self.next_backoff();
        loop {
            let hinted = tokio::select! {
                biased;
                () = shared.clock.sleep_until(next_sweep) => return Ok(None),
                Some(Ok(hinted)) = self.watches.join_next() => hinted,
            };
            if let Some(permit) = self.follow_hint(hinted).await? {
                return Ok(Some(permit));
            }
        }
    }

    async fn follow_hint(&mut self, slot: usize) -> Result<Option<Permit>> {
        let permit = self.try_slot(slot).await?;
        if permit.is_none() {
            self.watch(slot, HINT_PAUSE);
        }
        Ok(permit)
    }

    async fn try_slot(&mut self, slot: usize) -> Result<Option<Permit>> {
        self.sent_at = Some(self.slots.template.client.shared().clock.now());
        let tried = self.slots.try_slot(slot).await;
        self.sent_at = None;
        self.error = None;
        tried
    }

    fn watch(&mut self, slot: usize, delay: Duration) {
        let lock = self.slots.lock(slot);
        let claim = Claim::new(lock.valid_name().expect("the semaphore's name was checked"), lock.options.ttl());
        let shared = Arc::clone(lock.client.shared());
        self.watches.spawn(async move {
            shared.clock.sleep_until(shared.clock.now() + delay).await;
            shared.watch(|| shared.backend.watch(&claim, Watching::Turn)).await;
            slot
        });
    }

    fn next_backoff(&mut self) -> Duration {
        let backoff = jittered(self.backoff.min(self.slots.template.options.ttl() / 3).max(MIN_BACKOFF));
        self.backoff = MAX_BACKOFF.min(self.backoff * 2);
        backoff
    }
}
