//! Opens a session on the primary.
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use lock_core::internal::lock;
use lock_core::{Error, ErrorKind, Result, Secret};
use lock_net::{Authenticator, CredentialSet, RemoteHost, SharedTimeouts, Stream, find_writable};

use crate::config::MySqlConfig;
use crate::error::{NO_SUCH_TABLE, code, is_one_statement};
use crate::handshake::handshake;
use crate::session::Session;
use crate::sql;

pub(crate) struct Dialer {
    pub(crate) config: MySqlConfig,
    pub(crate) timeouts: SharedTimeouts,
    hosts: Vec<RemoteHost>,
    authenticator: Authenticator,
    /// The server on which a statement was last blocked.
    avoided: Mutex<Option<String>>,
    /// Whether any session so far has had statement-based logging, with which replicas execute the text of each
    /// statement.
    logs_statements: AtomicBool,
    /// Whether a request may have several statements. Cleared once a server has responded to only one statement of such
    /// a request.
    batches: AtomicBool,
}

impl Dialer {
    pub(crate) fn new(config: MySqlConfig) -> Self {
        let hosts = config.hosts.iter().cloned().map(RemoteHost::new).collect();
        let tls = Some(config.tls.settings.clone());
        let authenticator = Authenticator::new(config.user.clone(), config.password.clone(), tls);
        Self {
            config,
            timeouts: SharedTimeouts::default(),
            hosts,
            authenticator,
            avoided: Mutex::default(),
            logs_statements: false.into(),
            batches: true.into(),
        }
    }

    /// Returns whether the session's server is in a cluster and the URL has other hosts, which may be members too.
    pub(crate) fn has_other_members(&self, session: &Session) -> bool {
        session.is_in_cluster && self.hosts.len() > 1
    }

    /// Makes new sessions prefer another member of the cluster to this session's server. That helps if, for example, a
    /// backup has locked the tables on this server.
    pub(crate) fn avoid(&self, session: &Session) {
        *lock(&self.avoided) = Some(session.server.clone());
    }

    /// Returns whether each write statement checks `read_only` itself. If not, a read has to check the flag before the
    /// write, since the server does not enforce it for an administrator.
    pub(crate) fn writes_check_read_only(&self) -> bool {
        !self.logs_statements.load(Ordering::Relaxed)
    }

    pub(crate) async fn dial(&self) -> Result<Session> {
        self.config.check_tls_setter()?;
        let connect = |credentials: CredentialSet| async move {
            let was_batching = self.batches.load(Ordering::Relaxed);
            let mut result = self.find_primary(&credentials).await;
            let has_stopped_batching = was_batching && !self.batches.load(Ordering::Relaxed);
            if result.is_err() && has_stopped_batching {
                // The server does not support batches, so retry without them. The retry needs a new connection, since
                // further responses could still arrive on the old one.
                result = self.find_primary(&credentials).await;
            }
            result.map_err(|error| self.authenticator.explain(error, credentials.login.as_ref()))
        };
        self.authenticator.authenticate(&self.timeouts, connect, check_permissions).await
    }

    async fn find_primary(&self, credentials: &CredentialSet) -> Result<Session> {
        if let Some(path) = &self.config.socket {
            let open = async { self.open(Stream::connect_unix(path).await?, None, credentials).await };
            let result = self.timeouts.connect_deadline().run("the server", open).await;
            return result.map_err(|error| error.in_context(path.display()));
        }

        let mut writable =
            find_writable(self.hosts.len(), |index| self.open_host(&self.hosts[index], credentials)).await?;
        // `false` sorts first. So synchronized nodes come before desynchronized ones, and within each group the avoided
        // server comes last.
        let avoided = lock(&self.avoided).clone();
        writable.sort_by_key(|session| (session.is_desynced, avoided.as_ref() == Some(&session.server)));
        let chosen = writable.remove(0);
        if let Some(other) = writable.iter().find(|other| other.identity != chosen.identity) {
            let message = format!("both {} and {} accept writes; set read_only on one", chosen.server, other.server);
            return Err(Error::new(ErrorKind::Unavailable, message));
        }
        Ok(chosen)
    }

    async fn open_host(&self, host: &RemoteHost, credentials: &CredentialSet) -> Result<Session> {
        let attempt = |address, _| async move {
            // MySQL starts TLS within its own handshake.
            let stream = Stream::connect(address, None).await?;
            self.open(stream, Some(host), credentials).await
        };
        let result = host.connect(self.timeouts.connect_deadline(), attempt).await;
        result.map_err(|error| error.in_context(host.address()))
    }

    /// Authenticates and prepares a session. `host` is `None` for a Unix socket.
    async fn open(&self, stream: Stream, host: Option<&RemoteHost>, credentials: &CredentialSet) -> Result<Session> {
        let login = credentials.login.as_ref();
        let user = match login {
            Some(login) => &login.user,
            None => &self.config.user,
        };
        let user = user.as_ref().map_or("", Secret::expose);
        let password = login.map_or("", |login| login.password.expose());
        let address = host.map(RemoteHost::address);
        let host_name = address.map(|address| address.host.as_str());
        let pending_handshake = handshake(stream, host_name, &self.config, &credentials.tls, user, password);
        let mut connection = pending_handshake.await.map_err(|error| self.config.tls.explain(error))?;
        if !self.batches.load(Ordering::Relaxed) {
            connection.batches = false;
        }

        let server = address.map_or_else(|| "the Unix socket".into(), ToString::to_string);
        let mut session = Session::new(connection, server);
        let prepared = session.prepare(self.config.checks_replication).await;
        if prepared.as_ref().is_err_and(is_one_statement) {
            self.batches.store(false, Ordering::Relaxed);
        }
        prepared?;
        self.logs_statements.fetch_or(session.logs_statements, Ordering::Relaxed);
        Ok(session)
    }
}

/// Fails unless the session's user may insert and update locks. The server checks the permissions on a table before it
/// reports that the table is missing.
async fn check_permissions(mut session: Session) -> Result<Session> {
    let [insert, update, _delete] = sql::permission_checks();
    for statement in [insert, update] {
        match session.connection.query(&[statement]).await {
            Err(error) if code(&error) != Some(NO_SUCH_TABLE) => return Err(error),
            _ => {}
        }
    }
    Ok(session)
}
