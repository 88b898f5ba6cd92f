//! A ZooKeeper session: how requests are sent on it, and how long a lease on it may be.

pub(crate) mod lease_ttl;
pub(crate) mod pool;
pub(crate) mod reconnect;
mod size_limit;

use std::collections::HashSet;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use lock_core::{BootTime, Clock, Error, ErrorKind, Result};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use zookeeper_client::Acls;

use crate::connection::dial::Dialer;
use crate::connection::server_selection::Ensemble;
use crate::connection::{CLOSE_TIMEOUT, Connection};
use crate::error::{classify, is_retryable};
use crate::protocol::znode_names::Standing;
use crate::session::reconnect::Failover;

/// The backoff before a request is retried.
const BACKOFF: Duration = Duration::from_millis(50);

/// How many watches are set concurrently. After a reconnect, extensions must not queue behind thousands of them.
const CONCURRENT_WATCHES: usize = 64;

/// A session with the ensemble. Dropping it closes it, which deletes its ephemeral znodes.
pub(crate) struct Session {
    id: i64,
    pub(crate) acls: Acls<'static>,
    /// The `digest` scheme accepts any password, so a wrong one shows only when a request is denied.
    password_hint: Option<&'static str>,
    pub(crate) clock: Clock,
    pub(crate) failover: Arc<Failover>,
    pub(crate) watch_permits: Semaphore,
    progress: Mutex<Progress>,
    /// Each claim that is next in its queue keeps a clone of this, so that they can be counted.
    next: Arc<()>,
    reconnecting: AbortOnDropHandle<()>,
}

/// What changes while a session lasts.
struct Progress {
    /// When there was last a request or an answer.
    used: BootTime,
    /// The nodes that have become first in their queues since their claims last asked, by the transactions that created
    /// them.
    first: HashSet<i64>,
}

/// Whether a request is sent again after a connection loss or throttling.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retry {
    Yes,
    No,
}

impl Session {
    pub(crate) fn new(connection: Connection, ensemble: &Arc<Ensemble>, dialer: &Dialer) -> Self {
        let id = connection.client.session_id().0;
        let failover = Arc::new(Failover::new(connection, Arc::clone(ensemble), dialer.clone()));
        Self {
            id,
            acls: dialer.acls,
            password_hint: dialer.password_hint,
            clock: ensemble.clock.clone(),
            watch_permits: Semaphore::new(CONCURRENT_WATCHES),
            progress: Mutex::new(Progress { used: ensemble.clock.now(), first: HashSet::new() }),
            next: Arc::default(),
            reconnecting: AbortOnDropHandle::new(tokio::spawn(Arc::clone(&failover).run())),
            failover,
        }
    }

    pub(crate) fn id(&self) -> i64 {
        self.id
    }

    pub(crate) fn is_connected(&self) -> bool {
        matches!(self.failover.current(), Some(Ok(_)))
    }

    /// Whether it is over, with all its nodes.
    pub(crate) fn has_ended(&self) -> bool {
        matches!(self.failover.current(), Some(Err(_))) || self.reconnecting.is_finished()
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.failover.timeout().duration()
    }

    /// The longest ttl that a grant can have.
    pub(crate) fn ttl(&self) -> Duration {
        self.failover.timeout().ttl()
    }

    /// Notes that a request is about to be sent.
    pub(crate) fn touch(&self) {
        self.progress().used = self.clock.now();
    }

    /// Whether there has been no request for so long that no grant is left. While the connection is being restored,
    /// requests may still be waiting.
    pub(crate) fn is_idle(&self) -> bool {
        let now = self.clock.now();
        let unused = now.since(self.progress().used);
        // A lease can be longer than the TTL if the session was shortened after it was granted.
        self.is_connected() && unused >= self.ttl() && self.failover.timeout().leased(now).is_zero()
    }

    /// Lets the leader know that the session is alive, if it is time for that.
    pub(crate) async fn keep_young(&self) {
        let is_next = Arc::strong_count(&self.next) > 1;
        let sent = self.clock.now();
        if self.failover.timeout().is_due(sent, is_next)
            && let Some(Ok(connection)) = self.failover.current()
            && let Ok(Ok(())) = timeout(self.request_timeout(), connection.response(connection.barrier())).await
        {
            self.acknowledged(sent);
        }
    }

    /// Whether a grant with this much time left can be extended before it ends.
    pub(crate) fn can_extend(&self, left: Duration) -> bool {
        self.failover.timeout().can_be_extended(self.clock.now(), left)
    }

    /// The time that a new grant would have, if that is known without a write and worth anything.
    pub(crate) fn left(&self) -> Option<Duration> {
        let mut timeout = self.failover.timeout();
        let now = self.clock.now();
        (timeout.is_young(now) && timeout.can_be_extended(now, timeout.left(now))).then(|| timeout.lease(now))
    }

    /// As long as somebody keeps this, the session writes often enough for [`left`](Self::left).
    pub(crate) fn stay_young(&self) -> Arc<()> {
        Arc::clone(&self.next)
    }

    /// Notes that a node has become the first in its queue.
    pub(crate) fn becomes_first(&self, standing: &Standing) {
        self.progress().first.insert(standing.created);
    }

    /// Whether that was noted. It is forgotten then.
    pub(crate) fn has_become_first(&self, standing: &Standing) -> bool {
        self.progress().first.remove(&standing.created)
    }

    /// Drops this reference, and waits briefly for the session to close.
    pub(crate) async fn close(self: Arc<Self>) {
        let closed = self.failover.current().and_then(Result::ok).map(|connection| connection.disconnected());
        drop(self);
        if let Some(closed) = closed {
            let _ = timeout(CLOSE_TIMEOUT, closed).await;
        }
    }

    /// Records that a write has just been acknowledged.
    pub(crate) fn acknowledged(&self, sent: BootTime) {
        self.failover.timeout().acknowledged(sent, self.clock.now());
    }

    /// Returns the TTL of a lease that is based on the write at `sent`. No reconnect will shorten that lease.
    pub(crate) fn lease(&self, sent: BootTime) -> Duration {
        self.failover.timeout().lease(sent)
    }

    /// Sends a request once the session is connected. Returns `None` if the znode does not exist.
    pub(crate) async fn request<T, F>(&self, retry: Retry, send: impl Fn(Arc<Connection>) -> F) -> Result<Option<T>>
    where
        F: Future<Output = Result<T, zookeeper_client::Error>>,
    {
        let mut last_error = String::new();
        let response = async {
            loop {
                let connection = self.failover.connection().await?;
                match connection.response(send(Arc::clone(&connection))).await {
                    Ok(response) => return Ok(Some(response)),
                    Err(zookeeper_client::Error::NoNode) => return Ok(None),
                    Err(error) if retry == Retry::Yes && is_retryable(&error) => last_error = format!(": {error}"),
                    Err(error) => return Err(classify(error).with_rejection_hint(self.password_hint)),
                }
                drop(connection);
                sleep(BACKOFF).await;
            }
        };
        let limit = self.request_timeout();
        let response = timeout(limit, response).await;
        self.touch();
        response.unwrap_or_else(|_| {
            let state = if self.is_connected() { "" } else { " while reconnecting" };
            let message = format!("request timed out after {limit:?}{state}{last_error}");
            Err(Error::new(ErrorKind::Unavailable, message))
        })
    }

    /// Retries a read until the session ends. The caller's timeout cancels it earlier.
    pub(crate) async fn retry_until_ended<T, F: Future<Output = Result<T>>>(&self, read: impl Fn() -> F) -> Result<T> {
        loop {
            match read().await {
                Err(error) if error.kind() == ErrorKind::Unavailable && !self.has_ended() => sleep(BACKOFF).await,
                result => return result,
            }
        }
    }

    fn request_timeout(&self) -> Duration {
        self.failover.ensemble.timeouts.request()
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Session({:#x}, connected: {})", self.id, self.is_connected())
    }
}
