//! Passes the results of a claim to the tasks that wait for them, to the log and to the metrics.
use std::sync::Arc;

use tokio::sync::oneshot;
use tokio::time::timeout;

use super::context::ClientContext;
use super::registry::HoldCount;
use crate::lease::{End, PendingLease};
use crate::lifecycle::Reply;
use crate::takeover::holder;
use crate::telemetry::{Metrics, Operation, log_event};
use crate::{Claim, Error, ErrorKind, FencingToken, Lease, LossReason, Release, Result};

/// How an acquisition ends. `Ok(None)` means that a single attempt has found the lock held.
pub(crate) type Outcome = Result<Option<PendingLease>>;

pub(super) fn outcome_of(reply: Reply, context: &ClientContext, Claim { name, mode, .. }: &Claim) -> Outcome {
    let error = match reply {
        Reply::Contended => return Ok(None),
        Reply::Closed => return Err(Error::new(ErrorKind::Closed, format!("lock {name:?}: the client was closed"))),
        Reply::Failed(error) => error.in_context(format_args!("lock {name:?}")),
        Reply::TimedOut(outage) => {
            let cause = match outage {
                Some(outage) => outage,
                None => Error::new(ErrorKind::Timeout, context.queues.describe_holder(name, *mode)),
            };
            cause.in_context(format_args!("lock {name:?} not granted in time"))
        }
    };
    match error.kind() {
        ErrorKind::Closed => {}
        // A timeout is not a warning, since many programs wait only briefly and then do something else.
        ErrorKind::Timeout => log_event!(INFO, "lock.not_acquired", %name, %error, "lock not acquired"),
        ErrorKind::Unavailable => context.log.not_acquired(name, &error),
        _ => log_event!(WARN, "lock.not_acquired", %name, %error, "lock not acquired"),
    }
    Err(error)
}

/// Awaits a backend call, and records its result in the metrics and the log.
pub(super) async fn record<T>(
    context: &ClientContext,
    metrics: &Metrics,
    operation: Operation,
    call: impl Future<Output = Result<T>>,
) -> Result<T> {
    let request = metrics.begin_request(operation);
    let response = call.await;
    request.finish(&response);
    if response.is_ok() {
        context.log.request_succeeded();
    }
    response
}

pub(super) fn log_waiting(context: &ClientContext, Claim { name, mode, .. }: &Claim) {
    if let Some(error) = context.queues.outage(name) {
        log_event!(INFO, "lock.waiting", %name, %error, "waiting for the lock service");
    } else {
        let reason = context.queues.describe_holder(name, *mode);
        log_event!(INFO, "lock.waiting", %name, reason, "waiting for a lock");
    }
}

pub(super) fn log_release(context: &ClientContext, claim: &Claim, response: &Result<Release>, will_retry: bool) {
    let Claim { name, owner, token, .. } = claim;
    if let Err(error) = response {
        context.log.release_failed(claim, error, will_retry);
    } else if let Ok(Release::Released) = response {
        log_event!(DEBUG, "lock.released", %name, %owner, token = token.map(FencingToken::as_u64), "lock released");
    }
}

/// The keeper's side of a lease. If the keeper panics or its runtime shuts down, this value is dropped, which ends the
/// lease.
pub(super) struct HeldLease {
    pub(super) lease: Arc<Lease>,
    /// The reply channel of the holder that has requested the current extension, if any.
    pub(super) extension: Option<oneshot::Sender<Result<()>>>,
    pub(super) _count: HoldCount,
}

impl HeldLease {
    /// Reports an extension to the metrics, the log and the holder. `result` is `None` if the lease has ended before
    /// there was a result.
    pub(super) fn report_extension(&mut self, context: &ClientContext, claim: &Claim, result: Option<Result<()>>) {
        let Claim { name, owner, .. } = claim;
        let loss = self.lease.loss();
        // If a release, `max_hold` or `close` has ended the lease first, the extension is not counted.
        if result.is_some() || matches!(loss, Some(LossReason::Gone | LossReason::Expired)) {
            let has_succeeded = matches!(result, Some(Ok(()))) && loss.is_none();
            self.lease.metrics.count_extension(has_succeeded, loss);
        }
        let reply = match result {
            Some(Ok(())) if loss.is_none() => Ok(()),
            Some(Err(error)) => {
                let error = context.service.with_server(error);
                context.log.extension_failed(claim, &error);
                let is_newly_at_risk = self.lease.record_failed_extension(error.clone());
                if is_newly_at_risk {
                    log_event!(WARN, "lock.at_risk", %name, %owner, %error, "lock at risk");
                }
                Err(error.in_context(format_args!("extension of lock {name:?}")))
            }
            _ => Err(self.lease.ended_error()),
        };
        if let Some(holder) = self.extension.take() {
            let _ = holder.send(reply);
        }
    }

    /// Returns a task that writes the holder's takeover mark, if it has one. The task ignores an error, because the
    /// lease does not depend on the mark, and the mark is written again after the next extension and with the release.
    pub(super) fn write_mark(&self, context: &Arc<ClientContext>) -> Option<impl Future<Output = ()> + use<>> {
        let mark = holder::current_mark(&self.lease)?;
        let name = self.lease.name().clone();
        let context = Arc::clone(context);
        let cleanup = if mark.is_open() { None } else { Some(context.keepers.count_cleanup()) };
        Some(async move {
            let service = &context.service;
            let _ = timeout(service.timeouts.op_timeout, holder::write_mark(&*service.backend, &name, mark)).await;
            drop(cleanup);
        })
    }

    pub(super) fn report_release(&self, context: &ClientContext, response: Result<Release>) {
        let result =
            response.map_err(|error| error.in_context(format_args!("release of lock {:?}", self.lease.name())));
        self.lease.record_release(&result);
        for holder in self.lease.commands.take_releases() {
            context.reply(holder, result.clone());
        }
    }
}

impl Drop for HeldLease {
    fn drop(&mut self) {
        self.lease.end(End::Lost(LossReason::Abandoned));
        self.lease.commands.close();
    }
}
