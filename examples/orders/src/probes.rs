//! The readiness and liveness probes.
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;
use fencelock::LockClient;

pub fn router(locks: LockClient) -> Router {
    // Liveness does not depend on the lock service, since a restart of this process cannot repair that service.
    Router::new().route("/live", get(async || StatusCode::OK)).route("/ready", get(ready)).with_state(locks)
}

async fn ready(State(locks): State<LockClient>) -> StatusCode {
    match locks.check_health(Duration::from_secs(2)).await {
        Ok(()) => StatusCode::OK,
        Err(error) => {
            // The error names the servers, so it goes to the log and not to the caller.
            tracing::warn!("not ready: {error}");
            StatusCode::SERVICE_UNAVAILABLE
        }
    }
}
