//! Opens and authenticates the connection to a member.
use std::future::ready;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Channel, Client, ConnectOptions};
use hyper_util::rt::TokioIo;
use lock_core::internal::ConnectionLog;
use lock_core::{Error, ErrorKind, Result, Secret, Tls};
use lock_net::{Authenticator, Login, RemoteHost, SharedTimeouts, Stream, TlsClient};
use tonic::transport::Endpoint;

use crate::config::Access;
use crate::connection::{Auth, Connection};
use crate::error::{classify_authentication, explained, is_auth_disabled, is_out_of_service};

/// How often a silent connection is pinged while it is in use, for a watch for example. Servers close connections that
/// are pinged more often than every 5 s.
const PING: Duration = Duration::from_secs(6);

/// The shortest timeout for the response to a ping.
const MIN_PING_TIMEOUT: Duration = Duration::from_secs(3);

/// The connection settings that all members share.
pub(crate) struct Dialer {
    pub(crate) access: Arc<Access>,
    pub(crate) timeouts: SharedTimeouts,
    pub(crate) log: ConnectionLog,
    authenticator: Authenticator,
}

impl Dialer {
    pub(crate) fn new(access: Arc<Access>) -> Self {
        let (user, password) = access.login.clone().unzip();
        let authenticator = Authenticator::new(user.map(Secret::new), password);
        Self { access, timeouts: SharedTimeouts::default(), log: ConnectionLog::default(), authenticator }
    }

    pub(crate) fn tls(&self) -> Option<&Tls> {
        self.access.tls.as_ref()
    }

    pub(crate) async fn dial(&self, host: &RemoteHost) -> Result<Arc<Connection>> {
        match self.authenticator.authenticate(&self.timeouts, |login| self.open(host, login)).await {
            Ok(connection) => Ok(Arc::new(connection)),
            Err(error) => {
                self.log.failed(&error.clone().in_context(format_args!("etcd at {}", host.address())));
                // No request about a lock was sent.
                Err(error.without_effect())
            }
        }
    }

    async fn open(&self, host: &RemoteHost, login: Option<Login>) -> Result<Connection> {
        let tls = &TlsClient::load(self.tls(), &host.address().host).await?.map(|tls| tls.with_alpn("h2"));
        let endpoint = &self.endpoint(host)?;
        let login = login.as_ref();
        let attempt = |address, _| async move {
            let stream = Stream::connect(address, tls.as_ref()).await?;
            let status = stream.status();
            let (client, auth) =
                handshake(endpoint, stream, login).await.map_err(|error| status.failure().unwrap_or(error))?;
            Ok(Connection::new(client, auth, status))
        };
        host.connect(self.timeouts.connect_deadline(), attempt).await
    }

    fn endpoint(&self, host: &RemoteHost) -> Result<Endpoint> {
        let address = host.address();
        let invalid = |_| Error::new(ErrorKind::InvalidConfig, "invalid host: expected a DNS name or an IP address");
        let scheme = if self.tls().is_some() { "https" } else { "http" };
        let origin = Endpoint::from_shared(format!("{scheme}://{address}")).map_err(invalid)?;
        // With `https` here, tonic would add a second layer of TLS.
        Ok(Endpoint::from_shared(format!("http://{address}"))
            .map_err(invalid)?
            .origin(origin.uri().clone())
            .http2_keep_alive_interval(PING)
            .keep_alive_timeout(MIN_PING_TIMEOUT.max(self.timeouts.get().op_timeout * 3 / 5))
            // Servers close idle connections that are pinged at all.
            .keep_alive_while_idle(false))
    }
}

/// Starts gRPC on a stream, and waits for a first response.
async fn handshake(endpoint: &Endpoint, stream: Stream, login: Option<&Login>) -> Result<(Client, Auth)> {
    // tonic must not reconnect: a new connection needs new addresses, certificates and credentials.
    let mut stream = Some(TokioIo::new(stream));
    let connector =
        tower::service_fn(move |_| ready(stream.take().ok_or_else(|| io::Error::other("the connection was closed"))));
    let channel = endpoint.connect_with_connector(connector).await.map_err(|error| explained(error.into()))?;
    // Without a required leader, a partitioned member would keep watches that never report anything.
    let options = ConnectOptions::new().with_require_leader(true).with_auto_token_refresh(true);
    let mut client = Client::from_channel(Channel::Tonic(channel), Some(options)).await.map_err(explained)?;
    let Some(login) = login else {
        return match client.status().await {
            Err(error) if is_out_of_service(&error) => Err(explained(error)),
            // The request may be denied or unsupported, which still shows that a server is there.
            _ => Ok((client, Auth::NoCredentials)),
        };
    };
    match client.update_user(Some((login.required_user()?.to_owned(), login.password.expose().to_owned()))).await {
        Ok(()) => Ok((client, Auth::Password)),
        Err(error) if is_auth_disabled(&error) => Ok((client, Auth::Disabled)),
        Err(error) => Err(classify_authentication(error, &login.password).with_rejection_hint(login.hint)),
    }
}
