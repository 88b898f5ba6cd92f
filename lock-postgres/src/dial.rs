//! Opens an authenticated connection to the primary.
use std::future::pending;
use std::net::SocketAddr;
use std::path::PathBuf;

use lock_core::internal::is_plain_role;
use lock_core::{Error, ErrorKind, Result};
use lock_net::{
    Authenticator, ConnectionLog, CredentialSet, Deadline, Login, RemoteHost, SharedTimeouts, Stream, TooLarge,
    is_bad_signature, is_tls_failure,
};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_postgres::config::{ChannelBinding, SslMode};
use tokio_postgres::error::SqlState;
use tokio_util::task::TaskTracker;

use crate::config::Endpoint;
use crate::connection::{Connection, Notifications};
use crate::environment::Environment;
use crate::error::{ConnectionLimit, classify_startup, has_code};
use crate::pending_logins::PendingLogins;
use crate::server_check::check_server;
use crate::tls::{Handshake, TlsPolicy};
use crate::transport::Transport;
use crate::{PostgresConfig, permissions, primary};

/// The settings and tasks that all connections of a backend share.
pub(crate) struct Dialer {
    pub(crate) config: PostgresConfig,
    pub(crate) environment: Environment,
    pub(crate) timeouts: SharedTimeouts,
    /// The last time that a connection was refused because the server or the role had too many connections.
    pub(crate) limit_reached: watch::Sender<Option<Instant>>,
    pub(crate) log: ConnectionLog,
    /// The I/O tasks of the connections.
    pub(crate) tasks: TaskTracker,
    hosts: Vec<Host>,
    authenticator: Authenticator,
}

enum Host {
    Tcp(RemoteHost),
    Unix(PathBuf),
}

#[derive(Clone, PartialEq, Eq)]
enum Socket {
    Tcp(SocketAddr),
    Unix(PathBuf),
}

/// What a stream connects to.
#[derive(PartialEq, Eq)]
struct Target {
    /// The configured name of the server.
    server: String,
    socket: Socket,
}

/// The parameters of one attempt to connect.
#[derive(Clone, Copy)]
struct Attempt<'a> {
    tls: &'a TlsPolicy,
    credentials: &'a CredentialSet,
    notifications: Option<&'a Notifications>,
    pending_logins: &'a PendingLogins<Target>,
    deadline: Deadline,
}

impl Dialer {
    pub(crate) fn new(config: PostgresConfig) -> Self {
        let hosts = config.endpoints.iter().cloned().map(|endpoint| match endpoint {
            Endpoint::Tcp(address) => Host::Tcp(RemoteHost::new(address)),
            Endpoint::Unix(path) => Host::Unix(path),
        });
        let environment = Environment::of(&config);
        let tls = environment.tls.as_ref().ok().and_then(|policy| policy.settings.clone());
        Self {
            environment,
            timeouts: SharedTimeouts::default(),
            limit_reached: watch::Sender::default(),
            log: ConnectionLog::default(),
            tasks: TaskTracker::new(),
            hosts: hosts.collect(),
            authenticator: Authenticator::new(config.user.clone(), config.password.clone(), tls),
            config,
        }
    }

    /// Connects to the primary.
    pub(crate) async fn dial(&self, notifications: Option<&Notifications>) -> Result<Connection> {
        let find_writable = async |credentials: CredentialSet| {
            let pending_logins = PendingLogins::new();
            let attempt = self.new_attempt(&credentials, notifications, &pending_logins)?;
            lock_net::find_writable(self.hosts.len(), |index| self.open_host(index, attempt)).await
        };
        let check = |mut writable: Vec<Connection>| async move {
            permissions::check(&mut writable[0], &self.config.schema, self.timeouts.request()).await?;
            Ok(writable)
        };
        let connect = async {
            let writable = self.authenticator.authenticate(&self.timeouts, find_writable, check).await?;
            primary::choose(writable, self.timeouts.request()).await
        };
        connect.await.map_err(|error| self.report_failure(error))
    }

    /// Records and logs a failure to connect, and returns the error for the caller.
    fn report_failure(&self, error: Error) -> Error {
        if error.has_marker::<ConnectionLimit>() {
            self.limit_reached.send_replace(Some(Instant::now()));
        }
        let error = self.environment.explain(error);
        self.log.failed(&error);
        error.without_effect()
    }

    /// Connects to the host with this index, if it accepts writes.
    pub(crate) async fn dial_host(&self, index: usize) -> Result<Connection> {
        let credentials = self.authenticator.accepted().unwrap_or_default();
        let pending_logins = PendingLogins::new();
        let attempt = self.new_attempt(&credentials, None, &pending_logins)?;
        self.open_host(index, attempt).await
    }

    fn new_attempt<'a>(
        &'a self,
        credentials: &'a CredentialSet,
        notifications: Option<&'a Notifications>,
        pending_logins: &'a PendingLogins<Target>,
    ) -> Result<Attempt<'a>> {
        let tls = self.environment.tls.as_ref().map_err(Error::clone)?;
        Ok(Attempt { tls, credentials, notifications, pending_logins, deadline: self.timeouts.connect_deadline() })
    }

    async fn open_host(&self, index: usize, attempt: Attempt<'_>) -> Result<Connection> {
        let server = &self.config.endpoints[index].to_string();
        let opened = match &self.hosts[index] {
            Host::Tcp(host) => {
                let handshake = &attempt.tls.load(&attempt.credentials.tls, &host.address().host).await?;
                let open = |address, _| self.open_tcp(server, Socket::Tcp(address), handshake, attempt);
                host.connect(attempt.deadline, open).await
            }
            // As in libpq, a Unix socket has no TLS.
            Host::Unix(path) => {
                let open = self.open(server, Socket::Unix(path.clone()), Handshake::disabled(), attempt);
                attempt.deadline.run("the server", open).await
            }
        };
        let login = attempt.credentials.login.as_ref();
        opened.map_err(|error| self.hide_credentials(error, login).in_context(context(server)))
    }

    /// Removes the credentials from an error.
    ///
    /// If there is no password, the configured role may be a password that was put in the wrong place. The role is then
    /// removed too, unless it looks like a role name or the server has accepted it.
    fn hide_credentials(&self, error: Error, login: Option<&Login>) -> Error {
        let looks_like_role = self.config.user.as_ref().is_some_and(|user| is_plain_role(user.expose()));
        // This code reports an unknown database. The server looks up the database only after it has accepted the role.
        let is_accepted_role = has_code(&error, &[SqlState::INVALID_CATALOG_NAME]);
        if login.is_none() && (looks_like_role || is_accepted_role) {
            return error;
        }
        self.authenticator.explain(error, login)
    }

    /// Opens a TCP connection. If TLS is optional, retries in plain text when TLS fails or when `pg_hba.conf` rejects
    /// the encrypted connection.
    async fn open_tcp(
        &self,
        server: &str,
        socket: Socket,
        handshake: &Handshake,
        attempt: Attempt<'_>,
    ) -> Result<Connection> {
        let is_tls_optional = handshake.is_enabled() && !attempt.tls.is_required;
        let tls_error = match self.open(server, socket.clone(), handshake.clone(), attempt).await {
            Err(error) if is_tls_optional && allows_plain_text_retry(&error) => error,
            result => return result,
        };
        match self.open(server, socket, Handshake::disabled(), attempt).await {
            // The server does not accept plain text, so the failure with TLS is the one to fix.
            Err(error) if is_hba_rejection(&error) => Err(tls_error),
            result => result,
        }
    }

    /// Opens one stream, authenticates on it, and checks the server.
    async fn open(&self, server: &str, socket: Socket, tls: Handshake, attempt: Attempt<'_>) -> Result<Connection> {
        let startup = self.startup_config(attempt, &tls)?;
        let target = Target { server: server.to_owned(), socket: socket.clone() };
        if !attempt.pending_logins.allows(&target) {
            // An earlier login to this target is still pending, so this attempt is a retry. It opens no stream, and
            // waits until the retry's timeout cancels it.
            return pending().await;
        }

        let stream = socket.connect().await?.with_response_limit();
        let status = stream.status();
        attempt.pending_logins.add(target, status.clone());
        let addresses = stream.addresses();
        let startup_result = startup.connect_raw(Transport::new(stream), tls).await;
        let (client, io) = startup_result.map_err(|error| match status.failure() {
            Some(failure) if is_tls_failure(&failure) || failure.has_marker::<TooLarge>() => failure,
            _ => classify_startup(error),
        })?;

        let (mut connection, task) = Connection::new(server.into(), status, client, io, attempt.notifications.cloned());
        self.tasks.spawn(task);
        check_server(&mut connection, addresses, self.timeouts.request()).await?;
        Ok(connection)
    }

    fn startup_config(&self, attempt: Attempt<'_>, handshake: &Handshake) -> Result<tokio_postgres::Config> {
        let Attempt { tls, credentials, .. } = attempt;
        let config = &self.config;
        let mut startup = tokio_postgres::Config::new();
        startup.dbname(config.database.expose()).application_name(&config.application_name);
        match credentials.user().or(config.user.as_ref()) {
            Some(user) => startup.user(user.expose()),
            None => startup.user(system_user()?),
        };
        if let Some(login) = &credentials.login {
            startup.password(login.password.expose());
        }
        if let Some(options) = &config.options {
            startup.options(options.expose());
        }

        let ssl_mode = if !handshake.is_enabled() {
            SslMode::Disable
        } else if tls.is_required {
            SslMode::Require
        } else {
            SslMode::Prefer
        };
        startup.ssl_mode(ssl_mode).ssl_negotiation(tls.negotiation);
        startup.channel_binding(tls.channel_binding.unwrap_or(ChannelBinding::Prefer));
        Ok(startup)
    }
}

impl Socket {
    async fn connect(&self) -> Result<Stream> {
        match self {
            Self::Tcp(address) => Stream::connect(*address, None).await,
            Self::Unix(path) => Stream::connect_unix(path).await,
        }
    }
}

/// Whether a client with optional TLS retries in plain text after this error.
fn allows_plain_text_retry(error: &Error) -> bool {
    // The server's signature may be genuine, and merely too weak for rustls. Plain text would be weaker still, so the
    // client does not fall back to it.
    if is_bad_signature(error) {
        return false;
    }
    is_tls_failure(error) || is_hba_rejection(error)
}

/// Whether the error has the code with which `pg_hba.conf` rejects a connection.
fn is_hba_rejection(error: &Error) -> bool {
    has_code(error, &[SqlState::INVALID_AUTHORIZATION_SPECIFICATION])
}

/// Returns the prefix of an error from `server`.
pub(crate) fn context(server: &str) -> String {
    format!("PostgreSQL at {server}")
}

fn system_user() -> Result<String> {
    let message = "missing user: the operating system has no name for this process's user; set one in the URL";
    whoami::username().map_err(|_| Error::new(ErrorKind::InvalidConfig, message))
}
