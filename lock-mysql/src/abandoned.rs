//! Slows down reconnects while earlier requests are still without a response.
//!
//! A statement that waits for a replica or a quorum keeps its server thread even after the client disconnects. If the
//! client replaced each such connection immediately, it would reach the server's connection limit, and leave no
//! connections for the application.
use std::time::Duration;

use lock_core::{Error, ErrorKind, Result};
use tokio::time::Instant;

use crate::session::{ParkedSession, Session};

/// With this many abandoned connections, new connections are opened 1 s apart. Each further abandoned connection
/// doubles that backoff.
const TOLERATED: usize = 4;

/// Limits the backoff to 64 s.
const MAX_DOUBLINGS: usize = 6;

/// How long an abandoned connection counts towards the backoff. There is a limit because the network may have lost the
/// connection, in which case no response ever arrives.
const MAX_AGE: Duration = Duration::from_secs(10 * 60);

/// What a request does. A write can wait for a replica while reads still succeed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Access {
    Read,
    Write,
}

/// The connections whose requests have timed out, and may still occupy the server.
#[derive(Default)]
pub(crate) struct Abandoned {
    requests: Vec<Request>,
    pub(crate) last_connect: Option<Instant>,
}

struct Request {
    access: Access,
    parked: ParkedSession,
}

impl Abandoned {
    pub(crate) fn add(&mut self, session: Session, access: Access) {
        self.requests.push(Request { access, parked: ParkedSession::new(session) });
    }

    /// Records that the server has completed a request. Then earlier requests of that kind are not waiting in the
    /// server, but were lost by the network. A completed write shows that for reads too.
    pub(crate) fn forget(&mut self, completed: Access) {
        self.requests.retain(|request| request.access > completed);
    }

    /// Fails if it is too early for another connection.
    pub(crate) fn admit(&mut self) -> Result<()> {
        // Forget the connections that are too old, and those on which the server has since responded or disconnected.
        self.requests.retain_mut(|Request { parked, .. }| {
            parked.session.connection.is_quiet() && parked.since.elapsed() < MAX_AGE
        });
        let Some(excess) = self.requests.len().checked_sub(TOLERATED) else { return Ok(()) };
        let backoff = Duration::from_secs(1 << excess.min(MAX_DOUBLINGS));
        if self.last_connect.is_none_or(|at| at.elapsed() >= backoff) {
            return Ok(());
        }
        let message = format!("{} requests have no response; check the server's replication", self.requests.len());
        Err(Error::new(ErrorKind::Unavailable, message))
    }
}
