//! How a semaphore finds a free slot.
//!
//! The limit depends only on the slots' locks. The gate orders the waiters, and lets only one of them send requests for
//! the slots. So a waiter that loses the gate just continues.
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use super::Permit;
use crate::client::{Attempts, HoldOptions};
use crate::internal::quoted;
use crate::keeper::{HINT_PAUSE, jittered, no_answer};
use crate::telemetry::log_event;
use crate::{BootTime, Claim, Error, ErrorKind, Lock, LockName, Notice, Result, TtlPer, Watching};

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
            let gate = gate.await.map_err(|error| match error.kind() {
                ErrorKind::Timeout => slots.not_granted("in time: other waiters were ahead"),
                _ => error.in_context(slots.describe()),
            })?;
            let gate = gate.expect("a wait ends with a guard or an error");
            Search::new(&slots, gate.name()).until(deadline).await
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
        self.not_granted(&format!("{when}: no free permit was found among {}", self.count))
    }

    fn not_granted(&self, detail: &str) -> Error {
        Error::new(ErrorKind::Timeout, format!("{} not granted {detail}", self.describe()))
    }

    fn describe(&self) -> String {
        format!("semaphore {}", quoted(self.template.name()))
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
    gate: &'a LockName,
    watches: JoinSet<Hint>,
    /// The number of refusals since the last error.
    refusals: usize,
    backoff: Duration,
    /// Set if the last request has failed, or the pending one is overdue.
    error: Option<Error>,
}

/// A slot that may be free.
struct Hint {
    slot: usize,
    /// The delay before the watch began. It grows with each wrong hint for the slot.
    delay: Duration,
}

impl<'a> Search<'a> {
    fn new(slots: &'a Slots, gate: &'a LockName) -> Self {
        Self { slots, gate, watches: JoinSet::new(), refusals: 0, backoff: MIN_BACKOFF, error: None }
    }

    async fn until(mut self, deadline: BootTime) -> Result<Permit> {
        let clock = &self.slots.template.client.shared().clock;
        tokio::select! {
            biased;
            found = self.run() => return found,
            () = clock.sleep_until(deadline) => {}
        }
        if let Some(error) = self.error {
            return Err(error.in_context(format_args!("{} not granted in time", self.slots.describe())));
        }
        let error = self.slots.all_held("in time");
        log_event!(INFO, "lock.not_acquired", name = %self.slots.template.name(), %error, "lock not acquired");
        Err(error)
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
            if let Some(Ok(hint)) = self.watches.try_join_next()
                && let Some(permit) = self.follow_hint(hint).await?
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
            let hint = tokio::select! {
                biased;
                () = shared.clock.sleep_until(next_sweep) => return Ok(None),
                Some(Ok(hint)) = self.watches.join_next() => hint,
            };
            if let Some(permit) = self.follow_hint(hint).await? {
                return Ok(Some(permit));
            }
        }
    }

    async fn follow_hint(&mut self, Hint { slot, delay }: Hint) -> Result<Option<Permit>> {
        let permit = self.try_slot(slot).await?;
        if permit.is_none() {
            self.watch(slot, (delay * 2).clamp(HINT_PAUSE, MAX_BACKOFF));
        }
        Ok(permit)
    }

    async fn try_slot(&mut self, slot: usize) -> Result<Option<Permit>> {
        let shared = self.slots.template.client.shared();
        let mut request = pin!(self.slots.try_slot(slot));
        let tried = tokio::select! {
            biased;
            tried = &mut request => tried,
            () = shared.clock.sleep_until(shared.clock.now() + shared.overdue()) => {
                self.set_error(Some(self.error.clone().unwrap_or_else(no_answer)));
                request.await
            }
        };
        self.set_error(tried.as_ref().err().cloned());
        tried
    }

    /// The client's other waiters need the error too, to distinguish a timeout from an outage.
    fn set_error(&mut self, error: Option<Error>) {
        self.slots.template.client.shared().queues.report(self.gate, error.clone());
        self.error = error;
    }

    fn watch(&mut self, slot: usize, delay: Duration) {
        let lock = self.slots.lock(slot);
        let claim = Claim::new(lock.valid_name().expect("the semaphore's name was checked"), lock.options.ttl());
        let shared = Arc::clone(lock.client.shared());
        self.watches.spawn(async move {
            shared.clock.sleep_until(shared.clock.now() + delay).await;
            shared.watch(|| shared.backend.watch(&claim, Watching::Turn)).await;
            Hint { slot, delay }
        });
    }

    fn next_backoff(&mut self) -> Duration {
        let backoff = jittered(self.backoff.min(self.slots.template.options.ttl() / 3).max(MIN_BACKOFF));
        self.backoff = MAX_BACKOFF.min(self.backoff * 2);
        backoff
    }
}
