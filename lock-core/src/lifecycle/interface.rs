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
    /// Whether a failed acquire request may hold the lock on one of two services, where it blocks other clients.
    pub(crate) has_partial_grants: bool,
    pub(crate) op_timeout: Duration,
    /// How long a response may take before the service counts as unresponsive.
    pub(crate) overdue: Duration,
    /// Whether holders stop their work a [`stop_margin`](super::outage::stop_margin) before their leases expire.
    pub(crate) has_stop_margin: bool,
    /// Returns a number in `0.0..1.0`, for jitter.
    pub(crate) random: fn() -> f32,
}

/// What other tasks and threads can change at any time. It is read for each event, so no change can be missed.
pub(crate) struct Conditions<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) now: BootTime,
    pub(crate) is_closing: bool,
    pub(crate) is_caller_gone: bool,
    /// Whether the claim is at the front of the client's queue. This and the next two are set only between attempts.
    pub(crate) is_at_front: bool,
    /// The outage that the queue's front has reported.
    pub(crate) queue_outage: Option<Error>,
    /// The highest token that the client has seen for the name.
    pub(crate) highest_token: Option<FencingToken>,
    pub(crate) lease: LeaseStatus,
    /// The oldest command for the lease.
    pub(crate) command: Option<CommandKind>,
    /// Builds the error for a response that is overdue, or for a request that is delayed.
    pub(crate) no_response: &'a dyn Fn() -> Error,
    /// Requests admission for a call, given its deadline and the current time. A delayed call keeps its place only if
    /// this is repeated for each event. An admitted one has to be sent.
    pub(crate) admit: &'a dyn Fn(Class, BootTime, BootTime) -> Admission,
}

/// The kinds of calls that need admission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// An acquire that is not retried.
    Single,
    /// An acquire whose caller can wait.
    Waiting,
    /// A call for which others may be waiting: its claim is stored at the service, has waited in the client's queue,
    /// or continues a set of locks.
    Blocking,
    /// Any other acquire or release after an error.
    Retry,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Admission {
    Granted,
    Delayed,
    /// It will not be granted.
    Shed,
}

pub(super) type Perform<'a> = &'a mut dyn FnMut(Action, &mut Claim);

/// What a phase can read and change while it handles one event.
pub(super) struct Step<'a> {
    pub(super) at: &'a Conditions<'a>,
    pub(super) remote: &'a mut RemoteState,
    pub(super) perform: Perform<'a>,
}

impl Step<'_> {
    pub(super) fn admit(&self, class: Class, deadline: BootTime) -> Admission {
        (self.at.admit)(class, deadline, self.at.now)
    }

    pub(super) fn act(&mut self, action: Action) {
        (self.perform)(action, &mut self.remote.claim);
    }
}

pub(crate) enum Event {
    /// The deadline may have passed, or the conditions may have changed.
    Wakeup,
    /// The watch has returned.
    Hint,
    /// The pending acquire or release request is overdue. If it times out, the error is its response.
    Overdue,
    AcquireResponse(Result<Attempt>),
    ExtendResponse(ExtendRequest, Result<Extension>),
    ReleaseResponse(Result<Release>),
    /// The claim that was replaced last is done.
    OldClaimDone,
    /// The keeper has ended the lease, and dropped the caller and all requests. The value is the lease's deadline,
    /// unless the claim had left the queue.
    Panicked(Option<BootTime>),
}

/// Identifies an extension. Several can be pending, but no two of those were sent at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ExtendRequest {
    pub(crate) sent_at: BootTime,
    pub(crate) ttl: Duration,
    /// When the call is cancelled. One that hangs may hold what the next one needs, such as a connection or a mutex.
    pub(crate) timeout: Duration,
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
    /// Replace the watch, or stop it.
    Watch(Option<Watching>),
    /// Give the claim a new owner ID. If the old one needs a release, start a keeper for that.
    ReplaceClaim(Option<Box<RemoteState>>),
    /// Record for the client's other waiters whether the service is unavailable.
    ReportOutage(Option<Error>),
    /// Let the client's next waiter send requests. A holder passes on the outage, if there is one.
    LeaveQueue(Option<Error>),
    /// Record that the application no longer needs the claim. `SendRelease` implies it.
    BeginCleanup,
    /// Create the lease and pass it to the caller. If there is no caller, drop it.
    Grant(Validity),
    Reply(Reply),
    /// Move the lease's deadline. If the lease has expired meanwhile, it stays lost.
    ExtendLease(Validity),
    /// End the lease unless it has ended. If it is lost, also leave the queue.
    EndLease(LossReason, Option<Error>),
    /// Remove the oldest command. The next `ReportExtension` is its result.
    TakeCommand,
    /// The result is `None` if the lease has ended first.
    ReportExtension(Option<Result<()>>),
    ReportRelease {
        response: Result<Release>,
        will_retry: bool,
    },
    /// Report that a delayed request will not be sent, for this reason.
    ShedAcquire(Error),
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
    /// The wait has ended: during this outage, or else while the lock was held.
    TimedOut(Option<Error>),
    Closed,
}
