//! Sends a request, and resends it only where that is safe: a read, or a request that the server has rejected.
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use hyper::body::Incoming;
use hyper::{Method, StatusCode};
use lock_core::internal::lock;
use lock_core::{Error, ErrorKind, Finding, Result};
use lock_net::{ConnectionLog, SharedTimeouts, first_success, verification_warning};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::message::{Request, Response};
use super::pool::{Exchange, Pool};
use super::rotation::Rotation;
use crate::access::Source;

/// How long a read waits on an old connection before it is also sent on a new one.
const HEDGE_DELAY: Duration = Duration::from_secs(1);

/// How long a rejection is attributed to a rotation of the credentials, or to the start of the server.
const GRACE_PERIOD: Duration = Duration::from_secs(30);

enum Authentication {
    NeverAccepted,
    Accepted,
    RejectedSince(Instant),
}

pub(crate) struct ApiClient {
    pub(crate) timeouts: SharedTimeouts,
    /// Notified when a new connection works after an old one did not. Those of watches may be dead too.
    pub(crate) reconnected: Notify,
    rotation: Arc<Rotation>,
    authentication: Mutex<Authentication>,
    unready_since: Mutex<Option<Instant>>,
    is_connected: AtomicBool,
    log: ConnectionLog,
}

impl ApiClient {
    pub(crate) fn new(source: Source) -> Self {
        let timeouts = SharedTimeouts::default();
        Self {
            rotation: Arc::new(Rotation::new(source, timeouts.clone())),
            timeouts,
            reconnected: Notify::new(),
            authentication: Mutex::new(Authentication::NeverAccepted),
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
            return Err(transient(&response.error(), "the server may still be starting"));
        }
        self.send_authenticated(request).await
    }

    pub(crate) async fn open_stream(&self, request: &Request) -> Result<hyper::Response<Incoming>> {
        self.rotation.pool().await?.open_stream(request).await
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.is_connected.load(Ordering::Relaxed)
    }

    /// Describes the connection, after a request has succeeded.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let Some(pool) = self.rotation.loaded() else { return Vec::new() };
        let server = Finding::good("connection", format!("the API server is {}", pool.server.address));
        [server].into_iter().chain(verification_warning(Some(&pool.settings))).collect()
    }

    pub(crate) fn close(&self) {
        self.rotation.loaded().inspect(|pool| pool.close_idle());
    }

    /// Sends a request for which a 403 is an ordinary response.
    pub(crate) async fn send_authenticated(&self, request: &Request) -> Result<Response> {
        let mut response = self.send_logged(&*self.rotation.pool().await?, request).await?;
        if response.status == StatusCode::UNAUTHORIZED {
            let pool = self.rotation.reload().await.map_err(|error| self.rejection(error))?;
            response = self.send_logged(&pool, request).await?;
        }
        if response.status == StatusCode::UNAUTHORIZED {
            return Err(self.rejection(response.error()));
        }
        *lock(&self.authentication) = Authentication::Accepted;
        Ok(response)
    }

    fn rejection(&self, error: Error) -> Error {
        let mut authentication = lock(&self.authentication);
        match *authentication {
            Authentication::Accepted => *authentication = Authentication::RejectedSince(Instant::now()),
            Authentication::RejectedSince(since) if since.elapsed() < GRACE_PERIOD => {}
            _ => return error,
        }
        transient(&error, "a rotation may be in progress")
    }

    async fn send_logged(&self, pool: &Pool, request: &Request) -> Result<Response> {
        let result = self.exchange(pool, request).await.map_err(|error| error.in_context(&pool.server.address));
        let was_connected = self.is_connected.swap(result.is_ok(), Ordering::Relaxed);
        let (response, connection) = result.inspect_err(|error| self.log.failed(error))?;
        if !was_connected {
            lock(&self.unready_since).take();
            self.log.connected(&pool.server.address);
            self.reconnected.notify_waiters();
        }
        connection.into_iter().for_each(|connection| pool.put_idle(connection));
        Ok(response)
    }

    /// Every lock operation starts with a read, so its write gets a connection that has just worked.
    async fn exchange(&self, pool: &Pool, request: &Request) -> Result<Exchange> {
        let on_new = async { pool.exchange(pool.connect().await?, request).await };
        let Some(connection) = pool.take_idle() else { return on_new.await };
        let on_old = pool.exchange(connection, request);
        if request.method != Method::GET {
            return on_old.await;
        }
        let on_new = on_new.inspect(|_| {
            pool.close_idle();
            self.is_connected.store(false, Ordering::Relaxed);
        });
        let delay = HEDGE_DELAY.min(self.timeouts.request() / 2);
        first_success(vec![on_old.boxed(), on_new.boxed()], delay).await.map_err(|mut errors| errors.remove(1))
    }
}

fn transient(error: &Error, reason: &str) -> Error {
    Error::new(ErrorKind::Unavailable, format!("{error}; {reason}")).without_effect()
}
