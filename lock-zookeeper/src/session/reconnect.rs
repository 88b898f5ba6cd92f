//! Reconnects a session or fails it over, without letting a server shorten it below the leases that depend on it.
//!
//! A server applies its own `maxSessionTimeout` when it receives a reconnect request, even if the response is lost. So
//! the client first opens a throwaway session to learn what the server grants, and moves the real session only if that
//! covers every lease. Otherwise it tries the other servers until the leases are close enough to expiry.
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use lock_core::internal::{Backoff, jitter, lock};
use lock_core::{Error, ErrorKind, Result};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use zookeeper_client::Error::SessionExpired;
use zookeeper_client::SessionInfo;

use crate::connection::Connection;
use crate::connection::dial::Dialer;
use crate::connection::server_selection::Ensemble;
use crate::error::classify;
use crate::session::timeout_and_ttl::SessionTimeout;

/// The backoff between rounds of reconnect attempts.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(500));

/// The current connection of a session, and the session's timeout.
pub(crate) struct Reconnector {
    state: watch::Sender<State>,
    timeout: Mutex<SessionTimeout>,
    pub(crate) ensemble: Arc<Ensemble>,
    dialer: Dialer,
}

enum State {
    Connected(Arc<Connection>),
    Reconnecting,
    Ended(Error),
}

impl Reconnector {
    pub(crate) fn new(connection: Connection, ensemble: Arc<Ensemble>, dialer: Dialer) -> Self {
        let timeout = Mutex::new(SessionTimeout::new(connection.timeout(), connection.requested_at));
        Self { state: watch::Sender::new(State::Connected(Arc::new(connection))), timeout, ensemble, dialer }
    }

    pub(crate) fn timeout(&self) -> MutexGuard<'_, SessionTimeout> {
        lock(&self.timeout)
    }

    /// Returns the connection, or why the session has ended. Returns `None` while reconnecting.
    pub(crate) fn current(&self) -> Option<Result<Arc<Connection>>> {
        match &*self.state.borrow() {
            State::Connected(connection) => connection.is_connected().then(|| Ok(Arc::clone(connection))),
            State::Reconnecting => None,
            State::Ended(error) => Some(Err(error.clone())),
        }
    }

    /// Waits until the session is connected or has ended.
    pub(crate) async fn connection(&self) -> Result<Arc<Connection>> {
        let mut state = self.state.subscribe();
        loop {
            if let Some(current) = self.current() {
                return current;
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
            self.state.send_replace(State::Reconnecting);
            self.ensemble.mark_suspect(connection.route.server);
            let previous = self.ensemble.servers[connection.route.server].to_string();
            let session = connection.client.session().clone();
            drop(connection);
            // Longer than the session timeout, since a new leader restarts that.
            let limit = self.timeout().duration() * 7 / 5;
            let expired = |_| Err(classify(SessionExpired));
            let resumed = timeout(limit, self.reconnect(&session)).await.unwrap_or_else(expired);
            let Ensemble { servers, log, .. } = &*self.ensemble;
            match &resumed {
                Ok(connection) => log.reconnected(&previous, &servers[connection.route.server].to_string()),
                Err(error) => log.session_lost(&previous, error),
            }
            self.state.send_replace(resumed.map(Arc::new).map_or_else(State::Ended, State::Connected));
        }
    }

    async fn reconnect(&self, session: &SessionInfo) -> Result<Connection> {
        let mut backoff = BACKOFF;
        let mut is_first = true;
        loop {
            if let Some(connection) = self.try_reconnect(session, is_first).await? {
                return Ok(connection);
            }
            sleep(jitter(backoff.advance(), fastrand::f32())).await;
            is_first = false;
        }
    }

    /// Returns `None` if a retry may succeed. An error ends the session.
    async fn try_reconnect(&self, session: &SessionInfo, is_first: bool) -> Result<Option<Connection>> {
        let Ensemble { servers, clock, .. } = &*self.ensemble;
        let wanted = self.timeout().duration();
        let leased = self.timeout().leased(clock.now());
        let connect = |dialer: Dialer| async move { self.ensemble.connect(&dialer, wanted, leased).await };
        // A session must keep its password in the `digest` scheme, where that is a part of the identity that owns its
        // znodes.
        let probed = if self.dialer.access.uses_sasl {
            self.ensemble.with_dialer(wanted, connect).await
        } else {
            connect(self.dialer.clone()).await.map(|probe| (self.dialer.clone(), probe))
        };
        // Rejected credentials are retried too, since they may be in the middle of a rotation.
        let Ok((dialer, probe)) = probed.inspect_err(|error| self.ensemble.log.failed(error)) else { return Ok(None) };
        let route = probe.route.clone();
        let server = route.server;
        let granted = probe.timeout().min(wanted);
        if is_first {
            // Not waiting saves a round trip, but needs a second connection, which `maxClientCnxns` may not allow.
            drop(probe);
        } else {
            probe.close().await;
        }
        if !self.timeout().try_shorten(granted, clock.now()) {
            return Ok(None);
        }
        let connection = match dialer.resume(session).connect(route, granted).await {
            Err(error) if error != SessionExpired => {
                self.ensemble.mark_suspect(server);
                return Ok(None);
            }
            connection => connection.map_err(classify)?,
        };
        // Closing the session would release its locks before their holders know.
        let keep_session = connection.disconnect_on_drop();
        if !self.timeout().try_shorten(connection.timeout(), connection.requested_at) {
            let message = format!(
                "{} shortened the session to {:?}; servers behind one address need the same maxSessionTimeout",
                servers[server],
                connection.timeout(),
            );
            return Err(Error::new(ErrorKind::Unavailable, message));
        }
        // This server may lag behind the previous one, or follow a leader that has lost its quorum.
        if connection.response(connection.barrier()).await.is_err() {
            return Ok(None);
        }
        self.timeout().restarted(connection.requested_at);
        keep_session.disarm();
        Ok(Some(connection))
    }
}
