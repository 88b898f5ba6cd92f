//! A ZooKeeper session, and the retries and timeout of the requests that are sent on it.

mod handoff;
mod heartbeat;
pub(crate) mod max_timeout_survey;
pub(crate) mod pool;
mod reconnect;
mod size_limit;
pub(crate) mod timeout_and_ttl;

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{BootTime, Clock, Error, ErrorKind, Result, report_progress};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use zookeeper_client::{Acls, CreateMode, Error as ClientError, Stat};

use crate::connection::dial::Dialer;
use crate::connection::server_selection::Ensemble;
use crate::connection::{CLOSE_TIMEOUT, Connection};
use crate::error::{classify, is_retryable};
use crate::session::handoff::Handoff;
use crate::session::reconnect::Reconnector;
use crate::session::timeout_and_ttl::SessionTimeout;

/// The backoff before a request is retried.
const BACKOFF: Duration = Duration::from_millis(50);

/// How many watches are set concurrently. After a reconnect, extensions must not queue behind thousands of them.
const CONCURRENT_WATCHES: usize = 64;

/// A session with the ensemble. Dropping it closes it, which deletes its ephemeral znodes.
pub(crate) struct Session {
    pub(crate) id: i64,
    pub(crate) acls: Acls<'static>,
    /// A probable cause to report if the server denies a request. The `digest` scheme accepts any password when
    /// connecting, so a wrong password shows only in such a denial.
    password_hint: Option<&'static str>,
    pub(crate) clock: Clock,
    pub(crate) reconnector: Arc<Reconnector>,
    pub(crate) watch_permits: Semaphore,
    pub(crate) handoff: Handoff,
    /// When a request last began or ended.
    last_used: Mutex<BootTime>,
    reconnecting: AbortOnDropHandle<()>,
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
        let reconnector = Arc::new(Reconnector::new(connection, Arc::clone(ensemble), dialer.clone()));
        Self {
            id,
            acls: dialer.acls,
            password_hint: dialer.password_hint,
            clock: ensemble.clock.clone(),
            watch_permits: Semaphore::new(CONCURRENT_WATCHES),
            handoff: Handoff::default(),
            last_used: Mutex::new(ensemble.clock.now()),
            reconnecting: AbortOnDropHandle::new(tokio::spawn(Arc::clone(&reconnector).run())),
            reconnector,
        }
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.reconnector.connected().is_some()
    }

    /// Returns whether the session has expired or was abandoned. Its claims are then lost.
    pub(crate) fn has_ended(&self) -> bool {
        self.reconnector.has_ended() || self.reconnecting.is_finished()
    }

    /// Locks the session's timeout, from which the TTL of each lease is computed.
    pub(crate) fn timeout(&self) -> MutexGuard<'_, SessionTimeout> {
        self.reconnector.timeout()
    }

    /// Records that the session is in use, so that it is not closed as idle.
    pub(crate) fn touch(&self) {
        *lock(&self.last_used) = self.clock.now();
    }

    /// Returns whether the session has been unused for so long that every lease has expired. A session that is
    /// reconnecting is not idle, since requests may be waiting for it.
    pub(crate) fn is_idle(&self) -> bool {
        let now = self.clock.now();
        let unused = now.since(*lock(&self.last_used));
        // A lease can be longer than the TTL if the session was shortened after it was granted.
        self.is_connected() && unused >= self.timeout().ttl() && self.timeout().leased(now).is_zero()
    }

    /// Starts a lease that relies on the session's last write, and returns its TTL. Returns `None` if that write is not
    /// recent, or if the lease would be too short to extend.
    pub(crate) fn lease_without_write(&self) -> Option<Duration> {
        let mut timeout = self.timeout();
        let now = self.clock.now();
        if !timeout.has_recent_write(now) || !timeout.can_be_extended(now, timeout.ttl_at(now)) {
            return None;
        }
        Some(timeout.lease(now))
    }

    /// Drops this reference, and waits briefly for the session to close.
    pub(crate) async fn close(self: Arc<Self>) {
        let closed = self.reconnector.connected().map(|connection| connection.disconnected());
        drop(self);
        if let Some(closed) = closed {
            let _ = timeout(CLOSE_TIMEOUT, closed).await;
        }
    }

    /// Records that a write has just been acknowledged.
    pub(crate) fn record_write(&self, sent: BootTime) {
        self.timeout().record_write(sent, self.clock.now());
    }

    /// Sends a request once the session is connected. Returns `None` if the znode does not exist.
    pub(crate) async fn request<T, F>(&self, retry: Retry, send: impl Fn(Arc<Connection>) -> F) -> Result<Option<T>>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        let mut last_error = String::new();
        let attempts = async {
            loop {
                let connection = self.reconnector.connection().await?;
                match connection.response(send(Arc::clone(&connection))).await {
                    Ok(response) => return Ok(Some(response)),
                    Err(ClientError::NoNode) => return Ok(None),
                    Err(error) if retry == Retry::Yes && is_retryable(&error) => last_error = format!(": {error}"),
                    Err(error) => return Err(classify(error).with_rejection_hint(self.password_hint)),
                }
                drop(connection);
                sleep(BACKOFF).await;
            }
        };

        let limit = self.reconnector.ensemble.timeouts.response();
        let finished = timeout(limit, attempts).await;
        self.touch();
        let Ok(response) = finished else {
            let state = if self.is_connected() { "" } else { " while reconnecting" };
            if let Some(obstacle) = self.reconnector.obstacle() {
                last_error = format!(": {obstacle}");
            }
            let message = format!("request timed out after {limit:?}{state}{last_error}");
            return Err(Error::new(ErrorKind::Unavailable, message));
        };
        if response.is_ok() {
            report_progress();
        }
        response
    }

    /// Runs `read`, and retries it after a transient error. Gives up when the session has ended, or when the read has
    /// kept failing for as long as the timeout of a request.
    pub(crate) async fn retry_until_ended<T, F: Future<Output = Result<T>>>(&self, read: impl Fn() -> F) -> Result<T> {
        let mut first_failure = None;
        loop {
            let error = match read().await {
                Err(error) if error.kind() == ErrorKind::Unavailable && !self.has_ended() => error,
                result => return result,
            };
            let failing_since = *first_failure.get_or_insert_with(Instant::now);
            if failing_since.elapsed() >= self.request_timeout() {
                return Err(error);
            }
            sleep(BACKOFF).await;
        }
    }

    /// Creates the missing ancestors of a znode, as containers.
    pub(crate) async fn create_ancestors(&self, path: &str) -> Result<()> {
        let options = &CreateMode::Container.with_acls(self.acls);
        // A stack, with the parent of `path` at the bottom and its missing ancestors above it.
        let mut missing = Vec::from_iter(parent(path));
        while let Some(next) = missing.pop() {
            let created = self.request(Retry::Yes, |connection| async move {
                match connection.client.create(next, &[], options).await {
                    Ok(_) | Err(ClientError::NodeExists) => Ok(()),
                    Err(error) => Err(error),
                }
            });
            let has_parent = created.await?.is_some();
            if !has_parent {
                let Some(parent) = parent(next) else { break };
                missing.extend([next, parent]);
            }
        }
        Ok(())
    }

    /// Lists a znode's children. The server may lag behind the others, but not behind this session's earlier requests.
    pub(crate) async fn list(&self, path: &str) -> Result<Vec<String>> {
        let listed = self.request(Retry::Yes, |connection| async move { connection.client.list_children(path).await });
        Ok(listed.await?.unwrap_or_default())
    }

    /// Lists a znode's children. The listing reflects every write that completed before this call began, which costs
    /// one write.
    pub(crate) async fn list_latest(&self, path: &str) -> Result<Vec<String>> {
        let children = self.request(Retry::Yes, |connection| async move {
            let barrier = connection.barrier();
            let children = connection.client.list_children(path);
            barrier.await?;
            children.await
        });
        Ok(children.await?.unwrap_or_default())
    }

    pub(crate) async fn get(&self, path: &str) -> Result<Option<(Vec<u8>, Stat)>> {
        self.request(Retry::Yes, |connection| async move { connection.client.get_data(path).await }).await
    }

    /// Deletes a znode, and returns whether it existed.
    pub(crate) async fn delete(&self, path: &str) -> Result<bool> {
        let deleted = self.request(Retry::No, |connection| async move { connection.client.delete(path, None).await });
        Ok(deleted.await?.is_some())
    }

    fn request_timeout(&self) -> Duration {
        self.reconnector.ensemble.timeouts.request()
    }
}

/// Returns `None` if the parent is `/`.
fn parent(path: &str) -> Option<&str> {
    path.rsplit_once('/').map(|(parent, _)| parent).filter(|parent| !parent.is_empty())
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Session({:#x}, connected: {})", self.id, self.is_connected())
    }
}
