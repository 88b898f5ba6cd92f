//! Opens a session on the primary.
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use lock_core::internal::lock;
use lock_core::{Error, ErrorKind, Result, Secret};
use lock_net::{Authenticator, Login, RemoteHost, SharedTimeouts, Stream, TlsLoader, find_writable};

use crate::config::MySqlConfig;
use crate::connection::Connection;
use crate::error::{code, is_one_statement, read_only};
use crate::handshake::handshake;
use crate::variables::Variables;

/// Overrides the server's defaults. Without the timeouts, statements that wait for a lock would outlive their
/// connections, and use up those of the server.
const SETUP: [&str; 3] = [
    "SET NAMES utf8mb4",
    "SET SESSION autocommit = 1, sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION', sql_select_limit = 1000000, \
     sql_big_selects = 1, sql_safe_updates = 0, innodb_lock_wait_timeout = 1, lock_wait_timeout = 1",
    "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ",
];

/// The position of `Replica_SQL_Running` in `SHOW REPLICA STATUS`.
const IS_APPLYING: usize = 11;

/// An authenticated connection.
pub(crate) struct Session {
    pub(crate) connection: Connection,
    pub(crate) server: String,
    /// Whether replicas execute the text of its statements.
    pub(crate) logs_statements: bool,
    identity: String,
    /// Whether it is a Galera node that may not apply writes, as during a backup.
    is_desynced: bool,
    is_in_cluster: bool,
}

impl Session {
    /// Sets the session's variables, and fails on a replica.
    async fn prepare(&mut self, checks_replication: bool) -> Result<()> {
        let statements = Vec::from_iter(SETUP.into_iter().chain(Variables::QUERIES).map(String::from));
        let variables = Variables::new(&self.connection.query(&statements).await?);
        if variables.is_on("read_only") || variables.is_on("innodb_read_only") {
            return Err(read_only());
        }
        if checks_replication && self.is_replica(&variables).await? {
            let message = "the server is a replica; if it is also the primary for locks, set check_replication=false";
            return Err(Error::new(ErrorKind::Unavailable, message));
        }
        // A read has to include what the other members have committed.
        if variables.is_on("wsrep_cluster_state_uuid") {
            if !variables.is_on("wsrep_ready") || variables.get("wsrep_on") == "OFF" {
                return Err(Error::new(ErrorKind::Unavailable, "the node is not synchronized with its Galera cluster"));
            }
            self.is_desynced = variables.get("wsrep_local_state") != "4";
            self.connection.query(&["SET SESSION wsrep_sync_wait = 1".into()]).await?;
        } else if variables.is_on("group_replication_group_name") {
            if checks_replication {
                // A member is writable before it joins. This function fails until then, and needs no permission.
                let result = self.connection.query(&["SELECT group_replication_get_write_concurrency()".into()]).await;
                result.map_err(|error| error.in_context("the server is not in its replication group"))?;
            }
            self.connection.query(&["SET SESSION group_replication_consistency = 'BEFORE'".into()]).await?;
        }
        self.logs_statements = variables.is_on("log_bin") && variables.get("binlog_format") == "STATEMENT";
        self.identity = variables.identity();
        self.is_in_cluster = variables.cluster().is_some();
        Ok(())
    }

    /// MySQL reveals it only to an account with `REPLICATION CLIENT`.
    async fn is_replica(&mut self, variables: &Variables) -> Result<bool> {
        if !variables.get("Slaves_running").is_empty() {
            return Ok(variables.is_on("Slaves_running"));
        }
        match self.connection.query(&["SHOW REPLICA STATUS".into()]).await {
            Err(error) if code(&error).is_some() => Ok(false),
            channels => Ok(channels?.iter().any(|channel| channel.get(IS_APPLYING).is_some_and(|it| it == b"Yes"))),
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.connection.quit();
    }
}

pub(crate) struct Dialer {
    pub(crate) config: MySqlConfig,
    pub(crate) timeouts: SharedTimeouts,
    hosts: Vec<RemoteHost>,
    authenticator: Authenticator,
    tls: TlsLoader,
    /// The server on which a statement was last blocked.
    avoided: Mutex<Option<String>>,
    /// Whether replicas execute the statements of any session so far.
    logs_statements: AtomicBool,
    /// Whether no server has responded to only one of several statements so far.
    batches: AtomicBool,
}

impl Dialer {
    pub(crate) fn new(config: MySqlConfig) -> Self {
        let hosts = config.hosts.iter().cloned().map(RemoteHost::new).collect();
        let authenticator = Authenticator::new(config.user.clone(), config.password.clone());
        Self {
            config,
            timeouts: SharedTimeouts::default(),
            hosts,
            authenticator,
            tls: TlsLoader::default(),
            avoided: Mutex::default(),
            logs_statements: false.into(),
            batches: true.into(),
        }
    }

    /// Makes new sessions prefer another member of a cluster, as after a backup has locked this one's tables. Returns
    /// whether there may be one.
    pub(crate) fn avoid(&self, session: &Session) -> bool {
        let has_peers = session.is_in_cluster && self.hosts.len() > 1;
        if has_peers {
            *lock(&self.avoided) = Some(session.server.clone());
        }
        has_peers
    }

    /// Returns whether a write is conditional on `read_only`. Otherwise only a read checks it for an administrator.
    pub(crate) fn writes_check_read_only(&self) -> bool {
        !self.logs_statements.load(Ordering::Relaxed)
    }

    pub(crate) async fn dial(&self) -> Result<Session> {
        let connect = |login: Option<Login>| async move {
            let batched = self.batches.load(Ordering::Relaxed);
            let mut result = self.find_primary(login.as_ref()).await;
            // It takes a new connection, since further responses could still arrive on the first.
            if result.is_err() && batched && !self.batches.load(Ordering::Relaxed) {
                result = self.find_primary(login.as_ref()).await;
            }
            result.map_err(|error| self.authenticator.explain(error, login.as_ref()))
        };
        self.authenticator.authenticate(&self.timeouts, connect).await
    }

    async fn find_primary(&self, login: Option<&Login>) -> Result<Session> {
        if let Some(path) = &self.config.socket {
            let open = async { self.open(Stream::connect_unix(path).await?, None, login).await };
            let result = self.timeouts.connect_deadline().run("the server", open).await;
            return result.map_err(|error| error.in_context(path.display()));
        }
        let open = |index: usize| async move {
            let host = &self.hosts[index];
            let attempt =
                |address, _| async move { self.open(Stream::connect(address, None).await?, Some(host), login).await };
            host.connect(self.timeouts.connect_deadline(), attempt).await.map_err(|it| it.in_context(host.address()))
        };
        let mut writable = find_writable(self.hosts.len(), open).await?;
        let avoided = lock(&self.avoided).clone();
        writable.sort_by_key(|session| (session.is_desynced, avoided.as_ref() == Some(&session.server)));
        let first = writable.remove(0);
        let Some(other) = writable.iter().find(|other| other.identity != first.identity) else { return Ok(first) };
        let message = format!("both {} and {} accept writes; set read_only on one", first.server, other.server);
        Err(Error::new(ErrorKind::Unavailable, message))
    }

    async fn open(&self, stream: Stream, host: Option<&RemoteHost>, login: Option<&Login>) -> Result<Session> {
        let user = login.map_or(&self.config.user, |login| &login.user).as_ref().map_or("", Secret::expose);
        let password = login.map_or("", |login| login.password.expose());
        let address = host.map(RemoteHost::address);
        let handshake = handshake(stream, address.map(|it| it.host.as_str()), &self.config, &self.tls, user, password);
        let mut connection = handshake.await.map_err(|error| self.config.tls.explain(error))?;
        connection.batches &= self.batches.load(Ordering::Relaxed);
        let server = address.map_or_else(|| "the Unix socket".into(), ToString::to_string);
        let mut session = Session {
            connection,
            server,
            logs_statements: false,
            identity: String::new(),
            is_desynced: false,
            is_in_cluster: false,
        };
        let prepared = session.prepare(self.config.checks_replication).await;
        if prepared.as_ref().is_err_and(is_one_statement) {
            self.batches.store(false, Ordering::Relaxed);
        }
        prepared?;
        self.logs_statements.fetch_or(session.logs_statements, Ordering::Relaxed);
        Ok(session)
    }
}
