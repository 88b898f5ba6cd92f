//! A client that calls a backend directly and checks each response.
mod bearer;
mod calls;

use std::fmt;
use std::panic::Location;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use lock_core::{
    Attempt, Backend, BootTime, Claim, Contention, ErrorKind, Extension, FencingToken, Grant, LockName, Mode, Release,
    Result,
};

use crate::Trial;
use crate::suite::failure::{CallSite, Evidence, fail, too_slow};
use crate::trial::cancellation::cancel_after_polls;
use crate::trial::instance::Instance;
use crate::trial::timing::valid_until;

/// If a release takes this long, the backend may have resent it. When the second copy finds no grant, the backend
/// cannot always determine whether the first copy or a force-release removed the grant. It may then return `Released`
/// for a grant that was already lost.
const MAY_BE_RESENT: Duration = Duration::from_millis(400);

/// A claim and its backend: a client of one lock, without the retries and extensions of `LockClient`.
///
/// Each method that a case calls sends one request, and updates the claim as lock-core would. The method's name states
/// the expected response, and any other response fails the case.
#[derive(Debug)]
pub(crate) struct Contender {
    trial: Trial,
    label: String,
    backend: Instance,
    claim: Claim,
    last_grant: Option<GrantTiming>,
    /// Whether the contender was granted the lock, and has not sent a release since.
    is_unreleased: AtomicBool,
    /// Whether any call of this contender was slow enough for the backend to resend a request.
    may_have_resent: AtomicBool,
}

/// The timing of a successful acquire or extend request.
#[derive(Clone, Copy, Debug)]
struct GrantTiming {
    sent: BootTime,
    received: BootTime,
    ttl: Duration,
}

/// A response, with the times at which the request was sent and the response was received.
#[derive(Debug)]
pub(crate) struct Timed<T> {
    pub(crate) response: T,
    pub(crate) sent: BootTime,
    pub(crate) received: BootTime,
}

impl Trial {
    /// Returns a contender for the case's lock, with a TTL that outlasts the case.
    pub(crate) fn contender(&self) -> Contender {
        self.contender_for(self.name())
    }

    /// Returns a contender for the lock `name`, with a TTL that outlasts the case.
    pub(crate) fn contender_for(&self, name: &LockName) -> Contender {
        Contender::new(self, self.next_contender_label(), self.open(), name.clone())
    }
}

impl Contender {
    pub(crate) fn new(trial: &Trial, label: String, backend: Instance, name: LockName) -> Self {
        let claim = Claim::new(name, trial.long_ttl());
        Self {
            trial: trial.clone(),
            label,
            backend,
            claim,
            last_grant: None,
            is_unreleased: AtomicBool::new(false),
            may_have_resent: AtomicBool::new(false),
        }
    }

    /// Returns another contender for the same lock, with its own claim but the same backend instance.
    pub(crate) fn sibling(&self) -> Self {
        self.sibling_for(&self.claim.name)
    }

    /// Returns a contender for the lock `name`, with its own claim but the same backend instance.
    pub(crate) fn sibling_for(&self, name: &LockName) -> Self {
        Self::new(&self.trial, self.trial.next_contender_label(), self.backend.clone(), name.clone())
    }

    /// Sets the TTL of later requests.
    pub(crate) fn with_ttl(mut self, ttl: Duration) -> Self {
        self.claim.ttl = ttl;
        self
    }

    /// Makes later requests join the service's queue when they are refused, if the service has a queue.
    pub(crate) fn queueing(mut self) -> Self {
        self.claim.may_queue = true;
        self
    }

    /// Makes later requests ask for the lock as a reader.
    pub(crate) fn shared(mut self) -> Self {
        self.claim.mode = Mode::Shared;
        self.label += " (reader)";
        self
    }

    /// Makes later requests require a token higher than `token`. A real client does this once it has seen `token`.
    pub(crate) fn with_token_above(mut self, token: FencingToken) -> Self {
        self.claim.above = Some(token);
        self
    }

    /// Requests the lock, and expects a grant.
    #[track_caller]
    pub(crate) fn acquires(&mut self) -> impl Future<Output = Grant> {
        let at = Location::caller();
        async move {
            match self.request_acquire(at).await.response {
                Attempt::Granted(grant) => grant,
                refusal @ Attempt::Contended(_) => self.fail(at, "to be granted the lock", &refusal),
            }
        }
    }

    /// Requests the lock, and expects a refusal.
    #[track_caller]
    pub(crate) fn is_refused(&mut self) -> impl Future<Output = Contention> {
        let at = Location::caller();
        async move {
            let latest_deadline = self.trial.latest_deadline(self.name());
            let timed = self.request_acquire(at).await;
            match timed.response {
                Attempt::Contended(contention) => contention,
                Attempt::Granted(_) if latest_deadline.is_some_and(|end| end < timed.received) => {
                    too_slow("the acquire attempt completed after the holder's grant expired")
                }
                grant @ Attempt::Granted(_) => self.fail(at, "to be refused", &grant),
            }
        }
    }

    /// Requests the lock, and accepts a grant or a refusal.
    #[track_caller]
    pub(crate) fn tries_to_acquire(&mut self) -> impl Future<Output = Timed<Attempt>> {
        self.request_acquire(Location::caller())
    }

    /// Requests the lock. If the request fails, returns the error instead of failing the case.
    #[track_caller]
    pub(crate) fn tries_allowing_errors(&mut self) -> impl Future<Output = Result<Attempt>> {
        let at = Location::caller();
        async move { self.send_acquire(at).await.response }
    }

    pub(crate) async fn request_acquire(&mut self, at: CallSite) -> Timed<Attempt> {
        let timed = self.send_acquire(at).await;
        self.expect_success(at, "try_acquire", timed)
    }

    async fn send_acquire(&mut self, at: CallSite) -> Timed<Result<Attempt>> {
        let call = |backend: Instance, claim: Claim| async move { claim.try_acquire_on(&backend).await };
        let timed = self.send(at, "try_acquire", call).await;
        match &timed.response {
            Ok(Attempt::Granted(grant)) => {
                self.record_grant(GrantTiming { sent: timed.sent, received: timed.received, ttl: grant.ttl });
                self.claim.token = Some(grant.token);
                self.claim.place.clone_from(&grant.place);
            }
            Ok(Attempt::Contended(contention)) => self.claim.place.clone_from(&contention.place),
            Err(_) => self.claim.unsure = true,
        }
        timed
    }

    /// Requests the lock and discards the response, as if it had been lost in transit.
    pub(crate) async fn loses_acquire_response(&mut self) {
        self.cancels_acquire_after(usize::MAX).await;
    }

    /// Requests the lock and cancels the call after `polls` polls. Returns true if the call had completed by then, so
    /// that only its response was lost.
    pub(crate) async fn cancels_acquire_after(&mut self, polls: usize) -> bool {
        self.mark_in_doubt();
        let sent = self.trial.clock().now();
        let completed = cancel_after_polls(polls, self.claim.try_acquire_on(&self.backend)).await.is_some();
        let elapsed = self.trial.clock().now().since(sent);
        if !completed {
            self.backend.record_cancellation();
        }
        let result = if completed { "(response lost)".to_owned() } else { format!("(cancelled after {polls} polls)") };
        self.log_call(sent, "try_acquire", &format_args!("{result}"), elapsed);
        completed
    }

    /// Extends the grant, expects success, and returns the granted TTL.
    #[track_caller]
    pub(crate) fn extends(&mut self) -> impl Future<Output = Duration> {
        let at = Location::caller();
        async move {
            let timed = self.send_extend(at).await;
            // If the grant has expired, the response is not always `Lost`. While some servers are down, a quorum
            // backend cannot confirm the expiry, and returns `Unavailable` instead.
            let is_unconfirmed = timed.response.as_ref().is_err_and(|error| error.kind() == ErrorKind::Unavailable);
            let is_lost = matches!(timed.response, Ok(Extension::Lost));
            if (is_unconfirmed || is_lost) && self.may_have_expired_by(timed.received) {
                too_slow("an extension completed after the grant expired");
            }
            match self.expect_success(at, "extend", timed).response {
                Extension::Extended { ttl, .. } => ttl,
                Extension::Lost => self.fail(at, "to extend its grant", &Extension::Lost),
            }
        }
    }

    /// Extends the grant, and expects `Lost`.
    #[track_caller]
    pub(crate) fn extend_reports_lost(&mut self) -> impl Future<Output = ()> {
        let at = Location::caller();
        async move {
            let timed = self.request_extend(at).await;
            if timed.response != Extension::Lost {
                self.fail(at, "extend to report the grant as lost", &timed.response);
            }
        }
    }

    pub(crate) async fn request_extend(&mut self, at: CallSite) -> Timed<Extension> {
        let timed = self.send_extend(at).await;
        self.expect_success(at, "extend", timed)
    }

    async fn send_extend(&mut self, at: CallSite) -> Timed<Result<Extension>> {
        let call = |backend: Instance, claim| async move { backend.extend(&claim).await };
        let timed = self.send(at, "extend", call).await;
        if let Ok(Extension::Extended { ttl, place, .. }) = &timed.response {
            self.record_grant(GrantTiming { sent: timed.sent, received: timed.received, ttl: *ttl });
            self.claim.place.clone_from(place);
        }
        timed
    }

    /// Releases the lock, and expects `Released`.
    #[track_caller]
    pub(crate) fn releases(&self) -> impl Future<Output = ()> {
        self.expect_release(Location::caller(), Release::Released, "to release its grant")
    }

    /// Releases the lock, and expects `NotHeld`.
    #[track_caller]
    pub(crate) fn release_reports_not_held(&self) -> impl Future<Output = ()> {
        self.expect_release(Location::caller(), Release::NotHeld, "release to return NotHeld")
    }

    /// Releases the lock and accepts either result, since a claim that is in doubt may or may not hold it.
    #[track_caller]
    pub(crate) fn releases_if_held(&self) -> impl Future<Output = ()> {
        let at = Location::caller();
        async move {
            self.request_release(at).await;
        }
    }

    async fn expect_release(&self, at: CallSite, expected: Release, description: &str) {
        let is_first_release = self.is_unreleased.load(Ordering::Relaxed);
        let timed = self.request_release(at).await;
        if timed.response == expected {
            return;
        }
        if timed.response == Release::NotHeld && self.may_have_expired_by(timed.received) {
            too_slow("a release completed after the grant expired");
        }
        let may_have_resent = timed.received.since(timed.sent) >= MAY_BE_RESENT;
        if is_first_release && timed.response == Release::Released && may_have_resent {
            too_slow("the first release of a lost grant returned Released, and was slow enough to be resent");
        }
        self.fail(at, description, &timed.response);
    }

    fn request_release(&self, at: CallSite) -> impl Future<Output = Timed<Release>> {
        self.is_unreleased.store(false, Ordering::Relaxed);
        self.call(at, "release", |backend: Instance, claim| async move { backend.release(&claim).await })
    }

    /// Waits, without renewing the claim, until the contender's last grant must have expired. If the contender has
    /// never had a grant, waits until a queue position that was renewed just now must have expired.
    pub(crate) async fn waits_for_expiry(&self) {
        let now = self.trial.clock().now();
        let grant = self.last_grant.unwrap_or(GrantTiming { sent: now, received: now, ttl: self.claim.ttl });
        self.trial.clock().sleep_until(self.trial.expired_by(grant.received, grant.ttl)).await;
        // If the backend resent a request, one copy may have reached the service after the other copy's response, and
        // renewed the claim.
        if self.may_have_resent.load(Ordering::Relaxed) && self.trial.stores(&self.claim).await {
            too_slow("a claim outlived its TTL after a call that was slow enough to be resent");
        }
    }

    /// Returns the time until which the contender's last grant is guaranteed to be valid.
    ///
    /// # Panics
    ///
    /// Panics if the contender was never granted the lock.
    pub(crate) fn valid_until(&self) -> BootTime {
        let grant = self.last_grant.expect("the contender was never granted the lock");
        valid_until(grant.sent, grant.ttl)
    }

    fn record_grant(&mut self, grant: GrantTiming) {
        self.last_grant = Some(grant);
        *self.is_unreleased.get_mut() = true;
        self.trial.record_deadline(&self.claim.name, grant.sent, grant.ttl);
    }

    fn may_have_expired_by(&self, time: BootTime) -> bool {
        self.last_grant.is_some_and(|grant| valid_until(grant.sent, grant.ttl) < time)
    }

    /// Marks the claim as in doubt, because a call got no response or is about to be made and might get none.
    pub(crate) fn mark_in_doubt(&mut self) {
        self.claim.unsure = true;
    }

    pub(crate) fn name(&self) -> &LockName {
        &self.claim.name
    }

    pub(crate) fn trial(&self) -> &Trial {
        &self.trial
    }

    pub(crate) fn backend(&self) -> Instance {
        self.backend.clone()
    }

    pub(crate) fn claim(&self) -> Claim {
        self.claim.clone()
    }

    fn fail(&self, at: CallSite, expected: &str, actual: &dyn fmt::Debug) -> ! {
        fail(at, Evidence::Answer, format!("{self} expected {expected}, got {actual:?}"))
    }
}

impl fmt::Display for Contender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (owner {} of {:?})", self.label, self.claim.owner, self.claim.name)
    }
}
