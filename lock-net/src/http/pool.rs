use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_LENGTH, HOST, HeaderValue, USER_AGENT};
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use lock_core::internal::{lock, with_causes};
use lock_core::{Error, ErrorKind, Result, report_progress};
use tokio::time::timeout;

use super::body::{Discarded, read_response};
use super::endpoint::Endpoint;
use super::overlap::{Body, Overlap};
use super::proxy::Proxy;
use super::route::Route;
use crate::host::RemoteHost;
use crate::race::first_success;
use crate::stream::{Stream, StreamStatus};
use crate::timeouts::{Deadline, SharedTimeouts};
use crate::tls::TlsClient;

/// How long a read waits on an old connection before it is also sent on a new one.
const HEDGE_DELAY: Duration = Duration::from_secs(1);

/// A response extension that marks a response from a new connection, after an old connection has failed or was slow.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Reconnected;

#[derive(Debug)]
struct Connection {
    sender: SendRequest<Body>,
    status: StreamStatus,
    is_proxied: bool,
}

/// The result of one request.
struct Exchanged {
    response: Response<Bytes>,
    /// The connection, if it can be used for another request.
    reusable: Option<Connection>,
}

/// A response extension: the response has come through a proxy.
#[derive(Clone, Copy)]
struct Proxied;

impl Connection {
    async fn new(stream: Stream) -> Result<Self> {
        let status = stream.status();
        let (sender, connection) = handshake(TokioIo::new(stream)).await.map_err(|error| unavailable(&error))?;
        tokio::spawn(connection);
        Ok(Self { sender, status, is_proxied: false })
    }
}

/// The connections to one server. A cancelled request closes its connection.
#[derive(Debug)]
pub struct Pool {
    endpoint: Endpoint,
    host: RemoteHost,
    route: Route,
    tls: Option<TlsClient>,
    timeouts: SharedTimeouts,
    /// The idle connections, with the most recently used one last.
    idle: Mutex<Vec<Connection>>,
}

impl Pool {
    /// Creates a pool without connecting.
    pub fn new(endpoint: Endpoint, tls: Option<TlsClient>, timeouts: SharedTimeouts) -> Self {
        let host = RemoteHost::new(endpoint.address.clone());
        Self { endpoint, host, route: Route::default(), tls, timeouts, idle: Mutex::default() }
    }

    /// Replaces the direct route.
    #[must_use]
    pub fn with_route(self, route: Route) -> Self {
        Self { host: self.host.with_detour(route.detour.clone()), route, ..self }
    }

    /// Returns the text ", through the proxy ADDRESS" if the last connection went through a proxy, and otherwise an
    /// empty string.
    pub fn describe_route(&self) -> String {
        self.route.proxy().map(|proxy| format!(", through {proxy}")).unwrap_or_default()
    }

    /// Returns the server that gets all requests, whatever host their URIs name.
    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// Closes the connections that are not in use.
    pub fn close_idle(&self) {
        lock(&self.idle).clear();
    }

    /// Sends a request, and returns the whole response.
    ///
    /// If an old connection fails or is slow, only a GET is resent on a new connection. Every lock operation starts
    /// with a GET, so the write that follows gets a connection that has just worked.
    ///
    /// If a response through a proxy has the status 403, the pool may try a direct connection. If it can open one, it
    /// sends the request again on that connection, and stops using the proxy.
    ///
    /// # Errors
    ///
    /// `Denied` if TLS fails, and `Unavailable` if there is no response.
    pub async fn send(&self, request: &Request<Bytes>) -> Result<Response<Bytes>> {
        let response = self.send_once(request).await?;
        let is_denied_through_proxy =
            response.status() == StatusCode::FORBIDDEN && response.extensions().get::<Proxied>().is_some();
        if !is_denied_through_proxy {
            return Ok(response);
        }
        // The direct connection gets only half of the request timeout, so that the caller's timeout leaves time to send
        // the request again.
        let direct = within(self.timeouts.request() / 2, self.connect_directly(self.timeouts.connect_deadline()));
        let Some(connection) = self.route.reconsider(direct).await else { return Ok(response) };
        let exchanged = self.exchange(connection, request).await?;
        Ok(self.finish(exchanged))
    }

    async fn send_once(&self, request: &Request<Bytes>) -> Result<Response<Bytes>> {
        let exchanged = match self.take_idle() {
            Some(old) if request.method() == Method::GET => self.exchange_hedged(old, request).await?,
            Some(old) => self.exchange(old, request).await?,
            None => self.exchange_on_new_connection(request).await?,
        };
        Ok(self.finish(exchanged))
    }

    /// Sends a read on `old`, and also on a new connection if `old` fails or is slow. If both fail, returns the later
    /// error.
    async fn exchange_hedged(&self, old: Connection, request: &Request<Bytes>) -> Result<Exchanged> {
        let on_new = async {
            let result = self.exchange_on_new_connection(request).await;
            // The other idle connections may be dead too.
            self.close_idle();
            let mut exchanged = result?;
            exchanged.response.extensions_mut().insert(Reconnected);
            Ok(exchanged)
        };
        let attempts = vec![self.exchange(old, request).boxed(), on_new.boxed()];
        let delay = HEDGE_DELAY.min(self.timeouts.request() / 2);
        first_success(attempts, delay).await.map_err(|mut errors| errors.pop().expect("both attempts have failed"))
    }

    async fn exchange_on_new_connection(&self, request: &Request<Bytes>) -> Result<Exchanged> {
        let connection = self.connect().await?;
        report_progress();
        self.exchange(connection, request).await
    }

    /// Puts a reusable connection back into the pool, and returns the response.
    fn finish(&self, exchanged: Exchanged) -> Response<Bytes> {
        if let Some(connection) = exchanged.reusable {
            lock(&self.idle).push(connection);
        }
        exchanged.response
    }

    /// Sends a request on a dedicated connection, and returns once the response has started.
    ///
    /// # Errors
    ///
    /// As for [`send`](Self::send).
    pub async fn open_stream(&self, request: &Request<Bytes>) -> Result<Response<Incoming>> {
        let limit = self.timeouts.request();
        let mut connection = self.connect().await?;
        within(limit, self.start(&mut connection, request)).await
    }

    fn take_idle(&self) -> Option<Connection> {
        let uses_proxy = self.route.proxy().is_some();
        let mut idle = lock(&self.idle);
        idle.retain(|connection| !connection.sender.is_closed() && connection.is_proxied == uses_proxy);
        idle.pop()
    }

    async fn connect(&self) -> Result<Connection> {
        let deadline = self.timeouts.connect_deadline();
        let connected =
            self.route.connect(self.connect_directly(deadline), |proxy| self.connect_through(proxy, deadline));
        connected.await.map_err(Error::without_effect)
    }

    async fn connect_through(&self, proxy: &Proxy, deadline: Deadline) -> Result<Connection> {
        let mut stream = proxy.tunnel(&self.endpoint.address, deadline).await?;
        if let Some(tls) = &self.tls {
            (stream, _) = deadline.run("the server", stream.start_tls(tls)).await?;
        }
        Ok(Connection { is_proxied: true, ..Connection::new(stream).await? })
    }

    /// Connects without a proxy. If the host has several addresses and there is no TLS, first probes each address on a
    /// separate connection.
    async fn connect_directly(&self, deadline: Deadline) -> Result<Connection> {
        let has_probed = &AtomicBool::new(false);
        let attempt = |address, has_others| async move {
            if has_others && self.tls.is_none() {
                let connection = self.open(address).await?;
                has_probed.store(true, Ordering::Relaxed);
                self.probe(connection).await?;
            }
            self.open(address).await
        };
        let mut result = self.host.connect(deadline, attempt).await;
        if result.is_err() && has_probed.load(Ordering::Relaxed) {
            // A reverse proxy in front of the server may drop the probe but forward other requests. So try again
            // without a probe.
            result = self.host.connect(deadline, |address, _| self.open(address)).await;
        }
        result
    }

    /// Checks that a server responds to a request. A dead server may still accept connections, and without a TLS
    /// handshake, only a response shows that the server works.
    async fn probe(&self, connection: Connection) -> Result<()> {
        let request = Request::options("*").body(Bytes::new()).expect("the request is valid");
        let exchanged = self.exchange(connection, &request).await?;
        match exchanged.response.status() {
            StatusCode::BAD_GATEWAY | StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT => {
                Err(Error::new(ErrorKind::Unavailable, "the proxy has no server"))
            }
            _ => Ok(()),
        }
    }

    async fn open(&self, address: SocketAddr) -> Result<Connection> {
        Connection::new(Stream::connect(address, self.tls.as_ref()).await?).await
    }

    /// Sends a request, and reads the whole response.
    async fn exchange(&self, mut connection: Connection, request: &Request<Bytes>) -> Result<Exchanged> {
        let mut limit = self.timeouts.response();
        if request.extensions().get::<Overlap>().is_some() {
            // This upload waits for the other one, which may have to connect first.
            limit += self.timeouts.get().connect_timeout;
        }
        within(limit, async {
            let response = self.start(&mut connection, request).await?;
            let mut response = read_response(response, request.extensions().get().copied()).await?;
            if connection.is_proxied {
                response.extensions_mut().insert(Proxied);
            }
            // MinIO closes the connection after a response with the status 412, without announcing that it will.
            let is_reusable = response.status() != StatusCode::PRECONDITION_FAILED
                && response.extensions().get::<Discarded>().is_none()
                && connection.sender.ready().await.is_ok();
            let reusable = if is_reusable { Some(connection) } else { None };
            Ok(Exchanged { response, reusable })
        })
        .await
    }

    /// Sends a request, and returns as soon as the head of the response has arrived.
    async fn start(&self, connection: &mut Connection, request: &Request<Bytes>) -> Result<Response<Incoming>> {
        let (mut head, content) = request.clone().into_parts();
        head.uri = head.uri.path_and_query().cloned().map(Into::into).unwrap_or_default();
        head.headers.entry(HOST).or_insert_with(|| self.endpoint.authority.parse().expect("it is part of a URI"));
        head.headers.insert(USER_AGENT, HeaderValue::from_static(concat!("fencelock/", env!("CARGO_PKG_VERSION"))));
        if head.method == Method::GET {
            head.headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("identity"));
            head.headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
        } else {
            head.headers.insert(CONTENT_LENGTH, content.len().into());
        }
        let body = match head.extensions.remove::<Overlap>() {
            Some(overlap) => overlap.body(content),
            None => Full::new(content).boxed_unsync(),
        };

        let response = connection.sender.send_request(Request::from_parts(head, body)).await;
        response.map_err(|error| {
            let cause = connection.status.failure().unwrap_or_else(|| unavailable(&error));
            cause.with_possible_effect()
        })
    }
}

/// Limits the time of a request.
///
/// # Errors
///
/// The request's error, or `Unavailable` after `limit`.
pub async fn within<T>(limit: Duration, request: impl Future<Output = Result<T>>) -> Result<T> {
    let timed_out = |_| Err(Error::new(ErrorKind::Unavailable, format!("no response within {limit:?}")));
    timeout(limit, request).await.unwrap_or_else(timed_out)
}

fn unavailable(error: &(dyn std::error::Error + 'static)) -> Error {
    Error::new(ErrorKind::Unavailable, with_causes(error))
}
