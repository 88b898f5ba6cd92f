//! The backend calls of a keeper, with what a takeover delay or a ticket adds to them.
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;

use super::context::ClientContext;
use super::outcome::record;
use crate::backend::CallScope;
use crate::lifecycle::{Event, ExtendRequest};
use crate::takeover::holder;
use crate::telemetry::{Metrics, Operation};
use crate::ticket::Bearer;
use crate::{Claim, Lease, Release};

/// Performs an acquire or release call, and returns its response as an event.
pub(super) async fn send(
    context: &ClientContext,
    metrics: &Metrics,
    operation: Operation,
    claim: Claim,
    lease: Option<Arc<Lease>>,
    bearer: Option<&Bearer>,
) -> Event {
    let backend = &*context.service.backend;
    if let Operation::Release = operation {
        let lease = lease.as_deref();
        let release = if let Some(bearer) = bearer {
            bearer.release(backend, &claim, lease).boxed()
        } else if lease.is_some_and(Lease::is_detached) {
            // The grant belongs to its ticket now.
            return Event::ReleaseResponse(Ok(Release::NotHeld));
        } else if let Some(mark) = lease.and_then(holder::mark_at_release) {
            holder::release(backend, &claim, mark).boxed()
        } else {
            backend.release(&claim)
        };
        return Event::ReleaseResponse(record(context, metrics, operation, release).await);
    }
    let acquire = match bearer {
        Some(bearer) => bearer.try_acquire(backend, &claim).boxed().left_future(),
        None => claim.try_acquire_on(backend).right_future(),
    };
    let response = record(context, metrics, operation, acquire).await;
    let response = response.map(|attempt| holder::limit_grant(attempt, &context.settings.capabilities));
    // The token of a health check protects nothing, and need not come from the service.
    if let Ok(attempt) = &response
        && !claim.is_health_check()
    {
        context.highest_tokens.record_attempt(&claim.name, attempt);
    }
    Event::AcquireResponse(response)
}

/// Returns whether the next waiter's acquire would reach the service behind a release that starts now. With a ticket
/// or a takeover delay, other requests come before that release.
pub(super) fn can_pipeline_hand_off(context: &ClientContext, bearer: Option<&Bearer>) -> bool {
    let is_one_request = bearer.is_none() && context.settings.capabilities.takeover_delay.is_none();
    is_one_request && context.service.backend.can_pipeline_hand_off()
}

/// Performs an extension, and returns its response as an event. Each request of the backend waits for at least
/// `min_timeout`.
pub(super) async fn extend(
    context: Arc<ClientContext>,
    metrics: Metrics,
    request: ExtendRequest,
    min_timeout: Duration,
    claim: Claim,
    bearer: Option<Arc<Bearer>>,
) -> Event {
    let backend = &*context.service.backend;
    let extend = match &bearer {
        Some(bearer) => bearer.extend(backend, &claim).boxed(),
        None => backend.extend(&claim),
    };
    let call = context.service.call(request.timeout, CallScope::with_min_timeout(min_timeout).run(extend));
    let response = record(&context, &metrics, Operation::Extend, call).await;
    let limit_ttl = |extension| holder::limit_extension(extension, &context.settings.capabilities);
    Event::ExtendResponse(request, response.map(limit_ttl))
}
