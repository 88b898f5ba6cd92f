//! The input and the output of a lifecycle.
use std::time::Duration;

use super::remote_state::RemoteState;
use crate::lease::{CommandKind, LeaseStatus, Validity};
use crate::{
    Attempt, BootTime, Capabilities, Claim, Error, Extension, FencingToken, LossReason, Release, Result, Watching,
};

/// The settings that all claims of a client share.
pub(crate) struct Settings {
    pub(crate) capabilities: Capabilities,
    /// Whether an acquire request that has failed may still hold the lock on one of two services, as in a migration.
    /// Such a partial grant blocks other clients.
    pub(crate) has_partial_grants: bool,
    pub(crate) op_timeout: Duration,
    /// How long a response may take before the service counts as unresponsive.
    pub(crate) overdue: Duration,
    /// Whether holders stop their work a [`stop_margin`](super::schedule::stop_margin) before their leases expire.
    pub(crate) has_stop_margin: bool,
    /// Returns a number in `0.0..1.0`, for jitter.
    pub(crate) random: fn() -> f32,
}

/// The state that other tasks and threads can change at any time. The keeper reads it again for each event, so no
/// change can be missed.
pub(crate) struct Conditions<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) now: BootTime,
    pub(crate) is_closing: bool,
    pub(crate) is_caller_gone: bool,
    /// Whether the claim is at the front of the client's queue.
    ///
    /// The keeper sets `is_at_front`, `queue_outage` and `highest_token` only between acquire attempts.
    pub(crate) is_at_front: bool,
    /// The outage that the waiter at the front of the client's queue has reported, if any.
    pub(crate) queue_outage: Option<Error>,
    /// The highest token that the client has seen for the name.
    pub(crate) highest_token: Option<FencingToken>,
    pub(crate) lease: LeaseStatus,
    /// The oldest pending command that the holder or the client has sent to the keeper.
    pub(crate) command: Option<CommandKind>,
    /// Builds the error that is reported when a response is overdue, or when a request is still waiting for admission.
    pub(crate) no_response: &'a dyn Fn() -> Error,
    /// Returns the timeout of a call that starts now, which includes the time to connect if there is no connection.
    pub(crate) call_timeout: &'a dyn Fn() -> Duration,
    /// Requests admission for a call. The arguments are the call's class, its deadline and the current time.
    ///
    /// A delayed call keeps its place in the admission queue only if the lifecycle calls `admit` again on each event.
    /// Once a call is admitted, the lifecycle must send it.
    pub(crate) admit: &'a dyn Fn(Class, BootTime, BootTime) -> Admission,
}

/// The kinds of calls that need admission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// An acquire that is not retried.
    Single,
    /// An acquire whose caller can wait.
    Waiting,
    /// A call that may be blocking other callers. That is the case if the service stores its claim, if it has waited in
    /// the client's queue, or if it acquires a further lock of a set.
    Blocking,
    /// An acquire or release that is retried after an error, unless it is `Blocking`.
    Retry,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Admission {
    Granted,
    Delayed,
    /// The call was removed from the admission queue, and will never be admitted.
    Shed,
}

/// The callback through which the keeper performs an action for a claim.
pub(super) type Perform<'a> = &'a mut dyn FnMut(Action, &mut Claim);

/// What a phase can read and change while it handles one event.
pub(super) struct Step<'a> {
    pub(super) conditions: &'a Conditions<'a>,
    /// Short for `conditions.now`.
    pub(super) now: BootTime,
    /// Short for `conditions.settings`.
    pub(super) settings: &'a Settings,
    pub(super) remote: &'a mut RemoteState,
    pub(super) perform: Perform<'a>,
}

impl Step<'_> {
    pub(super) fn admit(&self, class: Class, deadline: BootTime) -> Admission {
        (self.conditions.admit)(class, deadline, self.now)
    }

    pub(super) fn act(&mut self, action: Action) {
        (self.perform)(action, &mut self.remote.claim);
    }
}

pub(crate) enum Event {
    /// The deadline may have passed, or the conditions may have changed.
    Wakeup,
    /// The backend's watch has returned, so the lock may have changed.
    Hint,
    /// The response to the pending acquire or release request is overdue. If the request later times out, the timeout
    /// error arrives as an `AcquireResponse` or a `ReleaseResponse`.
    Overdue,
    AcquireResponse(Result<Attempt>),
    ExtendResponse(ExtendRequest, Result<Extension>),
    ReleaseResponse(Result<Release>),
    /// The keeper that was releasing the claim's previous owner ID has finished.
    OldClaimDone,
    /// The backend has panicked. The keeper has already ended the lease, and dropped the caller and all requests.
    ///
    /// The value is the lease's deadline. It is `None` if the claim is not a holder in the client's queue.
    Panicked(Option<BootTime>),
}

/// Identifies an extension. Several extensions can be pending concurrently, but each has a different `sent_at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ExtendRequest {
    pub(crate) sent_at: BootTime,
    pub(crate) ttl: Duration,
    /// How long the call may take before it is cancelled. A hung call may hold a connection or mutex that the next call
    /// needs.
    pub(crate) timeout: Duration,
    /// The TTL that the service granted last, from which the times of the retries follow.
    pub(crate) lease_ttl: Duration,
    /// See [`Claim::is_last_retry`].
    pub(crate) is_last_retry: bool,
    /// If false, the request only checks that the grant exists.
    pub(super) moves_deadline: bool,
}

#[derive(Debug)]
pub(crate) enum Action {
    SendAcquire,
    SendExtend(ExtendRequest),
    SendRelease,
    /// Make the overdue acquire request time out now.
    TimeOutAcquire,
    CancelExtensions,
    /// Replace the current watch with a new one. `None` only stops the current watch.
    Watch(Option<Watching>),
    /// Give the claim a new owner ID. The value is the state of the old owner ID if that ID needs a release. In that
    /// case, start another keeper to release it.
    ReplaceClaim(Option<Box<RemoteState>>),
    /// Record for the client's other waiters that the service is unavailable (`Some`) or is responding (`None`).
    ReportOutage(Option<Error>),
    /// Leave the client's queue, so that its next waiter can send requests. If a holder's release has failed in an
    /// outage, the value is that error, which is passed on to the waiters.
    LeaveQueue(Option<Error>),
    /// Record that the application no longer needs the claim. `SendRelease` records that too.
    BeginCleanup,
    /// Create the lease and pass it to the caller. If there is no caller, drop the lease.
    Grant(Validity),
    Reply(Reply),
    /// Move the lease's deadline. If the lease has already expired, it stays lost.
    ExtendLease(Validity),
    /// End the lease for this reason, unless it has already ended. If the lease is then lost, also leave the client's
    /// queue, and pass the error on to the waiters as an outage.
    EndLease(LossReason, Option<Error>),
    /// Remove the oldest command. If it requests an extension, the next `ReportExtension` carries its result.
    TakeCommand,
    /// Report the result of an extension, or `None` if the lease has ended before there was a result.
    ReportExtension(Option<Result<()>>),
    ReportRelease {
        response: Result<Release>,
        will_retry: bool,
    },
    /// Report that an acquire request that was waiting for admission will not be sent. The error is the reason.
    ShedAcquire(Error),
    /// Like `ShedAcquire`, for a release request.
    ShedRelease(Error),
    LogWaiting,
    LogRetry(Error),
}

/// How an acquisition ends without a lease.
#[derive(Debug)]
pub(crate) enum Reply {
    /// The single attempt found the lock held.
    Contended,
    Failed(Error),
    /// The deadline has passed. The value is the error if the service was unavailable at that time, and `None` if the
    /// lock was held.
    TimedOut(Option<Error>),
    Closed,
}
