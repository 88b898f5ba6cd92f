//! Sends a request, and resends it only where that is safe: a read, or a request that the server has rejected.
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hyper::StatusCode;
use hyper::body::Incoming;
use lock_core::internal::lock;
use lock_core::{Error, ErrorKind, Finding, ResolvedOptions, Result, report_progress};
use lock_net::http::{Endpoint, Reconnected, Rotation, Unauthenticated};
use lock_net::{ConnectionLog, SharedTimeouts, verification_warning};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::message::{Request, Response};
use super::session::{Session, SessionSource};
use crate::access::Source;

/// How long a denial is attributed to the start of the server.
const GRACE_PERIOD: Duration = Duration::from_secs(30);

pub(crate) struct ApiClient {
    pub(crate) timeouts: SharedTimeouts,
    /// Notified when a new connection works after an old one did not. Those of watches may be dead too.
    pub(crate) reconnected: Notify,
    rotation: Arc<Rotation<SessionSource>>,
    unready_since: Mutex<Option<Instant>>,
    is_connected: AtomicBool,
    log: ConnectionLog,
}

impl ApiClient {
    pub(crate) fn new(source: Source, server: Option<Endpoint>) -> Self {
        let timeouts = SharedTimeouts::default();
        Self {
            rotation: Rotation::new(SessionSource { source, server }, timeouts.clone()),
            timeouts,
            reconnected: Notify::new(),
            unready_since: Mutex::default(),
            is_connected: AtomicBool::new(false),
            log: ConnectionLog::default(),
        }
    }

    pub(crate) async fn send(&self, request: &Request) -> Result<Response> {
        let response = self.send_authenticated(request).await?;
        if response.status != StatusCode::FORBIDDEN {
            return Ok(response);
        }
        // A server that is starting denies every request, even this one, until it has loaded the roles.
        let readiness = self.send_authenticated(&Request::get("/readyz")).await.map_err(Error::without_effect)?.status;
        if !readiness.is_server_error() && readiness != StatusCode::FORBIDDEN {
            lock(&self.unready_since).take();
        } else if lock(&self.unready_since).get_or_insert_with(Instant::now).elapsed() < GRACE_PERIOD {
            let message = format!("{}; the server may still be starting", response.error());
            return Err(Error::new(ErrorKind::Unavailable, message).without_effect());
        }
        self.send_authenticated(request).await
    }

    pub(crate) async fn open_stream(&self, request: &Request) -> Result<hyper::Response<Incoming>> {
        let session = self.rotation.session().await?;
        session.pool.open_stream(&session.encode(request)?).await
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.is_connected.load(Ordering::Relaxed)
    }

    /// Describes the connection, after a request has succeeded.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let Some(session) = self.rotation.loaded() else { return Vec::new() };
        let server = Finding::good("connection", format!("the API server is {}", session.pool.endpoint().address));
        [server].into_iter().chain(verification_warning(Some(&session.settings))).collect()
    }

    pub(crate) fn server_address(&self) -> Option<String> {
        self.rotation.loaded().map(|session| session.pool.endpoint().address.to_string())
    }

    pub(crate) fn resolved_options(&self) -> ResolvedOptions {
        self.rotation.loaded().map(|session| session.resolved.clone()).unwrap_or_default()
    }

    pub(crate) fn close(&self) {
        self.rotation.loaded().inspect(|session| session.pool.close_idle());
    }

    /// Sends a request for which a 403 is an ordinary response.
    pub(crate) async fn send_authenticated(&self, request: &Request) -> Result<Response> {
        self.rotation.call(|session| self.send_logged(session, request)).await
    }

    async fn send_logged(&self, session: Arc<Session>, request: &Request) -> Result<Response> {
        let address = &session.pool.endpoint().address;
        let result = session.pool.send(&session.encode(request)?).await.map_err(|error| error.in_context(address));
        let was_connected = self.is_connected.swap(result.is_ok(), Ordering::Relaxed);
        let response = result.inspect_err(|error| self.log.failed(error))?;
        if !was_connected || response.extensions().get::<Reconnected>().is_some() {
            lock(&self.unready_since).take();
            self.log.connected(address);
            self.reconnected.notify_waiters();
        }
        report_progress();
        let response = session.decode(response);
        if response.status == StatusCode::UNAUTHORIZED {
            return Err(response.error().with_source(Unauthenticated::default()));
        }
        Ok(response)
    }
}
