//! Finds the primary, and opens an authenticated connection to it.
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use lock_core::{Error, ErrorKind, Result};
use lock_net::{
    Authenticator, ConnectionLog, Deadline, Login, RemoteHost, SharedTimeouts, Stream, first_success, is_tls_failure,
};
use tokio::time::sleep;
use tokio_postgres::config::SslMode;
use tokio_postgres::error::SqlState;
use tokio_util::task::TaskTracker;

use crate::config::Endpoint;
use crate::connection::{Connection, Notifications};
use crate::error::{classify_startup, column, has_code};
use crate::statement::Statement;
use crate::tls::Handshake;
use crate::transport::Transport;
use crate::{PostgresConfig, abandoned};

/// How often the other hosts are retried while one is unresponsive. One of them may have been promoted meanwhile.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The oldest supported major version.
const MIN_VERSION: i32 = 13;

/// The settings and tasks that all connections of a backend share.
pub(crate) struct Dialer {
    pub(crate) config: PostgresConfig,
    pub(crate) timeouts: SharedTimeouts,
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

#[derive(Clone)]
enum Socket {
    Tcp(SocketAddr),
    Unix(PathBuf),
}

/// The parameters of one attempt to connect.
#[derive(Clone, Copy)]
struct Attempt<'a> {
    login: Option<&'a Login>,
    notifications: Option<&'a Notifications>,
    deadline: Deadline,
}

impl Dialer {
    pub(crate) fn new(config: PostgresConfig) -> Self {
        let hosts = config.endpoints.iter().cloned().map(|endpoint| match endpoint {
            Endpoint::Tcp(address) => Host::Tcp(RemoteHost::new(address)),
            Endpoint::Unix(path) => Host::Unix(path),
        });
        Self {
            timeouts: SharedTimeouts::default(),
            log: ConnectionLog::default(),
            tasks: TaskTracker::new(),
            hosts: hosts.collect(),
            authenticator: Authenticator::new(config.user.clone(), config.password.clone()),
            config,
        }
    }

    /// Connects to the first host that accepts writes.
    pub(crate) async fn dial(&self, notifications: Option<&Notifications>) -> Result<Connection> {
        let connect = async |login: Option<Login>| {
            let attempt = Attempt { login: login.as_ref(), notifications, deadline: self.timeouts.connect_deadline() };
            self.open_any(attempt).await
        };
        let connected = self.authenticator.authenticate(&self.timeouts, connect).await;
        connected.inspect_err(|error| self.log.failed(error)).map_err(Error::without_effect)
    }

    /// Connects to the host with this index, if it accepts writes.
    pub(crate) async fn dial_host(&self, index: usize) -> Result<Connection> {
        let login = self.authenticator.accepted();
        let deadline = self.timeouts.connect_deadline();
        self.open_host(index, Attempt { login: login.as_ref(), notifications: None, deadline }).await
    }

    async fn open_any(&self, attempt: Attempt<'_>) -> Result<Connection> {
        let round = || {
            let attempts = (0..self.hosts.len()).map(|index| self.open_host(index, attempt));
            first_success(attempts.collect(), RemoteHost::ATTEMPT_DELAY)
        };
        let retries = async {
            loop {
                sleep(RETRY_INTERVAL).await;
                if let Ok(Ok(connection)) = tokio::time::timeout(RETRY_INTERVAL * 2, round()).await {
                    return connection;
                }
            }
        };
        tokio::select! {
            biased;
            result = round() => result.map_err(summarize),
            connection = retries, if self.hosts.len() > 1 => Ok(connection),
        }
    }

    async fn open_host(&self, index: usize, attempt: Attempt<'_>) -> Result<Connection> {
        let server = &self.config.endpoints[index].to_string();
        let opened = match &self.hosts[index] {
            Host::Tcp(host) => {
                let handshake = &self.config.tls.load(&host.address().host).await?;
                let open = |address, _| self.open_socket(server, Socket::Tcp(address), handshake, attempt);
                host.connect(attempt.deadline, open).await
            }
            // As in libpq, a Unix socket has no TLS.
            Host::Unix(path) => {
                let open = self.open(server, Socket::Unix(path.clone()), Handshake::default(), attempt);
                attempt.deadline.run("the server", open).await
            }
        };
        opened.map_err(|error| self.authenticator.explain(error, attempt.login).in_context(context(server)))
    }

    /// Opens a TCP connection. If TLS is optional and fails, or `pg_hba.conf` rejects it, retries without TLS.
    async fn open_socket(
        &self,
        server: &str,
        socket: Socket,
        handshake: &Handshake,
        attempt: Attempt<'_>,
    ) -> Result<Connection> {
        let is_optional = handshake.is_enabled() && !self.config.tls.is_required;
        let is_rejection = |error: &Error| has_code(error, &[SqlState::INVALID_AUTHORIZATION_SPECIFICATION]);
        match self.open(server, socket.clone(), handshake.clone(), attempt).await {
            Err(first) if is_optional && (is_tls_failure(&first) || is_rejection(&first)) => {
                let second = self.open(server, socket, Handshake::default(), attempt).await;
                second.map_err(|second| if is_rejection(&second) { first } else { second })
            }
            result => result,
        }
    }

    async fn open(&self, server: &str, socket: Socket, tls: Handshake, attempt: Attempt<'_>) -> Result<Connection> {
        let stream = socket.connect().await?;
        let status = stream.status();
        let started = self.startup(attempt.login, &tls).connect_raw(Transport::new(stream), tls).await;
        let started =
            started.map_err(|error| status.failure().filter(is_tls_failure).unwrap_or(classify_startup(error)))?;
        let (mut connection, task) =
            Connection::new(server.to_owned(), status, started, attempt.notifications.cloned());
        self.tasks.spawn(task);
        check_server(&mut connection, self.timeouts.request()).await?;
        Ok(connection)
    }

    fn startup(&self, login: Option<&Login>, tls: &Handshake) -> tokio_postgres::Config {
        let config = &self.config;
        let mut startup = tokio_postgres::Config::new();
        startup.dbname(config.database.expose()).application_name(&config.application_name);
        if let Some(user) = login.and_then(|login| login.user.as_ref()).or(config.user.as_ref()) {
            startup.user(user.expose());
        }
        if let Some(login) = login {
            startup.password(login.password.expose());
        }
        if let Some(options) = &config.options {
            startup.options(options.expose());
        }
        startup.ssl_negotiation(config.tls.negotiation).channel_binding(config.tls.channel_binding);
        startup.ssl_mode(match (tls.is_enabled(), config.tls.is_required) {
            (false, _) => SslMode::Disable,
            (true, false) => SslMode::Prefer,
            (true, true) => SslMode::Require,
        });
        startup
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

/// Returns the prefix of an error from `server`.
pub(crate) fn context(server: &str) -> String {
    format!("PostgreSQL at {server}")
}

async fn check_server(connection: &mut Connection, limit: Duration) -> Result<()> {
    let sql = "SELECT current_setting('transaction_read_only')::bool, current_setting('server_version_num')::int, \
               current_setting('synchronous_standby_names') <> ''";
    let rows = connection.execute(&Statement::new(sql), limit).await?;
    let version = column::<i32>(rows.first(), 1)? / 10_000;
    if version < MIN_VERSION {
        let message = format!("unsupported version {version}: expected {MIN_VERSION} or newer");
        return Err(Error::new(ErrorKind::Unsupported, message));
    }
    if column(rows.first(), 0)? {
        return Err(Error::new(ErrorKind::Unavailable, "the server is a standby or read-only; locks need the primary"));
    }
    if column(rows.first(), 2)? {
        // Locks also work for a role that lacks the permission.
        let _ = connection.execute(&Statement::new(abandoned::CANCEL), limit).await;
    }
    Ok(())
}

/// Combines the errors of all hosts. A TLS failure is permanent only if every host has one.
fn summarize(mut errors: Vec<Error>) -> Error {
    let all_fail_tls = errors.iter().all(is_tls_failure);
    let is_permanent = |error: &Error| !error.is_retryable() && (all_fail_tls || !is_tls_failure(error));
    match errors.iter().position(is_permanent) {
        Some(index) => errors.swap_remove(index),
        None if errors.is_empty() => Error::new(ErrorKind::InvalidConfig, "no PostgreSQL server is configured"),
        None if errors.len() == 1 => errors.swap_remove(0),
        None => Error::new(ErrorKind::Unavailable, Vec::from_iter(errors.iter().map(Error::to_string)).join("; ")),
    }
}
