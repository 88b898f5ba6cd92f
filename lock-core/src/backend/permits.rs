//! A backend's own limit on its concurrent calls.
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use crate::{Error, ErrorKind, Result, Timeouts};

/// Waits for a permit until a fifth of `op_timeout` is left of the call's time. A later call might be cancelled in
/// flight, and would then need a release.
///
/// # Errors
///
/// `Unavailable`, without effect, if there is no permit by then.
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
