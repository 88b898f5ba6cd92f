use std::fmt;
use std::pin::pin;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use tokio::sync::Notify;

use super::commands::Commands;
use super::lifecycle_input::LeaseStatus;
use super::signal::Signal;
use super::state::{End, LeaseState, Progress};
use super::validity::Validity;
use crate::base::{Process, lock};
use crate::telemetry::{Metrics, log_event};
use crate::{
    BootTime, Claim, Clock, Error, ErrorKind, FencingToken, LockName, LossReason, Mode, OwnerId, Release, Result,
};

/// A live, read-only view of one grant of a lock, for the holder and for code that works under the lock.
///
/// A [`LockGuard`](crate::LockGuard) dereferences to its lease, and [`LockGuard::lease`](crate::LockGuard::lease)
/// returns a handle that can be shared. Only the guard keeps the lock held.
pub struct Lease {
    name: LockName,
    owner: OwnerId,
    mode: Mode,
    token: FencingToken,
    /// The semaphore slot, if the lease belongs to a permit. It is set before the holder receives the lease.
    pub(crate) slot: OnceLock<usize>,
    /// The takeover mark that the holder has opened, if its client has a takeover delay.
    pub(crate) takeover_mark: OnceLock<u64>,
    /// Whether a takeover has the guard. Closing the client does not end such a lease: the takeover drops the guard,
    /// once that leaves no mark open.
    pub(crate) is_in_takeover: AtomicBool,
    clock: Clock,
    /// The process whose keeper extends the lease. A forked child has a copy of the lease, but no keeper.
    process: Process,
    progress: Mutex<Progress>,
    /// Notified when the deadline moves, or the lease ends.
    changed: Notify,
    /// Requests from the holder and the client to the keeper.
    pub(crate) commands: Commands,
    pub(crate) metrics: Metrics,
}

impl Lease {
    /// Returns the lock's name.
    pub fn name(&self) -> &LockName {
        &self.name
    }

    /// Returns the owner ID of this acquisition.
    pub fn owner(&self) -> OwnerId {
        self.owner
    }

    /// Returns whether the lock is held exclusively or shared.
    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// Returns the fencing token. It does not change while the lock is held.
    pub fn token(&self) -> FencingToken {
        self.token
    }

    /// Returns the semaphore slot if this is the lease of a [`Permit`](crate::Permit). A permit's fencing token can be
    /// compared only with tokens of the same slot.
    pub fn slot(&self) -> Option<usize> {
        self.slot.get().copied()
    }

    /// Returns the TTL that the service granted most recently. It may differ from the requested TTL.
    pub fn ttl(&self) -> Duration {
        lock(&self.progress).ttl
    }

    /// Returns the time until the [deadline](Self::deadline), or zero if the lock is not held.
    pub fn remaining(&self) -> Duration {
        if self.is_held() { self.deadline().since(self.clock.now()) } else { Duration::ZERO }
    }

    /// Returns the time at which the lease expires unless it is extended. Until that time, the lease is valid without
    /// any further response from the service.
    pub fn deadline(&self) -> BootTime {
        lock(&self.progress).deadline
    }

    /// Returns whether the lock is held, by the local clock. This sends no request.
    ///
    /// The lock can be lost immediately after the check, so operations that require mutual exclusion also need the
    /// fencing [token](Self::token).
    pub fn is_held(&self) -> bool {
        matches!(self.state(), LeaseState::Held | LeaseState::AtRisk)
    }

    /// Returns the state of the lease, by the local clock. This sends no request.
    pub fn state(&self) -> LeaseState {
        // Mutual exclusion depends on this check, so it must not miss any kind of child process.
        if self.process.is_certainly_current() {
            lock(&self.progress).state(self.clock.now())
        } else {
            LeaseState::Lost
        }
    }

    /// Returns the error of the last failed extension, or `None` if an extension has succeeded since. The error names
    /// the server, and explains why a lease is [at risk](LeaseState::AtRisk) or has [expired](LossReason::Expired).
    ///
    /// If a lease has expired without such an error, the process was probably paused, or did not extend the lease.
    pub fn last_failure(&self) -> Option<Error> {
        if self.process.is_current() { lock(&self.progress).last_failure.clone() } else { None }
    }

    /// Waits until the [deadline](Self::deadline) differs from `known`, or the lease has ended.
    ///
    /// Use it to forward the deadline, for example to a child process.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn deadline_moved(&self, known: BootTime) {
        self.wait_for(|| {
            let progress = lock(&self.progress);
            let has_moved = progress.deadline != known || progress.end.is_some();
            if has_moved { Some(()) } else { None }
        })
        .await;
    }

    /// Returns why the lease was lost, if it was.
    pub(crate) fn loss(&self) -> Option<LossReason> {
        if self.process.is_current() {
            lock(&self.progress).loss(self.clock.now())
        } else {
            Some(LossReason::Abandoned)
        }
    }

    /// Waits until `check` returns a value.
    pub(crate) async fn wait_for<T>(&self, check: impl Fn() -> Option<T>) -> T {
        loop {
            let mut changed = pin!(self.changed.notified());
            // Subscribe before the check, so that a change between the check and the wait is not missed.
            changed.as_mut().enable();
            if let Some(found) = check() {
                return found;
            }
            changed.await;
        }
    }
}

/// The methods for the keeper and the guard.
impl Lease {
    /// Creates the lease of a `claim` that has been granted. Changes to the lease wake the keeper through `signal`.
    pub(crate) fn new(
        claim: &Claim,
        validity: Validity,
        clock: &Clock,
        process: &Process,
        signal: &Arc<Signal>,
        metrics: Metrics,
    ) -> Self {
        Self {
            name: claim.name.clone(),
            owner: claim.owner,
            mode: claim.mode,
            token: claim.token.expect("the claim has been granted"),
            slot: OnceLock::new(),
            takeover_mark: OnceLock::new(),
            is_in_takeover: AtomicBool::new(false),
            clock: clock.clone(),
            process: process.clone(),
            progress: Mutex::new(Progress::new(validity, claim.ttl)),
            changed: Notify::new(),
            commands: Commands::new(signal),
            metrics,
        }
    }

    /// Returns the time by the clock of the deadline.
    pub(super) fn now(&self) -> BootTime {
        self.clock.now()
    }

    /// Returns the longest TTL that an extension may request. This limit applies only to a backend that fixes the TTL
    /// at acquisition.
    pub(crate) fn longest_ttl(&self) -> Duration {
        lock(&self.progress).longest_ttl
    }

    /// Moves the deadline, unless it has passed. This reads the clock under the same mutex as
    /// [`is_held`](Self::is_held), so a lease that any thread has seen as lost cannot become valid again.
    pub(crate) fn extend(&self, validity: Validity) {
        let mut progress = lock(&self.progress);
        if self.clock.now() >= progress.deadline || matches!(progress.end, Some(End::Lost(_))) {
            drop(progress);
            self.end(End::Lost(LossReason::Expired));
            return;
        }
        progress.deadline = validity.deadline;
        progress.limit = validity.limit;
        progress.ttl = validity.ttl;
        progress.longest_ttl = progress.longest_ttl.max(validity.ttl);
        progress.last_failure = None;
        progress.was_risk_logged = false;
        drop(progress);
        self.changed.notify_waiters();
    }

    /// Records that an extension has failed. Returns whether this failure is the first that puts the lease at risk.
    pub(crate) fn record_failed_extension(&self, error: Error) -> bool {
        let mut progress = lock(&self.progress);
        progress.last_failure = Some(error);
        if progress.state(self.clock.now()) != LeaseState::AtRisk || progress.was_risk_logged {
            return false;
        }
        progress.was_risk_logged = true;
        true
    }

    /// Records that the application has the guard. Returns `false` if the lease was lost before that.
    pub(crate) fn record_received(&self) -> bool {
        let mut progress = lock(&self.progress);
        progress.was_received = progress.loss(self.clock.now()).is_none();
        progress.hold = if progress.was_received { Some(self.metrics.begin_hold()) } else { None };
        progress.was_received
    }

    pub(crate) fn status(&self) -> LeaseStatus {
        let progress = lock(&self.progress);
        match progress.end {
            None => LeaseStatus::Active,
            Some(End::Released) if progress.was_received => LeaseStatus::Released,
            Some(End::Released | End::Detached) => LeaseStatus::Unused,
            Some(End::Lost(_)) => LeaseStatus::Lost,
        }
    }

    /// Ends the lease unless it has already ended, and wakes the keeper. Returns the reason for the loss, or `None` if
    /// the lease was released.
    pub(crate) fn end(&self, requested_end: End) -> Option<LossReason> {
        let loss = {
            let mut progress = lock(&self.progress);
            if let Some(earlier_end) = progress.end {
                drop(progress);
                self.commands.signal.notify();
                return earlier_end.loss();
            }
            // After the deadline, the lease counts as lost regardless of `requested_end`, since another thread may
            // already have seen it as lost.
            let end = progress.loss(self.clock.now()).map_or(requested_end, End::Lost);
            progress.end = Some(end);
            let hold = progress.hold.take();
            if hold.is_some()
                && let End::Lost(reason) = end
            {
                self.metrics.count_loss(reason);
            }
            end.loss()
        };
        self.changed.notify_waiters();
        self.commands.signal.notify();
        if let Some(reason) = loss {
            self.log_loss(reason);
        }
        loss
    }

    pub(crate) fn is_detached(&self) -> bool {
        lock(&self.progress).end == Some(End::Detached)
    }

    /// Returns whether the application had the guard, and has chosen to end its hold on the lock.
    pub(crate) fn was_given_up(&self) -> bool {
        let progress = lock(&self.progress);
        let is_chosen =
            matches!(progress.end, Some(End::Released | End::Lost(LossReason::Closed | LossReason::MaxHold)));
        progress.was_received && is_chosen
    }

    pub(crate) fn was_gone_at_release(&self) -> bool {
        lock(&self.progress).was_gone
    }

    fn log_loss(&self, reason: LossReason) {
        let Self { name, owner, token, .. } = self;
        let error = self.last_failure().map(tracing::field::display);
        log_event!(WARN, "lock.lost", %name, %owner, token = token.as_u64(), %reason, error, "lock lost");
    }

    /// Like [`loss`](Self::loss), but it includes a loss that only the release has revealed.
    pub(crate) fn known_loss(&self) -> Option<LossReason> {
        match self.loss() {
            None if self.was_gone_at_release() => Some(LossReason::Gone),
            loss => loss,
        }
    }

    /// Returns the error for a call on a lease that has ended.
    pub(crate) fn ended_error(&self) -> Error {
        let loss = self.known_loss();
        let why = match loss {
            Some(reason) => reason.to_string(),
            None if self.is_detached() => "it was detached".to_owned(),
            None => "it was released".to_owned(),
        };
        let error = Error::lost(loss, format!("lock {:?} is no longer held: {why}", self.name));
        match (loss, self.last_failure()) {
            (Some(LossReason::Expired | LossReason::Gone), Some(failure)) => {
                error.followed_by("; the last extension failed: ", &failure.to_string()).with_source(failure)
            }
            _ => error,
        }
    }

    /// Records the response to a release request.
    pub(crate) fn record_release(&self, release: &Result<Release>) {
        let mut progress = lock(&self.progress);
        let is_first = progress.release.replace(release.clone()).is_none();
        let was_released_by_holder = progress.was_received && progress.end == Some(End::Released);
        if !is_first || !was_released_by_holder {
            return;
        }
        self.metrics.count_release(release);
        // A missing grant is a loss only if the first release request finds it missing before the deadline. A retry, or
        // a request that arrives after the deadline, can find no grant even though nothing was lost.
        if matches!(release, Ok(Release::NotHeld)) && self.clock.now() < progress.deadline {
            progress.was_gone = true;
            drop(progress);
            self.metrics.count_loss(LossReason::Gone);
            self.log_loss(LossReason::Gone);
        }
    }

    /// Returns the result for a call of `release` that is made after the keeper has ended. This sends no request.
    pub(crate) fn release(&self) -> Result<Release> {
        match &lock(&self.progress).release {
            Some(Ok(_)) => Ok(Release::NotHeld),
            Some(Err(error)) => Err(error.clone()),
            None => {
                let message = format!(
                    "lock {:?} was not released: the client's runtime was shut down, or its backend panicked; the \
                     lock will expire after its TTL",
                    self.name
                );
                Err(Error::new(ErrorKind::Closed, message))
            }
        }
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lease")
            .field("name", self.name())
            .field("owner", &self.owner())
            .field("token", &self.token())
            .field("state", &self.state())
            .finish_non_exhaustive()
    }
}

/// A lease that the caller has not received yet. Dropping it releases the lock.
pub(crate) struct PendingLease(Option<Arc<Lease>>);

impl PendingLease {
    pub(crate) fn new(lease: Arc<Lease>) -> Self {
        Self(Some(lease))
    }

    /// Makes the caller responsible for ending the lease.
    pub(crate) fn into_lease(mut self) -> Arc<Lease> {
        self.0.take().expect("only this method removes the lease")
    }
}

impl Drop for PendingLease {
    fn drop(&mut self) {
        if let Some(lease) = &self.0 {
            lease.end(End::Released);
        }
    }
}

#[cfg(test)]
mod tests;
