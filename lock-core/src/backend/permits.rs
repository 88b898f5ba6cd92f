//! A backend's own limit on its concurrent calls.
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use crate::{Error, ErrorKind, Result, Timeouts};

/// Waits for a permit, but gives up when only a fifth of `op_timeout` remains before the call times out. A request that
/// was sent any later might be cancelled in flight, and its claim would then need a release.
///
/// # Errors
///
/// `Unavailable` if no permit becomes free in time. The error is marked as having had no effect.
pub async fn wait_for_permit(
    permits: &Semaphore,
    timeouts: Timeouts,
    needs_connection: bool,
) -> Result<SemaphorePermit<'_>> {
    let mut limit = timeouts.op_timeout * 4 / 5;
    if needs_connection {
        limit += timeouts.connect_timeout;
    }
    let overloaded = || {
        let message = "overloaded: earlier calls have no response yet; the request was not sent";
        Error::new(ErrorKind::Unavailable, message).without_effect()
    };
    match timeout(limit, permits.acquire()).await {
        Ok(acquired) => acquired.map_err(|_closed| overloaded()),
        Err(_elapsed) => Err(overloaded()),
    }
}
