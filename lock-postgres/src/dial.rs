//! Opens an authenticated connection to the primary.
use std::future::pending;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use lock_core::internal::is_plain_role;
use lock_core::{Error, ErrorKind, Result};
use lock_net::{
    Authenticator, ConnectionLog, Deadline, Login, RemoteHost, SharedTimeouts, Stream, TlsLoader, is_bad_signature,
    is_tls_failure,
};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_postgres::config::{ChannelBinding, SslMode};
use tokio_postgres::error::SqlState;
use tokio_util::task::TaskTracker;

use crate::config::Endpoint;
use crate::connection::{Connection, Notifications};
use crate::environment::Environment;
use crate::error::{classify_startup, column, has_code, is_connection_limit, not_primary};
use crate::pending_logins::Handshakes;
use crate::statement::Statement;
use crate::tls::{Handshake, TlsPolicy};
use crate::transport::Transport;
use crate::{PostgresConfig, abandoned_statements, primary};

/// The oldest supported major version.
const MIN_VERSION: i32 = 13;

/// The settings and tasks that all connections of a backend share.
pub(crate) struct Dialer {
    pub(crate) config: PostgresConfig,
    pub(crate) environment: Environment,
    pub(crate) timeouts: SharedTimeouts,
    /// When a connection was last refused because the server or the role had too many.
    pub(crate) limit_reached: watch::Sender<Option<Instant>>,
    pub(crate) log: ConnectionLog,
    /// The I/O tasks of the connections.
    pub(crate) tasks: TaskTracker,
    hosts: Vec<Host>,
    authenticator: Authenticator,
    tls: TlsLoader,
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

/// The parameters of one attempt to connect.
#[derive(Clone, Copy)]
struct Attempt<'a> {
    tls: &'a TlsPolicy,
    login: Option<&'a Login>,
    notifications: Option<&'a Notifications>,
    /// By the configured name of the server, and its socket.
    handshakes: &'a Handshakes<(String, Socket)>,
    deadline: Deadline,
}

impl Dialer {
    pub(crate) fn new(config: PostgresConfig) -> Self {
        let hosts = config.endpoints.iter().cloned().map(|endpoint| match endpoint {
            Endpoint::Tcp(address) => Host::Tcp(RemoteHost::new(address)),
            Endpoint::Unix(path) => Host::Unix(path),
        });
        Self {
            environment: Environment::of(&config),
            timeouts: SharedTimeouts::default(),
            limit_reached: watch::Sender::default(),
            log: ConnectionLog::default(),
            tasks: TaskTracker::new(),
            hosts: hosts.collect(),
            authenticator: Authenticator::new(config.user.clone(), config.password.clone()),
            tls: TlsLoader::default(),
            config,
        }
    }

    /// Connects to the primary.
    pub(crate) async fn dial(&self, notifications: Option<&Notifications>) -> Result<Connection> {
        let find = async |login: Option<Login>| {
            let handshakes = Handshakes::new();
            let attempt = self.attempt(login.as_ref(), notifications, &handshakes)?;
            lock_net::find_writable(self.hosts.len(), |index| self.open_host(index, attempt)).await
        };
        let connect = async {
            let writable = self.authenticator.authenticate(&self.timeouts, find).await?;
            primary::choose(writable, self.timeouts.request()).await
        };
        connect.await.map_err(|error| {
            if is_connection_limit(&error) {
                self.limit_reached.send_replace(Some(Instant::now()));
            }
            let error = self.environment.explain(error);
            self.log.failed(&error);
            error.without_effect()
        })
    }

    /// Connects to the host with this index, if it accepts writes.
    pub(crate) async fn dial_host(&self, index: usize) -> Result<Connection> {
        self.open_host(index, self.attempt(self.authenticator.accepted().as_ref(), None, &Handshakes::new())?).await
    }

    fn attempt<'a>(
        &'a self,
        login: Option<&'a Login>,
        notifications: Option<&'a Notifications>,
        handshakes: &'a Handshakes<(String, Socket)>,
    ) -> Result<Attempt<'a>> {
        let tls = self.environment.tls.as_ref().map_err(Error::clone)?;
        Ok(Attempt { tls, login, notifications, handshakes, deadline: self.timeouts.connect_deadline() })
    }

    async fn open_host(&self, index: usize, attempt: Attempt<'_>) -> Result<Connection> {
        let server = &self.config.endpoints[index].to_string();
        let opened = match &self.hosts[index] {
            Host::Tcp(host) => {
                let handshake = &attempt.tls.load(&self.tls, &host.address().host).await?;
                let open = |address, _| self.open_socket(server, Socket::Tcp(address), handshake, attempt);
                host.connect(attempt.deadline, open).await
            }
            // As in libpq, a Unix socket has no TLS.
            Host::Unix(path) => {
                let open = self.open(server, Socket::Unix(path.clone()), Handshake::default(), attempt);
                attempt.deadline.run("the server", open).await
            }
        };
        let explain = |error| {
            let is_plain = self.config.user.as_ref().is_some_and(|user| is_plain_role(user.expose()));
            // If the server has accepted the role, that is no misplaced password either.
            let is_safe = attempt.login.is_none() && (is_plain || has_code(&error, &[SqlState::INVALID_CATALOG_NAME]));
            if is_safe { error } else { self.authenticator.explain(error, attempt.login) }
        };
        opened.map_err(|error| explain(error).in_context(context(server)))
    }

    /// Opens a TCP connection. If TLS is optional and fails, or `pg_hba.conf` rejects it, retries without TLS. A bad
    /// signature is final: it may only be too weak for rustls, and plain text would be weaker still.
    async fn open_socket(
        &self,
        server: &str,
        socket: Socket,
        handshake: &Handshake,
        attempt: Attempt<'_>,
    ) -> Result<Connection> {
        let is_optional = handshake.is_enabled() && !attempt.tls.is_required;
        let is_rejection = |error: &Error| has_code(error, &[SqlState::INVALID_AUTHORIZATION_SPECIFICATION]);
        match self.open(server, socket.clone(), handshake.clone(), attempt).await {
            Err(first)
                if is_optional && !is_bad_signature(&first) && (is_tls_failure(&first) || is_rejection(&first)) =>
            {
                let second = self.open(server, socket, Handshake::default(), attempt).await;
                second.map_err(|second| if is_rejection(&second) { first } else { second })
            }
            result => result,
        }
    }

    async fn open(&self, server: &str, socket: Socket, tls: Handshake, attempt: Attempt<'_>) -> Result<Connection> {
        let startup = self.startup(attempt, &tls)?;
        let target = (server.to_owned(), socket.clone());
        if !attempt.handshakes.allows(&target) {
            // This is a retry, which has a timeout.
            return pending().await;
        }
        let stream = socket.connect().await?;
        let status = stream.status();
        attempt.handshakes.add(target, status.clone());
        let addresses = stream.addresses();
        let started = startup.connect_raw(Transport::new(stream), tls).await;
        let started =
            started.map_err(|error| status.failure().filter(is_tls_failure).unwrap_or(classify_startup(error)))?;
        let (mut connection, task) = Connection::new(server.into(), status, started, attempt.notifications.cloned());
        self.tasks.spawn(task);
        check_server(&mut connection, addresses, self.timeouts.request()).await?;
        Ok(connection)
    }

    fn startup(
        &self,
        Attempt { tls, login, .. }: Attempt<'_>,
        handshake: &Handshake,
    ) -> Result<tokio_postgres::Config> {
        let config = &self.config;
        let mut startup = tokio_postgres::Config::new();
        startup.dbname(config.database.expose()).application_name(&config.application_name);
        match login.and_then(|login| login.user.as_ref()).or(config.user.as_ref()) {
            Some(user) => startup.user(user.expose()),
            None => startup.user(system_user()?),
        };
        if let Some(login) = login {
            startup.password(login.password.expose());
        }
        if let Some(options) = &config.options {
            startup.options(options.expose());
        }
        startup.ssl_negotiation(tls.negotiation).channel_binding(tls.channel_binding.unwrap_or(ChannelBinding::Prefer));
        startup.ssl_mode(match (handshake.is_enabled(), tls.is_required) {
            (false, _) => SslMode::Disable,
            (true, false) => SslMode::Prefer,
            (true, true) => SslMode::Require,
        });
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

/// Returns the prefix of an error from `server`.
pub(crate) fn context(server: &str) -> String {
    format!("PostgreSQL at {server}")
}

fn system_user() -> Result<String> {
    let message = "missing user: the operating system has no name for this process's user; set one in the URL";
    whoami::username().map_err(|_| Error::new(ErrorKind::InvalidConfig, message))
}

async fn check_server(connection: &mut Connection, addresses: Option<[SocketAddr; 2]>, limit: Duration) -> Result<()> {
    let sql = "SELECT current_setting('transaction_read_only')::bool, current_setting('server_version_num')::int, \
               current_setting('synchronous_standby_names') <> '', \
               inet_client_addr(), inet_client_port(), inet_server_addr(), inet_server_port()";
    let rows = connection.execute(&Statement::select_anywhere(sql), limit).await?;
    let version = column::<i32>(rows.first(), 1)? / 10_000;
    if version < MIN_VERSION {
        let message = format!("unsupported version {version}: expected {MIN_VERSION} or newer");
        return Err(Error::new(ErrorKind::Unsupported, message));
    }
    if column(rows.first(), 0)? {
        return Err(not_primary());
    }
    // Behind a pooler, the server has a connection with other addresses.
    let address = |index| Ok::<_, Error>((column(rows.first(), index)?, column(rows.first(), index + 1)?));
    let own = addresses.map(|both| both.map(|address| (Some(address.ip()), Some(i32::from(address.port())))));
    connection.is_direct = own == Some([address(3)?, address(5)?]);
    if column(rows.first(), 2)? {
        // Locks also work for a role that lacks the permission.
        let _ = connection.execute(&Statement::select(abandoned_statements::CANCEL), limit).await;
    }
    Ok(())
}
