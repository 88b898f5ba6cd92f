//! Connection settings, and a single attempt to connect to one server.
use std::fmt;
use std::io::ErrorKind::{BrokenPipe, ConnectionReset};
use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::read_pem;
use lock_core::{Address, BootTime, Error, ErrorKind, Result, Secret, Tls, read_files};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use zookeeper_client::{Acls, Client, Connector, SaslOptions, SessionInfo, TlsOptions};

use crate::config::{Access, Acl};
use crate::connection::Connection;
use crate::error::{classify, is_retryable};

/// The bounds on how long a server may be unresponsive before its connection is replaced. Between them it is a sixth of
/// the session timeout, which leaves time to try several servers. A busy server can stall for 500 ms, and callers time
/// out after 5 s by default.
const CONNECTION_TIMEOUT: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(3));

/// The settings of one session's connections. Not `Debug`: the connector would print the SASL password.
#[derive(Clone)]
pub(crate) struct Dialer {
    connector: Connector,
    access: Arc<Access>,
    connection_timeout: Duration,
    pub(crate) acls: Acls<'static>,
    /// A probable cause to report if the server denies a request.
    pub(crate) password_hint: Option<&'static str>,
}

/// Why a server provided no usable session.
#[derive(Clone)]
pub(crate) enum Failure {
    Unreachable(String),
    Unresponsive,
    Closed { is_secure: bool },
    TimeoutTooShort,
    Rejected(Error),
}

impl Dialer {
    /// Reads the current credentials and certificates, for a session with the `wanted` timeout.
    pub(crate) async fn new(access: &Arc<Access>, wanted: Duration) -> Result<Self> {
        let access = Arc::clone(access);
        read_files(move || {
            let connection_timeout = (wanted / 6).clamp(CONNECTION_TIMEOUT.0, CONNECTION_TIMEOUT.1);
            let mut connector = Client::connector().with_connection_timeout(connection_timeout).with_fail_eagerly();
            if let Some(tls) = &access.tls {
                connector = connector.with_tls(options(tls)?);
            }
            let mut password_hint = None;
            if let Some((user, password)) = &access.login {
                let (password, hint) = password.read_with_hint()?;
                password_hint = hint;
                connector = if access.uses_sasl {
                    connector.with_sasl(sasl(user, password.expose())?)
                } else {
                    let login = Secret::new(format!("{user}:{}", password.expose()));
                    connector.with_auth("digest", login.expose().as_bytes())
                };
            }
            let acls = if access.acl() == Acl::Digest { Acls::creator_all() } else { Acls::anyone_all() };
            Ok(Self { connector, access, connection_timeout, acls, password_hint })
        })
        .await
    }

    /// Returns settings with the current SASL password, if it can be read. A session must keep its password in the
    /// `digest` scheme, where that is a part of the identity that owns its znodes.
    pub(crate) async fn refreshed(&self, wanted: Duration) -> Self {
        if self.access.uses_sasl
            && let Ok(refreshed) = Self::new(&self.access, wanted).await
        {
            return refreshed;
        }
        self.clone()
    }

    /// Returns settings that also accept a server without a quorum.
    pub(crate) fn allowing_read_only(&self) -> Self {
        Self { connector: self.connector.clone().with_readonly(true), ..self.clone() }
    }

    /// Returns settings that resume `session` instead of opening a new one.
    pub(crate) fn resume(&self, session: &SessionInfo) -> Self {
        Self { connector: self.connector.clone().with_session(session.clone()), ..self.clone() }
    }

    pub(crate) async fn connect(
        &self,
        servers: &[Address],
        server: usize,
        wanted: Duration,
        now: BootTime,
    ) -> Result<Connection, zookeeper_client::Error> {
        let connector = self.connector.clone().with_session_timeout(wanted);
        let address = format!("{}://{}", if self.access.tls.is_some() { "tcp+tls" } else { "tcp" }, servers[server]);
        Connection::establish(Box::pin(connector.connect(&address)), server, now).await
    }

    /// Connects, and diagnoses a failure, since the client crate does not report its cause.
    pub(crate) async fn open(
        &self,
        servers: &[Address],
        server: usize,
        wanted: Duration,
        now: BootTime,
    ) -> Result<Connection, Failure> {
        let started = Instant::now();
        match self.connect(servers, server, wanted, now).await {
            Ok(connection) => return Ok(connection),
            Err(error) if !is_retryable(&error) => {
                return Err(Failure::Rejected(classify(error).with_rejection_hint(self.password_hint)));
            }
            Err(_) if started.elapsed() >= self.connection_timeout => return Err(Failure::Unresponsive),
            Err(_) => {}
        }
        let Address { host, port } = &servers[server];
        Err(match timeout(self.connection_timeout, TcpStream::connect((host.as_str(), *port))).await {
            Ok(Err(error)) if !matches!(error.kind(), ConnectionReset | BrokenPipe) => {
                Failure::Unreachable(error.to_string())
            }
            Ok(_) => Failure::Closed { is_secure: self.access.tls.is_some() },
            Err(_) => Failure::Unresponsive,
        })
    }
}

impl Failure {
    /// Returns whether waiting can help, as it does when the server is paused or electing a leader.
    pub(crate) fn may_clear_soon(&self) -> bool {
        matches!(self, Self::Unresponsive | Self::Closed { .. } | Self::TimeoutTooShort)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreachable(cause) => f.write_str(cause),
            Self::Unresponsive => f.write_str("no response"),
            Self::Closed { is_secure } => write!(
                f,
                "connection closed (this host has reached the server's maxClientCnxns, 60 by default, or the server \
                 has no quorum, or {})",
                if *is_secure { "the TLS handshake failed" } else { "it requires TLS" },
            ),
            Self::TimeoutTooShort => f.write_str("its maxSessionTimeout is too low"),
            Self::Rejected(error) => error.fmt(f),
        }
    }
}

/// Rejects the credentials that the client crate encodes incorrectly, which would look like a wrong password. It does
/// not escape the user, and hashes UTF-8 where the server expects Latin-1.
fn sasl(user: &str, password: &str) -> Result<SaslOptions> {
    let is_latin1 = |text: &str| !text.is_ascii() && text.chars().all(|character| character <= '\u{ff}');
    if user.contains(['"', '\\']) || is_latin1(user) || is_latin1(password) {
        let message = "invalid SASL credentials: expected ASCII, and no double quote or backslash in the user";
        return Err(Error::new(ErrorKind::InvalidConfig, message));
    }
    Ok(SaslOptions::digest_md5(user.to_owned(), password.to_owned()).into())
}

fn options(tls: &Tls) -> Result<TlsOptions> {
    let trusted = match tls.ca() {
        Some(file) => read_pem(file)?,
        None => {
            let certificates = rustls_native_certs::load_native_certs().certs;
            certificates.into_iter().map(|it| pem::encode(&pem::Pem::new("CERTIFICATE", it.to_vec()))).collect()
        }
    };
    // The parser's own error can quote a private key.
    let invalid = |option: &str| {
        let message = format!("invalid PEM file for {option}: expected certificates or an unencrypted key");
        Error::new(ErrorKind::InvalidConfig, message)
    };
    let options = TlsOptions::new().with_pem_ca(&trusted).map_err(|_| invalid("ca"))?;
    match tls.identity() {
        None => Ok(options),
        Some((certificate, key)) => {
            options.with_pem_identity(&read_pem(certificate)?, &read_pem(key)?).map_err(|_| invalid("cert or key"))
        }
    }
}
