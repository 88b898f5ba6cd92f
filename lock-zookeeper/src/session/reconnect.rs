//! Reconnects a session, to the same server or to another one. Ensures that the server does not shorten the session
//! timeout below the remaining time of the session's leases.
//!
//! A server applies its own `maxSessionTimeout` when it receives a reconnect request, even if the response is lost. So
//! the client first opens a throwaway session, the probe, to learn which timeout the server grants. It moves the real
//! session only if that timeout covers every lease. Otherwise it tries the other servers, until the leases have so
//! little time left that the shorter timeout covers them.
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use lock_core::internal::{Backoff, extension_backoff, jitter, lock};
use lock_core::{Error, ErrorKind, Result};
use lock_net::Authenticator;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use zookeeper_client::Error::SessionExpired;
use zookeeper_client::SessionInfo;

use crate::config::Acl;
use crate::connection::dial::{ConnectError, Dialer};
use crate::connection::server_selection::Ensemble;
use crate::connection::{Connection, Route};
use crate::error::classify;
use crate::session::timeout_and_ttl::SessionTimeout;

/// The backoff between rounds of reconnect attempts.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(500));

/// The current connection of a session, and the session's timeout.
pub(crate) struct Reconnector {
    state: watch::Sender<State>,
    timeout: Mutex<SessionTimeout>,
    pub(crate) ensemble: Arc<Ensemble>,
    /// The settings that the session was opened with.
    dialer: Dialer,
    authenticator: Authenticator,
}

enum State {
    Connected(Arc<Connection>),
    /// Has the error of the last attempt, if one has failed.
    Reconnecting(Option<Error>),
    Ended(Error),
}

impl Reconnector {
    pub(crate) fn new(connection: Connection, ensemble: Arc<Ensemble>, dialer: Dialer) -> Self {
        let timeout = Mutex::new(SessionTimeout::new(connection.timeout(), connection.requested_at));
        let state = watch::Sender::new(State::Connected(Arc::new(connection)));
        let authenticator = ensemble.authenticator.for_session(dialer.credentials.clone());
        Self { state, timeout, ensemble, dialer, authenticator }
    }

    pub(crate) fn timeout(&self) -> MutexGuard<'_, SessionTimeout> {
        lock(&self.timeout)
    }

    /// Returns the connection, unless the session is reconnecting or has ended.
    pub(crate) fn connected(&self) -> Option<Arc<Connection>> {
        match &*self.state.borrow() {
            State::Connected(connection) if connection.is_connected() => Some(Arc::clone(connection)),
            _ => None,
        }
    }

    /// Returns why the session has not reconnected yet, if that is known.
    pub(crate) fn obstacle(&self) -> Option<Error> {
        match &*self.state.borrow() {
            State::Reconnecting(error) => error.clone(),
            _ => None,
        }
    }

    pub(crate) fn has_ended(&self) -> bool {
        matches!(*self.state.borrow(), State::Ended(_))
    }

    /// Waits until the session is connected or has ended.
    pub(crate) async fn connection(&self) -> Result<Arc<Connection>> {
        let mut state = self.state.subscribe();
        loop {
            match &*self.state.borrow() {
                State::Connected(connection) if connection.is_connected() => return Ok(Arc::clone(connection)),
                State::Ended(error) => return Err(error.clone()),
                State::Connected(_) | State::Reconnecting(_) => {}
            }
            // This cannot fail: `self` owns the sender.
            let _ = state.changed().await;
        }
    }

    /// Replaces failed connections until the session ends.
    pub(crate) async fn run(self: Arc<Self>) {
        loop {
            let connection = match &*self.state.borrow() {
                State::Connected(connection) => Arc::clone(connection),
                _ => return,
            };
            connection.disconnected().await;

            self.state.send_replace(State::Reconnecting(None));
            self.ensemble.mark_suspect(connection.route.server);
            let previous = self.ensemble.servers[connection.route.server].to_string();
            let session = connection.client.session().clone();
            drop(connection);

            // Keep trying for longer than the session timeout. The session may still be alive by then, because the
            // election of a new leader restarts its timeout.
            let limit = self.timeout().duration() * 7 / 5;
            let expired = |_| Err(classify(SessionExpired));
            let resumed = timeout(limit, self.reconnect(&session)).await.unwrap_or_else(expired);
            let Ensemble { servers, log, .. } = &*self.ensemble;
            match resumed {
                Ok(connection) => {
                    log.reconnected(&previous, &servers[connection.route.server].to_string());
                    self.state.send_replace(State::Connected(Arc::new(connection)));
                }
                Err(error) => {
                    log.session_lost(&previous, &error);
                    self.state.send_replace(State::Ended(error));
                }
            }
        }
    }

    async fn reconnect(&self, session: &SessionInfo) -> Result<Connection> {
        let mut backoff = BACKOFF;
        let mut is_first_attempt = true;
        loop {
            if let Some(connection) = self.try_reconnect(session, is_first_attempt).await? {
                return Ok(connection);
            }
            // An extension's retry waits for this reconnect, so it must not be rarer than those retries.
            let limit = extension_backoff(self.timeout().ttl());
            sleep(jitter(backoff.advance().min(limit), fastrand::f32())).await;
            is_first_attempt = false;
        }
    }

    /// Makes one attempt to reconnect. Returns `None` if the attempt has failed but a retry may succeed. An error ends
    /// the session.
    async fn try_reconnect(&self, session: &SessionInfo, is_first_attempt: bool) -> Result<Option<Connection>> {
        let wanted = self.timeout().duration();
        let (dialer, probe) = match self.open_probe(wanted).await {
            Ok(opened) => opened,
            Err(error) => {
                // Rejected credentials are retried too, since they may be in the middle of a rotation.
                self.ensemble.log.failed(&error);
                self.state.send_replace(State::Reconnecting(Some(error)));
                return Ok(None);
            }
        };
        let route = probe.route.clone();
        let granted = probe.timeout().min(wanted);
        if is_first_attempt {
            // Do not wait for the probe to close, which saves a round trip. The client then briefly has two
            // connections, which `maxClientCnxns` may not allow, so later attempts do wait.
            drop(probe);
        } else {
            probe.close().await;
        }

        let covers_leases = self.timeout().try_shorten(granted, self.ensemble.clock.now());
        if !covers_leases {
            return Ok(None);
        }
        self.resume(&dialer, session, route, granted).await
    }

    /// Opens a throwaway session on a server whose timeout covers every lease. Also returns the settings that worked.
    async fn open_probe(&self, wanted: Duration) -> Result<(Dialer, Connection)> {
        let leased = self.timeout().leased(self.ensemble.clock.now());
        let connect = |credentials| async move {
            let dialer = self.ensemble.dialer(credentials, wanted).await?;
            let probe = self.ensemble.connect(&dialer, wanted, leased).await?;
            Ok((dialer, probe))
        };
        let check = |(dialer, probe): (Dialer, Connection)| async move {
            if dialer.access.acl() == Acl::Digest && dialer.credentials.user() != self.dialer.credentials.user() {
                return Err(Error::new(ErrorKind::Denied, "the znodes of this session belong to the previous user"));
            }
            probe.check_permissions(&self.ensemble.root).await?;
            Ok((dialer, probe))
        };
        self.authenticator.authenticate(&self.ensemble.timeouts, connect, check).await
    }

    /// Moves the session to the server on `route`, which has `granted` this timeout to the probe. Returns `None` if
    /// that has failed but a retry may succeed.
    async fn resume(
        &self,
        dialer: &Dialer,
        session: &SessionInfo,
        route: Route,
        granted: Duration,
    ) -> Result<Option<Connection>> {
        let server = route.server;
        let connection = match dialer.resume(session).connect(route, granted).await {
            Ok(connection) => connection,
            Err(ConnectError::Client(SessionExpired)) => return Err(classify(SessionExpired)),
            Err(_) => {
                self.ensemble.mark_suspect(server);
                return Ok(None);
            }
        };

        // On an early return, this guard disconnects without closing the session. Closing the session would release its
        // locks before their holders are notified.
        let keep_session = connection.disconnect_on_drop();
        let covers_leases = self.timeout().try_shorten(connection.timeout(), connection.requested_at);
        if !covers_leases {
            let message = format!(
                "{} shortened the session to {:?}; servers behind one address need the same maxSessionTimeout",
                self.ensemble.servers[server],
                connection.timeout(),
            );
            return Err(Error::new(ErrorKind::Unavailable, message));
        }

        // This server may lag behind the previous one, or follow a leader that has lost its quorum. A successful write
        // rules out both.
        if connection.response(connection.barrier()).await.is_err() {
            return Ok(None);
        }
        self.timeout().restarted(connection.requested_at);
        keep_session.disarm();
        Ok(Some(connection))
    }
}
