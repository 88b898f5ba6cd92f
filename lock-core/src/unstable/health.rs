//! The health check as a finding of `lockctl doctor`.
use crate::{Finding, LockClient};

const CHECK: &str = "health";

/// Runs [`LockClient::check_health`], with enough time for each of its requests to reach its own timeout.
pub async fn health_finding(client: &LockClient) -> Finding {
    let timeouts = client.context().service.timeouts;
    match client.check_health(timeouts.connect_timeout + timeouts.op_timeout * 4).await {
        Ok(()) => Finding::good(CHECK, "a lock can be acquired now"),
        Err(error) => Finding::refused(CHECK, error, ""),
    }
}
