use std::fmt;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

use super::lease_state::{End, LeaseState, Progress};
use crate::keeper::{Commands, Shared};
use crate::telemetry::{Metrics, log_event};
use crate::{
    BootTime, Claim, Clock, Error, ErrorKind, FencingToken, Grant, LockName, LossReason, Lost, Mode, OwnerId, Release,
    Result,
};

/// How much slower this machine's clock may run than the service's: one part in 500, well above the drift of quartz
/// clocks.
const DRIFT: u32 = 500;

/// What is subtracted as well, for clocks that count in milliseconds.
const ROUNDING: Duration = Duration::from_millis(2);

/// Until when a grant of `ttl`, asked for at `sent_at`, is certainly alive.
///
/// It counts from before the request was sent, never from the answer: model checking finds two holders in 17 steps with the
/// latter. See "Is the algorithm asynchronous?" in <https://redis.io/docs/latest/develop/use/patterns/distributed-locks/>.
pub(crate) fn deadline(sent_at: BootTime, ttl: Duration) -> BootTime {
    sent_at + ttl.saturating_sub(ttl / DRIFT).saturating_sub(ROUNDING)
}

/// A live, read-only view of one grant of a lock, for the holder and for code that works under the lock.
///
/// A [`LockGuard`](crate::LockGuard) dereferences to its lease, and [`LockGuard::lease`](crate::LockGuard::lease)
/// returns a handle that can be shared. Only the guard keeps the lock held.
pub struct Lease {
    name: LockName,
    owner: OwnerId,
    mode: Mode,
    token: FencingToken,
    /// Set before the holder receives the lease, if it belongs to a permit.
    pub(crate) slot: OnceLock<usize>,
    clock: Clock,
    /// The process whose keeper extends the lease: a fork has a copy of the lease, and no keeper.
    process: u32,
    progress: Mutex<Progress>,
    /// For those who wait for the deadline to move, or for the end.
    changed: Notify,
    /// What holder and client ask of the keeper.
    pub(crate) commands: Commands,
    metrics: Metrics,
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

    /// Returns the slot if this is the lease of a [`Permit`](crate::Permit). Its token is comparable only within it.
    pub fn slot(&self) -> Option<usize> {
        self.slot.get().copied()
    }

    /// Returns the TTL that the service granted most recently. It may differ from the requested TTL.
    pub fn ttl(&self) -> Duration {
        self.progress().ttl
    }

    /// Returns the time until the [deadline](Self::deadline), or zero if the lock is not held.
    pub fn remaining(&self) -> Duration {
        if self.is_held() { self.deadline().since(self.clock.now()) } else { Duration::ZERO }
    }

    /// Returns the time at which the lease expires unless it is extended. Until then, it is valid without any further
    /// response from the service.
    pub fn deadline(&self) -> BootTime {
        self.progress().deadline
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
        if self.is_here() { self.progress().state(self.clock.now()) } else { LeaseState::Lost }
    }

    /// Returns a future that resolves when the lease is lost. It resolves immediately if the lease is already lost, and
    /// never if the lock was released first.
    pub fn lost(self: &Arc<Self>) -> Lost {
        Lost::new(Arc::clone(self))
    }

    /// Waits until the [deadline](Self::deadline) differs from `known`, or the lease has ended.
    ///
    /// Use it to forward the deadline, for example to a child process.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn deadline_moved(&self, known: BootTime) {
        self.change(|| {
            let progress = self.progress();
            (progress.deadline != known || progress.end.is_some()).then_some(())
        })
        .await;
    }

    /// Why the lease was lost, if it was.
    pub(crate) fn loss(&self) -> Option<LossReason> {
        if self.is_here() { self.progress().loss(self.clock.now()) } else { Some(LossReason::Abandoned) }
    }

    /// Resolves when a look at the lease finds something.
    pub(crate) async fn change<T>(&self, look: impl Fn() -> Option<T>) -> T {
        loop {
            let mut changed = pin!(self.changed.notified());
            // Before the look: a change between the two must not be missed.
            changed.as_mut().enable();
            if let Some(found) = look() {
                return found;
            }
            changed.await;
        }
    }

    fn is_here(&self) -> bool {
        self.process == std::process::id()
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The keeper's side of it.
impl Lease {
    /// The lease of a `grant` that was asked for at `sent_at`.
    pub(crate) fn new(
        shared: &Shared,
        claim: &Claim,
        grant: &Grant,
        sent_at: BootTime,
        max_until: Option<BootTime>,
        commands: Commands,
        metrics: Metrics,
    ) -> Self {
        let until = deadline(sent_at, grant.ttl);
        let progress = Mutex::new(Progress {
            deadline: max_until.map_or(until, |max| until.min(max)),
            ttl: grant.ttl,
            longest_ttl: claim.ttl.max(grant.ttl),
            max_until,
            extension_failed: false,
            risk_was_told: false,
            taken: false,
            hold: None,
            end: None,
            release: None,
            was_gone: false,
        });
        Self {
            name: claim.name.clone(),
            owner: claim.owner,
            mode: claim.mode,
            token: grant.token,
            slot: OnceLock::new(),
            clock: shared.clock.clone(),
            process: shared.process,
            progress,
            changed: Notify::new(),
            commands,
            metrics,
        }
    }

    /// The longest ttl that an extension may ask for, if the ttl is fixed by the first request.
    pub(crate) fn longest_ttl(&self) -> Duration {
        self.progress().longest_ttl
    }

    /// Moves the deadline after the service has said yes to the request of `sent_at`. False if the yes came too late to
    /// count.
    pub(crate) fn extend(&self, sent_at: BootTime, ttl: Duration) -> bool {
        let mut progress = self.progress();
        if self.clock.now() >= progress.deadline || matches!(progress.end, Some(End::Lost(_))) {
            return false;
        }
        let until = deadline(sent_at, ttl).max(progress.deadline);
        progress.deadline = progress.max_until.map_or(until, |max| until.min(max));
        (progress.ttl, progress.longest_ttl) = (ttl, progress.longest_ttl.max(ttl));
        (progress.extension_failed, progress.risk_was_told) = (false, false);
        drop(progress);
        self.changed.notify_waiters();
        true
    }

    /// Notes a failed extension. True if the lease is at risk by now and nobody has been told yet.
    pub(crate) fn extension_failed(&self) -> bool {
        let mut progress = self.progress();
        progress.extension_failed = true;
        let news = progress.state(self.clock.now()) == LeaseState::AtRisk && !progress.risk_was_told;
        progress.risk_was_told |= news;
        news
    }

    /// Notes that somebody has the guard, who from now on decides when to release. False if the lease was lost before.
    pub(crate) fn take(&self) -> bool {
        let mut progress = self.progress();
        progress.taken = progress.loss(self.clock.now()).is_none();
        progress.hold = progress.taken.then(|| self.metrics.begin_hold());
        progress.taken
    }

    /// When the grant is to be given back: when the lease is over, or as soon as its holder has ended it, but not before `kept_until`.
    pub(crate) fn give_back_at(&self, kept_until: BootTime) -> BootTime {
        let progress = self.progress();
        match progress.end {
            None => progress.deadline,
            Some(End::Released) if progress.taken => progress.deadline.min(kept_until),
            Some(_) => BootTime::from_boot(Duration::ZERO),
        }
    }

    /// Ends the lease, if nothing has ended it before. Returns the reason if it is lost.
    pub(crate) fn end(&self, end: End) -> Option<LossReason> {
        let loss = {
            let mut progress = self.progress();
            if let Some(end) = progress.end {
                return end.loss();
            }
            // After the deadline the lease is lost, whatever ends it now: somebody may have looked in between and been
            // told so.
            let end = progress.loss(self.clock.now()).map_or(end, End::Lost);
            progress.end = Some(end);
            if let (Some(_hold), End::Lost(reason)) = (progress.hold.take(), end) {
                self.metrics.count_loss(reason);
            }
            end.loss()
        };
        self.changed.notify_waiters();
        self.commands.ring();
        if let Some(reason) = loss {
            self.log_loss(reason);
        }
        loss
    }

    pub(crate) fn was_gone_at_release(&self) -> bool {
        self.progress().was_gone
    }

    fn log_loss(&self, reason: LossReason) {
        let Self { name, owner, token, .. } = self;
        log_event!(WARN, "lock.lost", %name, %owner, token = token.as_u64(), %reason, "lock lost");
    }

    /// Whether somebody has noticed that the lease has ended, in whatever way.
    pub(crate) fn has_ended(&self) -> bool {
        self.progress().end.is_some()
    }

    /// The error for a holder who asks for something after the end.
    pub(crate) fn ended_error(&self) -> Error {
        let loss = self.loss().or_else(|| self.was_gone_at_release().then_some(LossReason::Gone));
        let why = loss.map_or_else(|| "it was released".to_owned(), |reason| reason.to_string());
        Error::new(ErrorKind::Lost, format!("lock {:?} is no longer held: {why}", self.name))
    }

    /// Records the response to a release request.
    pub(crate) fn note_release(&self, release: &Result<Release>) {
        let mut progress = self.progress();
        let is_first = progress.release.replace(release.clone()).is_none();
        if !(is_first && progress.taken && progress.end == Some(End::Released)) {
            return;
        }
        self.metrics.count_release(release);
        // No grant is also what a retry may find, or a request that arrives after the deadline.
        if matches!(release, Ok(Release::NotHeld)) && self.clock.now() < progress.deadline {
            progress.was_gone = true;
            drop(progress);
            self.metrics.count_loss(LossReason::Gone);
            self.log_loss(LossReason::Gone);
        }
    }

    /// The outcome of giving the grant back. Only known once the keeper has ended.
    pub(crate) fn release(&self) -> Result<Release> {
        match &self.progress().release {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::LockOptions;
    use crate::{MemoryBackend, Timeouts};

    #[test]
    fn a_fork_has_a_copy_that_is_lost() {
        let (clock, ttl) = (Clock::system(), Duration::from_secs(30));
        let claim = Claim::new(LockName::new("a").unwrap(), ttl);
        let backend = Arc::new(MemoryBackend::with_clock(clock.clone()));
        let shared = Shared::new(backend, clock.clone(), Timeouts::default(), LockOptions::default(), false);
        let (grant, commands) = (Grant::new(FencingToken::MAX, ttl), Commands::new(&Arc::default()));
        let mut lease = Lease::new(&shared, &claim, &grant, clock.now(), None, commands, shared.metrics.for_lock(None));
        assert!(lease.is_held() && lease.remaining() > Duration::ZERO);
        lease.process += 1;
        assert!(!lease.is_held() && lease.remaining().is_zero());
        assert_eq!((lease.state(), lease.loss()), (LeaseState::Lost, Some(LossReason::Abandoned)));
    }

    #[test]
    fn nothing_is_left_of_a_ttl_that_the_allowances_eat() {
        let sent_at = BootTime::from_boot(Duration::from_secs(1));
        assert_eq!(deadline(sent_at, Duration::from_millis(2)), sent_at);
        assert_eq!(deadline(sent_at, Duration::from_secs(1)).since(sent_at), Duration::from_millis(996));
    }
}
