//! Slows down reconnects while earlier requests are still without a response.
//!
//! A statement that waits for a replica or a quorum keeps its server thread even after the client disconnects. If the
//! client replaced each such connection immediately, it would reach the server's connection limit, and leave no
//! connections for the application.
use std::time::Duration;

use lock_core::{Error, ErrorKind, Result};
use tokio::time::Instant;

use crate::session::ParkedSession;

/// With this many abandoned connections, new connections are opened 1 s apart. Each further abandoned connection
/// doubles that backoff.
const TOLERATED: usize = 4;

/// Limits the backoff to 64 s.
const MAX_DOUBLINGS: usize = 6;

/// How long an abandoned connection counts towards the backoff. There is a limit because the network may have lost the
/// connection, in which case no response ever arrives.
const MAX_AGE: Duration = Duration::from_secs(10 * 60);

/// The connections whose requests have timed out since the last successful write.
#[derive(Default)]
pub(crate) struct Abandoned {
    pub(crate) sessions: Vec<ParkedSession>,
    pub(crate) last_connect: Option<Instant>,
}

impl Abandoned {
    /// Fails if it is too early for another connection.
    pub(crate) fn admit(&mut self) -> Result<()> {
        // Forget the connections that are too old, and those on which the server has since responded or disconnected.
        self.sessions.retain_mut(|parked| parked.session.connection.is_quiet() && parked.since.elapsed() < MAX_AGE);
        let Some(excess) = self.sessions.len().checked_sub(TOLERATED) else { return Ok(()) };
        let backoff = Duration::from_secs(1 << excess.min(MAX_DOUBLINGS));
        if self.last_connect.is_none_or(|at| at.elapsed() >= backoff) {
            return Ok(());
        }
        let message = format!("{} requests have no response; check the server's replication", self.sessions.len());
        Err(Error::new(ErrorKind::Unavailable, message))
    }
}
