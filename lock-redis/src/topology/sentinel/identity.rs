//! Checks that an address leads the client to the server that the sentinels see there.
//!
//! The two can differ: an address can be reused, and one such as `127.0.0.1` means another server on each host.
use std::sync::Arc;

use lock_core::{BootTime, Clock, Error, ErrorKind, Result};

use crate::connection::Connection;
use crate::connection::reconnect::IdentityCheck;

/// The run of a server that a sentinel has seen.
#[derive(Clone, Debug)]
pub(super) struct Sighting {
    pub(super) run_id: String,
    pub(super) at: BootTime,
}

/// Returns a check against the `sightings` at the time of each connection.
pub(super) fn check(sightings: impl Fn() -> Vec<Sighting> + Send + Sync + 'static) -> IdentityCheck {
    Arc::new(move |connection| Box::pin(verify(connection, sightings())))
}

async fn verify(connection: Arc<Connection>, sightings: Vec<Sighting>) -> Result<()> {
    if sightings.is_empty() {
        return Ok(());
    }
    let run = match connection.server_run().await {
        // INFO is optional.
        Err(error) if error.kind() != ErrorKind::Unavailable => return Ok(()),
        run => run?,
    };
    let uptime = run.age();
    let now = Clock::system().now();
    let (same, other): (Vec<_>, Vec<_>) = sightings.iter().partition(|seen| seen.run_id == run.id);
    // A sentinel can take 10 s to notice a restart. So another run ID proves that there is a second server only if the
    // sentinel saw it while this server was already running.
    let contradicting = other.iter().filter(|seen| uptime > now.since(seen.at)).count();
    if contradicting == 0 || same.len() > contradicting {
        return Ok(());
    }
    let message = "this address leads to another server than the sentinels monitor (the run_id differs); they must \
                   announce an address that means the same server for every client";
    Err(Error::new(ErrorKind::Unavailable, message))
}
