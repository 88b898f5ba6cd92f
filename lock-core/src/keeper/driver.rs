//! The task of a claim: it passes events to the lifecycle, and performs the resulting actions.
use std::cell::RefCell;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Poll::Ready, ready};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{Fuse, FusedFuture};
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::task::{JoinHandle, JoinSet};

use super::admission::Slot;
use super::calls;
use super::context::{ClientContext, draining};
use super::local_queue::{Position, QueueTicket};
use super::outcome::{HeldLease, Outcome, log_release, log_waiting, outcome_of};
use super::registry::Registration;
use super::service::{CallStatus, CallTimeout};
use super::timer::Timer;
use super::watch::{Target, Watches};
use crate::backend::CallScope;
use crate::base::Task;
use crate::clock::NEVER;
use crate::lease::{End, LeaseStatus, PendingLease, Validity};
use crate::lifecycle::{Action, Conditions, Event, ExtendRequest, Lifecycle};
use crate::takeover::holder;
use crate::telemetry::{Metrics, Operation, log_event};
use crate::ticket::Bearer;
use crate::{BootTime, Claim, Clock, FencingToken, Lease, Watching};

/// How many pending extensions of one claim may wait for longer than `op_timeout`. With the default TTL, a claim never
/// exceeds this number. With a long TTL, the retries during an outage would pile up without this limit.
const MAX_LONG_EXTENSIONS: usize = 3;

/// The task of one claim. It outlives its caller, so a dropped future or guard leaves no lock behind.
pub(crate) struct Keeper {
    lifecycle: Lifecycle,
    driver: Driver,
    /// Whether the keeper counts in the admission backlog, because its task has not run yet.
    is_in_backlog: bool,
}

/// Reports events to a lifecycle, and performs its actions.
struct Driver {
    context: Arc<ClientContext>,
    metrics: Metrics,
    timer: Timer,
    io: Io,
    ticket: QueueTicket,
    registration: Registration,
    /// Set if the claim resumes a detached lock.
    bearer: Option<Arc<Bearer>>,
}

/// The state that is discarded when the backend panics.
#[derive(Default)]
struct Io {
    request: Option<PendingRequest>,
    extensions: Option<JoinSet<Event>>,
    watch: Watches<Option<OwnedSemaphorePermit>>,
    /// The permit to check a holder's grant after a hint. It is held until the next event, which is the response to
    /// that check or a timeout.
    check_permit: Option<OwnedSemaphorePermit>,
    /// The keeper that is releasing the claim's previous owner ID.
    old_claim: Option<JoinHandle<()>>,
    held: Option<HeldLease>,
    /// Whether the takeover mark was closed ahead of the release request.
    has_closed_mark: bool,
    caller: Option<oneshot::Sender<Outcome>>,
}

/// An acquire or release request. [`Keeper::run`] starts the backend call for it, and polls that call.
struct PendingRequest {
    operation: Operation,
    timeout: CallTimeout,
}

enum Start {
    Fresh,
    AfterPanic,
}

impl Keeper {
    pub(crate) fn new(
        context: Arc<ClientContext>,
        lifecycle: Lifecycle,
        ticket: QueueTicket,
        metrics: Metrics,
        bearer: Option<Arc<Bearer>>,
    ) -> Self {
        let registration = context.keepers.register(&lifecycle.remote.claim.name, &ticket);
        let timer = Timer::new(&context.clock);
        let driver = Driver { context, metrics, timer, io: Io::default(), ticket, registration, bearer };
        Self { lifecycle, driver, is_in_backlog: false }
    }

    /// Returns the keeper's task, which sends the outcome of the acquisition to `caller`.
    pub(crate) fn keep(mut self, caller: oneshot::Sender<Outcome>) -> Task {
        self.driver.io.caller = Some(caller);
        self.driver.context.admission.backlog.add();
        self.is_in_backlog = true;
        Box::pin(async move {
            self.leave_backlog();
            let has_panicked = AssertUnwindSafe(self.run(Start::Fresh)).catch_unwind().await.is_err();
            if has_panicked {
                let lease = std::mem::take(&mut self.driver.io).held.map(|held| Arc::clone(&held.lease));
                // The cleanup would release a grant that belongs to a ticket.
                if self.driver.bearer.is_none() && lease.is_some_and(|lease| lease.is_detached()) {
                    return;
                }
                self.run(Start::AfterPanic).await;
            }
        })
    }

    fn leave_backlog(&mut self) {
        if std::mem::take(&mut self.is_in_backlog) {
            self.driver.context.admission.backlog.remove();
        }
    }

    async fn run(&mut self, start: Start) {
        let Self { lifecycle, driver, .. } = self;
        let context = Arc::clone(&driver.context);
        let metrics = driver.metrics.clone();
        let bearer = driver.bearer.clone();
        let mut event = match start {
            Start::Fresh => Event::Wakeup,
            Start::AfterPanic => Event::Panicked(driver.ticket.lease().map(|lease| lease.deadline())),
        };
        let mut call = pin!(Fuse::terminated());
        let admission = context.admission_of(&driver.ticket.name);
        let mut slot = admission.slot(&driver.ticket.signal);
        let mut release_permit = None;
        let mut has_released = false;
        loop {
            let Some(deadline) = driver.deliver(lifecycle, &context, &mut slot, event) else { return };
            slot.withdraw_unless_requested();
            driver.close_mark_during_min_hold();
            if let Some(PendingRequest { operation, timeout }) = &mut driver.io.request
                && call.is_terminated()
            {
                let is_release = matches!(operation, Operation::Release);
                let is_first_release = is_release && !has_released;
                has_released |= is_release;
                // The release limit delays only a first release request that no caller is waiting for. It never delays
                // a retry, since a caller could start to wait for that retry.
                if is_first_release && driver.io.held.as_ref().is_some_and(|held| !held.lease.commands.has_release()) {
                    release_permit = Some(context.release_limit.acquire().await);
                    timeout.restart(context.clock.now());
                }
                let claim = lifecycle.remote.claim.clone();
                let lease = driver.io.held.as_ref().map(|held| Arc::clone(&held.lease));
                if let Some(bearer) = &bearer
                    && is_first_release
                    && bearer.releases_lock(lease.as_deref())
                {
                    // Retry the release for as long as the detached lock can last.
                    let ttl = bearer.detached_ttl(&claim);
                    lifecycle.remote.raise_expiry(context.clock.now(), &context.settings.capabilities, ttl);
                }
                if is_first_release && calls::can_pipeline_hand_off(&context, bearer.as_deref()) {
                    driver.ticket.pipeline_hand_off();
                }
                let request = calls::send(&context, &metrics, *operation, claim, lease, bearer.as_deref());
                call.set(CallScope::of(&timeout.progress).run(request).fuse());
            }
            event = poll_fn(|cx| match call.poll_unpin(cx) {
                Poll::Pending => driver.poll_event(cx, deadline),
                response => response,
            })
            .await;
            if matches!(event, Event::AcquireResponse(_) | Event::ReleaseResponse(_)) {
                call.set(Fuse::terminated());
                driver.io.request = None;
                drop(release_permit.take());
            }
        }
    }
}

/// Records the claim as unreleased if the service may still store it. That happens if the release has failed, or if the
/// runtime shuts down.
impl Drop for Keeper {
    fn drop(&mut self) {
        // The task is dropped before its first poll if the client's thread cannot start, or its runtime is gone.
        self.leave_backlog();
        let (context, remote) = (&self.driver.context, &self.lifecycle.remote);
        if remote.needs_release() {
            let until = remote.expires_by(&context.settings.capabilities);
            context.keepers.record_unreleased(&remote.claim.name, until, context.clock.now());
        }
    }
}

impl Driver {
    /// Passes `event` to the lifecycle. Returns the time of the next wake-up, or `None` if the claim is done.
    fn deliver(
        &mut self,
        lifecycle: &mut Lifecycle,
        context: &ClientContext,
        slot: &mut Slot<'_>,
        event: Event,
    ) -> Option<BootTime> {
        let is_between_attempts = self.io.caller.is_some() && !matches!(event, Event::AcquireResponse(_));
        let position = if is_between_attempts { self.ticket.position() } else { Position::default() };
        // Forget a caller that has stopped waiting.
        self.io.caller.take_if(|caller| caller.is_closed());
        // A drain fails the caller. The lifecycle sees that as a cancellation, and a lease is not affected.
        if let Some(caller) = self.io.caller.take_if(|_| context.keepers.is_draining()) {
            context.reply(caller, Err(draining().in_context(format_args!("lock {:?}", lifecycle.remote.claim.name))));
        }
        if !matches!(event, Event::Hint) {
            self.io.check_permit = None;
        }
        let lease = self.io.held.as_ref().map(|held| &held.lease);
        let slot = RefCell::new(slot);
        let no_response = || slot.borrow().pending_error(|| context.service.no_response());
        let is_in_takeover = || lease.is_some_and(|lease| lease.is_in_takeover.load(Ordering::SeqCst));
        let conditions = Conditions {
            settings: &context.settings,
            is_closing: context.keepers.is_closing() && !is_in_takeover(),
            is_caller_gone: self.io.caller.is_none(),
            is_at_front: position.is_at_front,
            queue_outage: position.outage,
            highest_token: if is_between_attempts { context.highest_tokens.get(&self.ticket.name) } else { None },
            lease: lease.map_or(LeaseStatus::Active, |lease| lease.status()),
            command: lease.and_then(|lease| lease.commands.peek()),
            no_response: &no_response,
            call_timeout: &|| context.service.call_timeout(),
            admit: &|class, deadline, now| slot.borrow_mut().request(class, deadline, now),
            now: context.clock.now(),
        };
        match &event {
            Event::AcquireResponse(response) => {
                slot.borrow_mut().finish(response.as_ref().err(), conditions.is_caller_gone, conditions.now)
            }
            Event::ExtendResponse(request, _) => slot.borrow().on_extension(*request),
            Event::ReleaseResponse(response) => {
                let is_wasted = false;
                slot.borrow_mut().finish(response.as_ref().err(), is_wasted, conditions.now);
            }
            _ => {}
        }
        lifecycle.handle(&conditions, event, &mut |action, claim| self.perform(action, claim, conditions.now))
    }

    /// Polls for every kind of event except the backend's response to the pending acquire or release request.
    fn poll_event(&mut self, cx: &mut Context<'_>, deadline: BootTime) -> Poll<Event> {
        let Io { request, extensions, watch, check_permit, old_claim, caller, .. } = &mut self.io;
        if let Some(extensions) = extensions {
            match extensions.poll_join_next(cx) {
                Ready(Some(Ok(response))) => return Ready(response),
                Ready(Some(Err(error))) if error.is_panic() => resume_unwind(error.into_panic()),
                _ => {}
            }
        }
        if let Some(keeper) = old_claim
            && keeper.poll_unpin(cx).is_ready()
        {
            *old_claim = None;
            return Ready(Event::OldClaimDone);
        }
        let deadline = deadline.min(request.as_ref().map_or(NEVER, |request| request.timeout.next_check()));
        let is_caller_gone = caller.as_mut().is_some_and(|caller| caller.poll_closed(cx).is_ready());
        let is_woken = is_caller_gone || self.timer.poll_with_signal(cx, deadline, &self.ticket.signal).is_ready();
        if !is_woken {
            *check_permit = ready!(watch.poll_hint(cx));
            return Ready(Event::Hint);
        }
        let Some(PendingRequest { operation, timeout }) = request else { return Ready(Event::Wakeup) };
        Ready(match timeout.check(&self.context.service) {
            CallStatus::Unchanged => Event::Wakeup,
            CallStatus::BecameSlow => Event::Overdue,
            CallStatus::TimedOut(error) if matches!(operation, Operation::Release) => {
                Event::ReleaseResponse(Err(error))
            }
            CallStatus::TimedOut(error) => Event::AcquireResponse(Err(error)),
        })
    }

    fn perform(&mut self, action: Action, claim: &mut Claim, now: BootTime) {
        let Self { context, metrics, io, ticket, bearer, .. } = self;
        match (action, &mut io.held) {
            (Action::SendAcquire, _) => {
                // If this request is granted, the lock counts as held from this moment.
                claim.about.since = Clock::wall();
                let timeout = CallTimeout::new(&context.service, now, context.settings.overdue, claim.ttl);
                io.request = Some(PendingRequest { operation: Operation::Acquire, timeout });
            }
            (Action::SendRelease, _) => {
                let slow_after = context.service.call_timeout() / 10;
                let timeout = CallTimeout::new(&context.service, now, slow_after, claim.ttl);
                io.request = Some(PendingRequest { operation: Operation::Release, timeout });
                self.registration.begin_cleanup();
            }
            (Action::SendExtend(request), _) => self.send_extend(request, claim),
            (Action::TimeOutAcquire, _) => {
                if let Some(request) = &mut io.request {
                    request.timeout.time_out_when_slow();
                }
            }
            (Action::CancelExtensions, _) => io.extensions = None,
            (Action::Watch(None), _) => io.watch = Watches::default(),
            (Action::Watch(Some(what)), _) => self.start_watch(what, claim.clone()),
            (Action::ReplaceClaim(unreleased), _) => {
                claim.owner = context.new_owner();
                io.old_claim = unreleased.map(|remote| {
                    let ticket = context.queues.bypass(&ticket.name, claim.mode);
                    let lifecycle = Lifecycle::replaced(*remote, now);
                    let mut keeper = Keeper::new(context.clone(), lifecycle, ticket, metrics.clone(), bearer.clone());
                    tokio::spawn(async move { keeper.run(Start::Fresh).await })
                });
            }
            (Action::ReportOutage(outage), _) => context.queues.report_outage(&ticket.name, outage),
            (Action::LeaveQueue(outage), _) => ticket.leave(outage),
            (Action::BeginCleanup, _) => self.registration.begin_cleanup(),
            (Action::Grant(validity), _) => self.grant(validity, claim),
            (Action::Reply(reply), _) => {
                if let Some(caller) = io.caller.take() {
                    context.reply(caller, outcome_of(reply, context, claim));
                }
            }
            (Action::ExtendLease(validity), Some(held)) => {
                held.lease.extend(validity);
                self.write_mark();
            }
            (Action::EndLease(reason, outage), Some(held)) => {
                let loss = held.lease.end(End::Lost(reason));
                if loss.is_some() {
                    ticket.leave(outage);
                }
            }
            (Action::TakeCommand, Some(held)) => held.extension = held.lease.commands.take_next(),
            (Action::ReportExtension(result), Some(held)) => held.report_extension(context, claim, result),
            (Action::ReportRelease { response, will_retry }, held) => {
                log_release(context, claim, &response, will_retry);
                if let Some(held) = held {
                    held.report_release(context, response.clone());
                }
            }
            (Action::ShedAcquire(error), _) => context.report_shed(metrics, Operation::Acquire, &claim.name, &error),
            (Action::ShedRelease(error), _) => context.report_shed(metrics, Operation::Release, &claim.name, &error),
            (Action::LogWaiting, _) => log_waiting(context, claim),
            (Action::LogRetry(error), _) => context.log.acquire_failed(claim, &error),
            (_, None) => unreachable!("the claim has no lease"),
        }
    }

    /// Sends an extension from a dedicated task, so that its response still counts after the next extension was sent.
    fn send_extend(&mut self, request: ExtendRequest, claim: &Claim) {
        let context = Arc::clone(&self.context);
        let metrics = self.metrics.clone();
        let ExtendRequest { ttl, lease_ttl, is_last_retry, .. } = request;
        let claim = Claim { ttl, lease_ttl, is_last_retry, ..claim.clone() };
        let extensions = self.io.extensions.get_or_insert_default();
        let min_timeout = if extensions.len() < MAX_LONG_EXTENSIONS { request.timeout } else { Duration::ZERO };
        extensions.spawn(calls::extend(context, metrics, request, min_timeout, claim, self.bearer.clone()));
    }

    fn start_watch(&mut self, what: Watching, claim: Claim) {
        let target = match &self.bearer {
            Some(bearer) => Target::Bearer(Arc::clone(bearer), claim, what),
            None => Target::Claim(claim, what),
        };
        self.io.watch = Watches::default();
        match what {
            Watching::Grant => self.io.watch.start_for_grant(&self.context, target),
            Watching::Turn => self.io.watch.start(&self.context, target, Duration::ZERO, None),
        }
    }

    /// Closes the takeover mark if the holder has released its lease, but `min_hold` delays the release request. The
    /// process may exit before that request is due.
    fn close_mark_during_min_hold(&mut self) {
        let Io { request: None, held: Some(held), has_closed_mark: false, .. } = &self.io else { return };
        if holder::current_mark(&held.lease).is_some_and(|mark| !mark.is_open()) {
            self.io.has_closed_mark = true;
            self.write_mark();
        }
    }

    fn write_mark(&mut self) {
        if let Some(write) = self.io.held.as_ref().and_then(|held| held.write_mark(&self.context)) {
            self.io.extensions.get_or_insert_default().spawn(write.map(|()| Event::Wakeup));
        }
    }

    fn grant(&mut self, validity: Validity, claim: &Claim) {
        let Self { context, metrics, io, ticket, bearer, .. } = self;
        // A resumed lease has the owner that the service stores for its lock.
        let resumed = bearer.as_ref().map(|bearer| Claim { owner: bearer.ticket.owner, ..claim.clone() });
        let claim = resumed.as_ref().unwrap_or(claim);
        let lease = Lease::new(claim, validity, &context.clock, &context.process, &ticket.signal, metrics.clone());
        let lease = Arc::new(lease);
        ticket.hold(Arc::clone(&lease));
        io.held = Some(HeldLease { lease: Arc::clone(&lease), extension: None, _count: context.keepers.count_hold() });
        let pending = PendingLease::new(lease);
        // Without a caller, dropping `pending` releases the lock.
        let Some(caller) = io.caller.take() else { return };
        let was_sent = context.reply(caller, Ok(Some(pending)));
        if was_sent {
            let Claim { name, owner, .. } = claim;
            let token = claim.token.map(FencingToken::as_u64);
            log_event!(DEBUG, "lock.acquired", %name, %owner, token, "lock acquired");
        }
    }
}

#[cfg(test)]
mod tests;
