//! A statement that waits for a replica or a quorum keeps its server thread even after a disconnect. So a client that
//! replaced each such connection immediately would use up those of the application.
use std::time::Duration;

use lock_core::{Error, ErrorKind, Result};
use tokio::time::Instant;

use crate::dial::Session;

/// With this many, new connections are 1 s apart. Each further one doubles that, up to 64 s.
const TOLERATED: usize = 4;

/// The network may have lost the connection.
const MAX_AGE: Duration = Duration::from_secs(10 * 60);

/// The connections whose requests have timed out since the last successful write.
#[derive(Default)]
pub(crate) struct Abandoned {
    pub(crate) sessions: Vec<(Session, Instant)>,
    pub(crate) last_connect: Option<Instant>,
}

impl Abandoned {
    /// Fails if it is too early for another connection.
    pub(crate) fn admit(&mut self) -> Result<()> {
        self.sessions.retain_mut(|(session, since)| session.connection.is_quiet() && since.elapsed() < MAX_AGE);
        let backoff = self.sessions.len().checked_sub(TOLERATED).map_or(0, |excess| 1 << excess.min(6));
        if self.last_connect.is_none_or(|at| at.elapsed().as_secs() >= backoff) {
            return Ok(());
        }
        let message = format!("{} requests have no response; check the server's replication", self.sessions.len());
        Err(Error::new(ErrorKind::Unavailable, message))
    }
}
