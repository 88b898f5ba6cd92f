//! The HTTP/1.1 connections that use one set of credentials. A cancelled request closes its connection.
use std::sync::Mutex;
use std::time::Duration;

use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{ACCEPT, AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, HOST, HeaderValue, USER_AGENT};
use hyper_util::rt::TokioIo;
use lock_core::internal::{MASK, lock, with_causes};
use lock_core::{Error, ErrorKind, Result, Secret, Tls};
use lock_net::{RemoteHost, SharedTimeouts, Stream, StreamStatus, TlsClient};
use serde_json::Value;
use tokio::time::timeout;

use super::message::{Request, Response};
use crate::access::{Access, Server};

/// Above a page of Leases of the largest size.
const MAX_RESPONSE_BYTES: usize = 128 << 20;

pub(super) struct Connection {
    sender: SendRequest<String>,
    status: StreamStatus,
}

pub(super) struct Pool {
    pub(super) server: Server,
    pub(super) settings: Tls,
    host: RemoteHost,
    tls: Option<TlsClient>,
    token: Option<Secret>,
    timeouts: SharedTimeouts,
    /// The most recently used is last.
    idle: Mutex<Vec<Connection>>,
}

impl Pool {
    /// May block to read the system's trust store.
    pub(super) fn new(access: Access, timeouts: SharedTimeouts) -> Result<Self> {
        let Access { server, tls: settings, certificates, token, .. } = access;
        let tls = server.has_tls.then(|| TlsClient::from_certificates(&settings, &server.address.host, certificates));
        // Like kubectl, it sends no credentials in plain text.
        let token = token.filter(|_| server.has_tls).map(|token| Secret::new(token.expose().trim()));
        let is_valid = |token: &str| !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic());
        if token.as_ref().is_some_and(|token| !is_valid(token.expose())) {
            return Err(Error::new(ErrorKind::InvalidConfig, "invalid bearer token: expected one word of ASCII"));
        }
        let host = RemoteHost::new(server.address.clone());
        Ok(Self { server, settings, host, tls: tls.transpose()?, token, timeouts, idle: Mutex::default() })
    }

    pub(super) fn take_idle(&self) -> Option<Connection> {
        let mut idle = lock(&self.idle);
        idle.retain(|connection| !connection.sender.is_closed());
        idle.pop()
    }

    pub(super) fn put_idle(&self, connection: Connection) {
        lock(&self.idle).push(connection);
    }

    pub(super) fn close_idle(&self) {
        lock(&self.idle).clear();
    }

    pub(super) async fn connect(&self) -> Result<Connection> {
        let attempt = |address, _| Stream::connect(address, self.tls.as_ref());
        let stream =
            self.host.connect(self.timeouts.connect_deadline(), attempt).await.map_err(Error::without_effect)?;
        let status = stream.status();
        let (sender, connection) = handshake(TokioIo::new(stream)).await.map_err(|error| unavailable(&error))?;
        tokio::spawn(connection);
        Ok(Connection { sender, status })
    }

    /// Returns the whole response, and the connection if it can be reused.
    pub(super) async fn exchange(&self, mut connection: Connection, request: &Request) -> Result<Exchange> {
        within(self.timeouts.request(), async {
            let (head, body) = self.send(&mut connection, request).await?.into_parts();
            let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await.map_err(|error| unavailable(&*error))?;
            let mut body: Value = serde_json::from_slice(&body.to_bytes()).unwrap_or_default();
            if let (Some(Value::String(message)), Some(token)) = (body.get_mut("message"), &self.token) {
                *message = message.replace(token.expose(), MASK);
            }
            let is_reusable = connection.sender.ready().await.is_ok();
            Ok((Response { status: head.status, headers: head.headers, body }, is_reusable.then_some(connection)))
        })
        .await
    }

    /// Sends a request on a dedicated connection, and returns once the response has started.
    pub(super) async fn open_stream(&self, request: &Request) -> Result<hyper::Response<Incoming>> {
        within(self.timeouts.request(), self.send(&mut self.connect().await?, request)).await
    }

    async fn send(&self, connection: &mut Connection, request: &Request) -> Result<hyper::Response<Incoming>> {
        let mut message = hyper::Request::builder()
            .method(&request.method)
            .uri(format!("{}{}", self.server.path, request.path))
            .header(HOST, &self.server.authority)
            .header(USER_AGENT, concat!("fencelock/", env!("CARGO_PKG_VERSION")))
            .header(ACCEPT, "application/json")
            .header(CONTENT_TYPE, "application/json")
            .header(CACHE_CONTROL, "no-cache");
        if let Some(token) = &self.token {
            let mut value = HeaderValue::try_from(format!("Bearer {}", token.expose())).expect("the token is ASCII");
            value.set_sensitive(true);
            message = message.header(AUTHORIZATION, value);
        }
        let message = message.body(request.body.clone()).map_err(|error| unavailable(&error))?;
        let response = connection.sender.send_request(message).await;
        response
            .map_err(|error| connection.status.failure().unwrap_or_else(|| unavailable(&error)).with_possible_effect())
    }
}

pub(super) type Exchange = (Response, Option<Connection>);

async fn within<T>(limit: Duration, request: impl Future<Output = Result<T>>) -> Result<T> {
    let timed_out = |_| Err(Error::new(ErrorKind::Unavailable, format!("no response within {limit:?}")));
    timeout(limit, request).await.unwrap_or_else(timed_out)
}

fn unavailable(error: &(dyn std::error::Error + 'static)) -> Error {
    Error::new(ErrorKind::Unavailable, with_causes(error))
}
