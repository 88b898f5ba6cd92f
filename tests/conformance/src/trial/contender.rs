use std::fmt;
use std::panic::Location;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use lock_core::{
    Attempt, Backend, BootTime, Claim, Contention, ErrorKind, Extension, FencingToken, Grant, LockName, Mode, Release,
    Result,
};
use tokio::time::timeout;

use crate::Trial;
use crate::suite::failure::{CallSite, Evidence, fail, fail_with_error, too_slow};
use crate::trial::cancellation::cancel_after_polls;
use crate::trial::client_checks::OVERDUE;
use crate::trial::instance::Instance;
use crate::trial::timing::EARLIEST_RETRY;

/// A backend may resend a request that is this slow. If the second copy of a release finds no grant, the backend cannot
/// always tell whether the first copy or a force-release removed it.
const MAY_BE_RESENT: Duration = Duration::from_millis(400);

/// One claim and its backend: a client of one lock, without the core's policy.
///
/// Cases are written with its verbs. Each one makes a call, fails the case unless the answer is what the verb says, and
/// updates the claim as the core would.
#[derive(Debug)]
pub(crate) struct Contender {
    trial: Trial,
    who: String,
    backend: Instance,
    claim: Claim,
    yes: Option<Yes>,
    /// Whether it was granted the lock, and has not sent a release since.
    is_unreleased: AtomicBool,
    /// Whether one of its calls was slow enough for the backend to resend a request.
    may_have_resent: AtomicBool,
}

/// When the service last said yes, and to what.
#[derive(Clone, Copy, Debug)]
struct Yes {
    sent: BootTime,
    answered: BootTime,
    ttl: Duration,
}

/// An answer, and when it was given.
#[derive(Debug)]
pub(crate) struct Timed<T> {
    pub(crate) response: T,
    pub(crate) sent: BootTime,
    pub(crate) received: BootTime,
}

impl Contender {
    pub(crate) fn new(trial: &Trial, who: String, backend: Instance, name: LockName) -> Self {
        let claim = Claim::new(name, trial.long_ttl());
        let (is_unreleased, may_have_resent) = Default::default();
        Self { trial: trial.clone(), who, backend, claim, yes: None, is_unreleased, may_have_resent }
    }

    /// Another claim to the same lock, from the same client.
    pub(crate) fn sibling(&self) -> Self {
        self.sibling_for(&self.claim.name)
    }

    /// A claim to another lock, from the same client.
    pub(crate) fn sibling_for(&self, name: &LockName) -> Self {
        Self::new(&self.trial, self.trial.next_contender(), self.backend.clone(), name.clone())
    }

    /// Asks for this ttl from now on.
    pub(crate) fn with_ttl(mut self, ttl: Duration) -> Self {
        self.claim.ttl = ttl;
        self
    }

    /// Queues at the service, where it has a queue.
    pub(crate) fn queueing(mut self) -> Self {
        self.claim.may_queue = true;
        self
    }

    /// Requests the lock as a reader.
    pub(crate) fn shared(mut self) -> Self {
        self.claim.mode = Mode::Shared;
        self.who += " (reader)";
        self
    }

    /// Has seen this token, and must not be granted one that is not above it.
    pub(crate) fn with_token_above(mut self, token: FencingToken) -> Self {
        self.claim.above = Some(token);
        self
    }

    /// Asks, and is granted the lock.
    #[track_caller]
    pub(crate) fn acquires(&mut self) -> impl Future<Output = Grant> {
        let at = Location::caller();
        async move {
            match self.ask(at).await.response {
                Attempt::Granted(grant) => grant,
                refusal @ Attempt::Contended(_) => self.fail(at, "to be granted the lock", &refusal),
            }
        }
    }

    /// Asks, and is told that somebody else has the lock.
    #[track_caller]
    pub(crate) fn is_refused(&mut self) -> impl Future<Output = Contention> {
        let at = Location::caller();
        async move {
            let last_promise = self.trial.last_promise(self.name());
            let told = self.ask(at).await;
            match told.response {
                Attempt::Contended(contention) => contention,
                Attempt::Granted(_) if last_promise.is_some_and(|end| end < told.received) => {
                    too_slow("the acquire attempt completed after the holder's grant expired")
                }
                grant @ Attempt::Granted(_) => self.fail(at, "to be refused", &grant),
            }
        }
    }

    /// Asks, and takes either answer.
    #[track_caller]
    pub(crate) fn tries_to_acquire(&mut self) -> impl Future<Output = Timed<Attempt>> {
        self.ask(Location::caller())
    }

    /// Asks, and takes an error as an answer too.
    #[track_caller]
    pub(crate) fn tries_allowing_errors(&mut self) -> impl Future<Output = Result<Attempt>> {
        let at = Location::caller();
        async move { self.ask_once(at).await.response }
    }

    pub(crate) async fn ask(&mut self, at: CallSite) -> Timed<Attempt> {
        let told = self.ask_once(at).await;
        self.answered(at, "try_acquire", told)
    }

    async fn ask_once(&mut self, at: CallSite) -> Timed<Result<Attempt>> {
        let call = |backend: Instance, claim: Claim| async move { claim.try_acquire_on(&backend).await };
        let told = self.send(at, "try_acquire", call).await;
        match &told.response {
            Ok(Attempt::Granted(grant)) => {
                self.keeps_yes(Yes { sent: told.sent, answered: told.received, ttl: grant.ttl });
                self.claim.token = Some(grant.token);
                self.claim.place.clone_from(&grant.place);
            }
            Ok(Attempt::Contended(contention)) => self.claim.place.clone_from(&contention.place),
            Err(_) => self.claim.unsure = true,
        }
        told
    }

    /// Asks, is answered, and the answer is lost on its way.
    pub(crate) async fn loses_acquire_response(&mut self) {
        self.cancels_acquire_after(usize::MAX).await;
    }

    /// Asks, and gives up after this many polls. True if the call had finished by then, and only its answer was lost.
    pub(crate) async fn cancels_acquire_after(&mut self, polls: usize) -> bool {
        self.mark_in_doubt();
        let sent = self.trial.clock().now();
        let through = cancel_after_polls(polls, self.claim.try_acquire_on(&self.backend)).await.is_some();
        let took = self.trial.clock().now().since(sent);
        if !through {
            self.backend.note_given_up();
        }
        let answer = if through { "(response lost)".to_owned() } else { format!("(cancelled after {polls} polls)") };
        self.tells(sent, "try_acquire", &format_args!("{answer}"), took);
        through
    }

    /// Extends, and is told for how long the grant now lives.
    #[track_caller]
    pub(crate) fn extends(&mut self) -> impl Future<Output = Duration> {
        let at = Location::caller();
        async move {
            let told = self.send_extension(at).await;
            // While some of its servers are down, a quorum cannot confirm that a grant has expired.
            let is_unconfirmed = told.response.as_ref().is_err_and(|error| error.kind() == ErrorKind::Unavailable);
            if (is_unconfirmed || matches!(told.response, Ok(Extension::Lost))) && self.was_over_by(told.received) {
                too_slow("an extension completed after the grant expired");
            }
            match self.answered(at, "extend", told).response {
                Extension::Extended { ttl, .. } => ttl,
                Extension::Lost => self.fail(at, "to extend its grant", &Extension::Lost),
            }
        }
    }

    /// Extends, and is told that the grant is gone.
    #[track_caller]
    pub(crate) fn extend_reports_lost(&mut self) -> impl Future<Output = ()> {
        let at = Location::caller();
        async move {
            let told = self.ask_to_extend(at).await;
            if told.response != Extension::Lost {
                self.fail(at, "extend to report the grant as lost", &told.response);
            }
        }
    }

    pub(crate) async fn ask_to_extend(&mut self, at: CallSite) -> Timed<Extension> {
        let told = self.send_extension(at).await;
        self.answered(at, "extend", told)
    }

    async fn send_extension(&mut self, at: CallSite) -> Timed<Result<Extension>> {
        let call = |backend: Instance, claim| async move { backend.extend(&claim).await };
        let told = self.send(at, "extend", call).await;
        if let Ok(Extension::Extended { ttl, place, .. }) = &told.response {
            self.keeps_yes(Yes { sent: told.sent, answered: told.received, ttl: *ttl });
            self.claim.place.clone_from(place);
        }
        told
    }

    /// Releases, and is told that this ended its grant.
    #[track_caller]
    pub(crate) fn releases(&self) -> impl Future<Output = ()> {
        self.gives_back(Location::caller(), Release::Released, "to release its grant")
    }

    /// Releases, and is told that it held nothing.
    #[track_caller]
    pub(crate) fn release_reports_not_held(&self) -> impl Future<Output = ()> {
        self.gives_back(Location::caller(), Release::NotHeld, "release to return NotHeld")
    }

    /// Releases, and takes either answer: after a call without an answer nobody knows what it held.
    #[track_caller]
    pub(crate) fn releases_if_held(&self) -> impl Future<Output = ()> {
        let at = Location::caller();
        async move {
            self.ask_to_release(at).await;
        }
    }

    async fn gives_back(&self, at: CallSite, expected: Release, wish: &str) {
        let is_first = self.is_unreleased.load(Ordering::Relaxed);
        let told = self.ask_to_release(at).await;
        if told.response == expected {
            return;
        }
        if told.response == Release::NotHeld && self.was_over_by(told.received) {
            too_slow("a release completed after the grant expired");
        }
        if is_first && told.response == Release::Released && told.received.since(told.sent) >= MAY_BE_RESENT {
            too_slow("the first release of a lost grant returned Released, and was slow enough to be resent");
        }
        self.fail(at, wish, &told.response);
    }

    fn ask_to_release(&self, at: CallSite) -> impl Future<Output = Timed<Release>> {
        self.is_unreleased.store(false, Ordering::Relaxed);
        self.call(at, "release", |backend: Instance, claim| async move { backend.release(&claim).await })
    }

    /// Makes no call until its last yes, or its place from an ask that was answered now, must have ended.
    pub(crate) async fn waits_for_expiry(&self) {
        let now = self.trial.clock().now();
        let yes = self.yes.unwrap_or(Yes { sent: now, answered: now, ttl: self.claim.ttl });
        self.trial.clock().sleep_until(self.trial.expired_by(yes.answered, yes.ttl)).await;
        // The other copy of a resent request may have arrived after the response, and renewed the claim.
        if self.may_have_resent.load(Ordering::Relaxed) && self.trial.stores(&self.claim).await {
            too_slow("a claim outlived its TTL after a call that was slow enough to be resent");
        }
    }

    /// The moment until which its last yes holds for certain.
    ///
    /// # Panics
    ///
    /// When it never had a yes.
    pub(crate) fn valid_until(&self) -> BootTime {
        let yes = self.yes.expect("the contender was never granted the lock");
        self.trial.valid_until(yes.sent, yes.ttl)
    }

    fn keeps_yes(&mut self, yes: Yes) {
        self.yes = Some(yes);
        *self.is_unreleased.get_mut() = true;
        self.trial.note_promise(&self.claim.name, yes.sent, yes.ttl);
    }

    /// Whether its grant may have ended of itself before `moment`.
    fn was_over_by(&self, moment: BootTime) -> bool {
        self.yes.is_some_and(|yes| self.trial.valid_until(yes.sent, yes.ttl) < moment)
    }

    /// Makes one call, and fails the case when the answer is an error.
    pub(crate) async fn call<T, F>(&self, at: CallSite, what: &str, call: impl Fn(Instance, Claim) -> F) -> Timed<T>
    where
        T: fmt::Debug,
        F: Future<Output = Result<T>>,
    {
        let told = self.send(at, what, call).await;
        self.answered(at, what, told)
    }

    fn answered<T>(&self, at: CallSite, what: &str, told: Timed<Result<T>>) -> Timed<T> {
        match told.response {
            Ok(answer) => Timed { response: answer, sent: told.sent, received: told.received },
            Err(error) => {
                let message = format!("{self} expected {what} to succeed, got error {:?}: {error}", error.kind());
                // An error that comes at once is not due to a slow machine. After the TTL, a grant may have expired.
                if told.received.since(told.sent) < OVERDUE.min(self.claim.ttl) {
                    fail(at, Evidence::Answer, message);
                }
                fail_with_error(error.kind(), at, message)
            }
        }
    }

    /// Makes one call and writes it into the story. Silence ends the case.
    async fn send<T, F>(&self, at: CallSite, what: &str, call: impl Fn(Instance, Claim) -> F) -> Timed<Result<T>>
    where
        T: fmt::Debug,
        F: Future<Output = Result<T>>,
    {
        let mut claim = self.claim.clone();
        loop {
            let sent = self.trial.clock().now();
            let answer = timeout(self.trial.wait_limit(), call(self.backend.clone(), claim.clone())).await;
            let answered = self.trial.clock().now();
            let took = answered.since(sent);
            let Ok(answer) = answer else {
                self.tells(sent, what, &format_args!("(no response)"), took);
                let message = format!("{self} got no response to {what} within {took:.1?}");
                fail(at, Evidence::Silence, message);
            };
            match &answer {
                Ok(answer) => self.tells(sent, what, answer, took),
                Err(error) => {
                    self.tells(sent, what, &format_args!("{:?}: {error}", error.kind()), took);
                    if error.kind() == ErrorKind::Unavailable && self.backend.has_an_excuse() {
                        claim.unsure = true;
                        continue;
                    }
                }
            }
            return Timed { response: answer, sent, received: answered };
        }
    }

    /// Records a call that was made in another way.
    pub(crate) fn tells(&self, sent: BootTime, what: &str, answer: &dyn fmt::Debug, took: Duration) {
        self.may_have_resent.fetch_or(took >= EARLIEST_RETRY, Ordering::Relaxed);
        self.trial.story().tell(sent, &self.who, what, answer, took);
    }

    /// Notes that one of its calls got no answer, or may get none.
    pub(crate) fn mark_in_doubt(&mut self) {
        self.claim.unsure = true;
    }

    /// The lock that it asks for.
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

    fn fail(&self, at: CallSite, expected: &str, came: &dyn fmt::Debug) -> ! {
        fail(at, Evidence::Answer, format!("{self} expected {expected}, got {came:?}"))
    }
}

impl fmt::Display for Contender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (owner {} of {:?})", self.who, self.claim.owner, self.claim.name)
    }
}
