//! Opens a connection to a member: TCP, TLS, HTTP/2 with its pings, and then authentication.
use std::future::ready;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use lock_core::internal::ConnectionLog;
use lock_core::{Error, ErrorKind, Result, Tls};
use lock_net::{CredentialSet, RemoteHost, SharedTimeouts, Stream};
use tonic::transport::{Channel, Endpoint};

use crate::config::Access;
use crate::connection::Connection;
use crate::connection::authentication::AuthTokens;
use crate::error::classify;

/// How often a connection without traffic is pinged while it is in use, for example by a watch. Servers close
/// connections that are pinged more often than every 5 s.
const PING_INTERVAL: Duration = Duration::from_secs(6);

/// The shortest timeout for the response to a ping.
const MIN_PING_TIMEOUT: Duration = Duration::from_secs(3);

/// The connection settings that all members share.
pub(crate) struct Dialer {
    pub(crate) access: Arc<Access>,
    pub(crate) timeouts: SharedTimeouts,
    pub(crate) log: ConnectionLog,
    pub(crate) tokens: Arc<AuthTokens>,
}

impl Dialer {
    /// Creates a dialer. The configured user must be allowed to read `readable_key`, which is read to test auth tokens.
    pub(crate) fn new(access: Arc<Access>, readable_key: String) -> Self {
        let timeouts = SharedTimeouts::default();
        let tokens = Arc::new(AuthTokens::new(&access, timeouts.clone(), readable_key));
        Self { access, timeouts, log: ConnectionLog::default(), tokens }
    }

    pub(crate) fn tls(&self) -> Option<&Tls> {
        self.access.tls.as_ref()
    }

    pub(crate) async fn dial(&self, host: &RemoteHost) -> Result<Arc<Connection>> {
        let open = |credentials| self.open(host, credentials);
        let check = |connection: Connection| async move {
            self.tokens.check_permissions(&connection.client).await?;
            Ok(connection)
        };
        match self.tokens.authenticator.authenticate(&self.timeouts, open, check).await {
            Ok(connection) => Ok(Arc::new(connection)),
            Err(error) => {
                self.log.failed(&error.clone().in_context(format_args!("etcd at {}", host.address())));
                // The failure had no effect on any lock, since no request about a lock was sent.
                Err(error.without_effect())
            }
        }
    }

    async fn open(&self, host: &RemoteHost, credentials: CredentialSet) -> Result<Connection> {
        let tls = credentials.tls.load(self.tls(), &host.address().host).await?;
        let tls = &tls.map(|tls| tls.with_alpn("h2"));
        let endpoint = &self.endpoint(host)?;
        let login = credentials.login.as_ref();
        let attempt = |address, _| async move {
            let stream = Stream::connect(address, tls.as_ref()).await?;
            let status = stream.status();
            let open = async {
                let channel = channel(endpoint, stream).await?;
                Connection::open(channel, status.clone(), &self.tokens, login).await
            };
            // If the stream itself has failed, its error is more precise than the one from gRPC.
            open.await.map_err(|error| status.failure().unwrap_or(error))
        };
        host.connect(self.timeouts.connect_deadline(), attempt).await
    }

    fn endpoint(&self, host: &RemoteHost) -> Result<Endpoint> {
        let address = host.address();
        let invalid = |_| Error::new(ErrorKind::InvalidConfig, "invalid host: expected a DNS name or an IP address");
        let scheme = if self.tls().is_some() { "https" } else { "http" };
        let origin = Endpoint::from_shared(format!("{scheme}://{address}")).map_err(invalid)?;
        let ping_timeout = MIN_PING_TIMEOUT.max(self.timeouts.get().op_timeout * 3 / 5);
        // The endpoint uses `http` even with TLS, because the stream is already encrypted. With `https`, tonic would
        // add a second layer of TLS. Only the origin has the real scheme.
        Ok(Endpoint::from_shared(format!("http://{address}"))
            .map_err(invalid)?
            .origin(origin.uri().clone())
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(ping_timeout)
            // A server closes an idle connection if it is pinged, no matter how rarely.
            .keep_alive_while_idle(false))
    }
}

/// Starts gRPC on a stream.
async fn channel(endpoint: &Endpoint, stream: Stream) -> Result<Channel> {
    // The connector returns the stream once, and fails after that. tonic must not reconnect by itself, because the
    // addresses, certificates and credentials have to be loaded again for each new connection.
    let mut stream = Some(TokioIo::new(stream));
    let connector = tower::service_fn(move |_| match stream.take() {
        Some(stream) => ready(Ok(stream)),
        None => ready(Err(io::Error::other("the connection was closed"))),
    });
    endpoint.connect_with_connector(connector).await.map_err(|error| classify(error.into()))
}
