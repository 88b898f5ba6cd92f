//! Checks that an address leads the client to the server that the sentinels see there.
//!
//! The client and the sentinels can reach different servers at one address. An address can be reused, and an address
//! such as `127.0.0.1` means a different server on each host.
use std::sync::Arc;

use lock_core::{BootTime, Clock, Error, ErrorKind, Result};

use crate::connection::Connection;
use crate::connection::reconnect::IdentityCheck;

/// The run ID that a sentinel has seen at an address, and the time at which it saw that ID.
#[derive(Clone, Debug)]
pub(super) struct Sighting {
    pub(super) run_id: String,
    pub(super) at: BootTime,
}

/// Returns a check that compares the server's run ID with the sentinels' sightings. It calls `sightings` again for each
/// new connection.
pub(super) fn check(sightings: impl Fn() -> Vec<Sighting> + Send + Sync + 'static) -> IdentityCheck {
    Arc::new(move |connection| Box::pin(verify(connection, sightings())))
}

async fn verify(connection: Arc<Connection>, sightings: Vec<Sighting>) -> Result<()> {
    if sightings.is_empty() {
        return Ok(());
    }
    let run = match connection.server_run().await {
        // The server does not have to allow INFO. Without it, the check is skipped.
        Err(error) if error.kind() != ErrorKind::Unavailable => return Ok(()),
        run => run?,
    };
    let uptime = run.age();
    let now = Clock::system().now();
    let (same, other): (Vec<_>, Vec<_>) = sightings.iter().partition(|seen| seen.run_id == run.id);
    // A sentinel can take 10 s to notice a restart, so a different run ID might just be from before this server
    // restarted. It proves that there is a second server only if the sentinel saw it while this server was already
    // running.
    let contradicting = other.iter().filter(|seen| uptime > now.since(seen.at)).count();
    if contradicting == 0 || same.len() > contradicting {
        return Ok(());
    }
    let message = "this address leads to another server than the sentinels monitor (the run_id differs); they must \
                   announce an address that means the same server for every client";
    Err(Error::new(ErrorKind::Unavailable, message))
}
