//! Connects to one server: tries its addresses, directly or through the TLS tunnel, within the connect timeouts.
use std::io;
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Clock, Error, ErrorKind, Result, Timeouts};
use lock_net::{CredentialSet, RemoteHost, Stream, first_success};
use tokio::time::{Instant, sleep, timeout};
use zookeeper_client::{Acls, Client, Connector, SessionInfo};

use crate::config::{Access, Acl};
use crate::connection::authentication::with_login;
use crate::connection::failure::Failure;
use crate::connection::screening::Screening;
use crate::connection::tls_tunnel::Tunnel;
use crate::connection::{Connection, Endpoint, Route, reactor, tls};
use crate::error::{classify, is_retryable};

/// The lower bound of the connection timeout. It lets a busy server stall for 500 ms.
///
/// The connection timeout is how long a server may be unresponsive before its connection is replaced. Within its
/// bounds, it is a sixth of the session timeout, which leaves time to try several servers.
const MIN_CONNECTION_TIMEOUT: Duration = Duration::from_secs(1);

/// The upper bound of the connection timeout, unless 3/5 of `op_timeout` is longer.
const MAX_CONNECTION_TIMEOUT: Duration = Duration::from_secs(3);

/// How long the short attempts to connect run alone. After this delay a long attempt starts beside them, and that
/// attempt may take the whole `connect_timeout`.
const LONG_ATTEMPT_DELAY: Duration = Duration::from_secs(1);

/// The settings of one session's connections. This type does not implement `Debug`, because the connector would print
/// the SASL password.
#[derive(Clone)]
pub(crate) struct Dialer {
    connector: Connector,
    /// Whether `connector` has TLS settings. Without them, TLS needs the tunnel.
    has_tls_options: bool,
    pub(crate) access: Arc<Access>,
    pub(crate) credentials: CredentialSet,
    screening: Arc<Screening>,
    /// How long a server may be unresponsive before its connection is replaced.
    connection_timeout: Duration,
    /// The client's limit for opening a connection, with all retries.
    connect_timeout: Duration,
    clock: Clock,
    pub(crate) acls: Acls<'static>,
    /// A probable cause to report if the server denies a request.
    pub(crate) password_hint: Option<&'static str>,
}

/// Why a connection over one route has failed.
pub(crate) enum ConnectError {
    Client(zookeeper_client::Error),
    /// The TLS tunnel has failed. That is local, and not the server's fault.
    Tunnel(io::Error),
}

impl Dialer {
    /// Creates the settings for a session with the `wanted` timeout.
    pub(crate) async fn new(
        access: Arc<Access>,
        #[cfg_attr(not(feature = "tls-aws-lc-rs"), expect(unused_variables, reason = "the tunnel runs TLS"))]
        certificates: &tls::Certificates,
        screening: Arc<Screening>,
        credentials: CredentialSet,
        timeouts: Timeouts,
        clock: Clock,
        wanted: Duration,
    ) -> Result<Self> {
        reactor::check_usable()?;
        if let Some(tls) = &access.tls {
            tls::check_supported(tls)?;
        }
        let mut connector = Client::connector().with_fail_eagerly();
        #[cfg_attr(not(feature = "tls-aws-lc-rs"), expect(unused_mut, reason = "the tunnel runs TLS"))]
        let mut has_tls_options = false;
        #[cfg(feature = "tls-aws-lc-rs")]
        if access.tls.is_some() {
            lock_net::ensure_default_provider();
            let loader = credentials.tls.clone();
            let options = lock_core::read_files(move || tls::read_options(&loader)).await;
            if let Some(options) = certificates.options.update(options)? {
                connector = connector.with_tls(options);
                has_tls_options = true;
            }
        }
        if let Some(login) = &credentials.login {
            connector = with_login(connector, login, access.uses_sasl)?;
        }

        let longest = MAX_CONNECTION_TIMEOUT.max(timeouts.op_timeout * 3 / 5);
        Ok(Self {
            connector,
            has_tls_options,
            connection_timeout: (wanted / 6).clamp(MIN_CONNECTION_TIMEOUT, longest),
            connect_timeout: timeouts.connect_timeout,
            acls: if access.acl() == Acl::Digest { Acls::creator_all() } else { Acls::anyone_all() },
            password_hint: credentials.login.as_ref().and_then(|login| login.hint),
            access,
            credentials,
            screening,
            clock,
        })
    }

    /// Returns settings that also accept a server without a quorum.
    pub(crate) fn allowing_read_only(&self) -> Self {
        Self { connector: self.connector.clone().with_readonly(true), ..self.clone() }
    }

    /// Returns settings that resume `session` instead of opening a new one.
    pub(crate) fn resume(&self, session: &SessionInfo) -> Self {
        Self { connector: self.connector.clone().with_session(session.clone()), ..self.clone() }
    }

    /// Connects over `route`, either directly or through a tunnel, and requests the `wanted` session timeout.
    pub(crate) async fn connect(&self, route: Route, wanted: Duration) -> Result<Connection, ConnectError> {
        let connector = self.connector.clone().with_connection_timeout(route.timeout);
        let (address, tls) = match route.endpoint.clone() {
            Endpoint::Direct(endpoint) => {
                let connect = Box::pin(connector.with_session_timeout(wanted).connect(&endpoint));
                // A direct connection has no transport to keep alive, hence the `()`.
                return Connection::establish(connect, (), route, self.clock.now()).await.map_err(ConnectError::Client);
            }
            Endpoint::Tunnel(address, tls) => (address, tls),
        };

        // The route needs a tunnel: open the TLS stream here, and let the client crate connect to the tunnel's port.
        let server = timeout(route.timeout, Stream::connect(address, Some(&tls))).await;
        let Ok(Ok(server)) = server else { return Err(ConnectError::Client(zookeeper_client::Error::ConnectionLoss)) };
        let tunnel = Arc::new(Tunnel::open(server, wanted).await.map_err(ConnectError::Tunnel)?);
        let endpoint = format!("tcp://{}", tunnel.address);
        let connect = Box::pin(connector.with_session_timeout(tunnel.secret_timeout).connect(&endpoint));
        match Connection::establish(connect, Arc::clone(&tunnel), route, self.clock.now()).await {
            Err(_) if !tunnel.has_client() => {
                Err(ConnectError::Tunnel(io::Error::other("the client crate could not connect to it")))
            }
            result => result.map_err(ConnectError::Client),
        }
    }

    /// Connects to any address of a server, and retries for as long as the server is unresponsive.
    ///
    /// The client crate uses the same timeout for connecting and for detecting a dead connection, and no single value
    /// suits both. So two kinds of attempts run concurrently. Repeated attempts with a short timeout recover quickly
    /// when one of them is stuck. One attempt with a long timeout succeeds even if DNS or the handshake is slow.
    pub(crate) async fn open(&self, host: &RemoteHost, server: usize, wanted: Duration) -> Result<Connection, Failure> {
        let short = async {
            loop {
                match self.attempt(host, server, wanted, self.connection_timeout).await {
                    Err(Failure::Unresponsive) => {}
                    result => return result,
                }
            }
        };
        let long = async {
            sleep(LONG_ATTEMPT_DELAY).await;
            // The client crate ignores a connection timeout above 3/5 of the session timeout.
            self.attempt(host, server, wanted, self.connect_timeout.min(wanted * 3 / 5)).await
        };
        tokio::select! {
            biased;
            result = short => result,
            Ok(connection) = long, if self.connect_timeout > self.connection_timeout => Ok(connection),
        }
    }

    async fn attempt(
        &self,
        host: &RemoteHost,
        server: usize,
        wanted: Duration,
        timeout: Duration,
    ) -> Result<Connection, Failure> {
        let stall_timeout = if timeout > self.connection_timeout { Some(self.connection_timeout) } else { None };
        let route = |endpoint: Endpoint| Route { server, endpoint, timeout, stall_timeout };

        let crate_runs_tls = self.has_tls_options && !host.has_detour();
        if crate_runs_tls {
            // The client crate verifies the certificate against the name that it connects to. So it gets the host name
            // rather than an address, and resolves the name itself.
            let endpoint = Endpoint::Direct(format!("tcp+tls://{}", host.address()));
            if let Some(connection) = self.try_route(route(endpoint), wanted).await? {
                return Ok(connection);
            }
        }

        // Try each address of the host. If `crate_runs_tls` is set, the attempt above has already failed, and the code
        // below only diagnoses the cause.
        let loaded = self.credentials.tls.load_standard(self.access.tls.as_ref(), &host.address().host).await;
        let tls = &loaded.map_err(Failure::Rejected)?.map(Arc::new);
        let addresses = host.resolve().await.map_err(Failure::Unreachable)?;
        let attempts = addresses.into_iter().map(|address| async move {
            let endpoint = match tls {
                Some(tls) => Endpoint::Tunnel(address, Arc::clone(tls)),
                None => {
                    self.screening.check(address, timeout).await?;
                    Endpoint::Direct(format!("tcp://{address}"))
                }
            };
            if !crate_runs_tls && let Some(connection) = self.try_route(route(endpoint), wanted).await? {
                return Ok(connection);
            }
            Err(Failure::diagnose(address, tls.as_deref(), self.connection_timeout).await)
        });
        first_success(attempts.collect(), RemoteHost::ATTEMPT_DELAY).await.map_err(Failure::most_informative)
    }

    /// Connects over `route`. Returns `None` if that fails and the client crate does not report the cause.
    async fn try_route(&self, route: Route, wanted: Duration) -> Result<Option<Connection>, Failure> {
        let deadline = Instant::now() + route.timeout;
        match self.connect(route, wanted).await {
            Ok(connection) => Ok(Some(connection)),
            Err(ConnectError::Tunnel(cause)) => {
                let message = format!("cannot use a loopback port for TLS: {cause}");
                Err(Failure::Unreachable(Error::new(ErrorKind::Unavailable, message).lasting()))
            }
            Err(ConnectError::Client(error)) if !is_retryable(&error) => {
                Err(Failure::Rejected(classify(error).with_rejection_hint(self.password_hint)))
            }
            Err(_) if Instant::now() >= deadline => Err(Failure::Unresponsive),
            Err(_) => Ok(None),
        }
    }
}
