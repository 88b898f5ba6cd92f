//! Prepares an authenticated connection for locks, and checks that its server is a primary.
use lock_core::{Error, ErrorKind, Result};
use tokio::time::Instant;

use crate::connection::{Connection, Row};
use crate::error::{code, read_only};
use crate::variables::Variables;

/// The statements that override the server's defaults for a session. Without the two timeouts, a statement that waits
/// for a row or table lock would keep waiting after its client has disconnected. Such statements would use up the
/// server's connections.
const SETUP: [&str; 3] = [
    "SET NAMES utf8mb4",
    "SET SESSION autocommit = 1, sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION', sql_select_limit = 1000000, \
     sql_big_selects = 1, sql_safe_updates = 0, innodb_lock_wait_timeout = 1, lock_wait_timeout = 1",
    "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ",
];

/// The position of `Replica_SQL_Running` in `SHOW REPLICA STATUS`.
const SQL_RUNNING_COLUMN: usize = 11;

/// The `wsrep_local_state` of a Galera node that is synchronized with its cluster.
const GALERA_SYNCED: &str = "4";

/// An authenticated connection.
pub(crate) struct Session {
    pub(crate) connection: Connection,
    pub(crate) server: String,
    /// Whether the server has statement-based logging, with which replicas execute the text of this session's
    /// statements.
    pub(crate) logs_statements: bool,
    /// See [`Variables::identity`].
    pub(crate) identity: String,
    /// Whether the server is a Galera node that might not be applying the cluster's writes, for example during a
    /// backup.
    pub(crate) is_desynced: bool,
    pub(crate) is_in_cluster: bool,
}

impl Session {
    /// Returns a session that still has to be [prepared](Self::prepare).
    pub(crate) fn new(connection: Connection, server: String) -> Self {
        Self {
            connection,
            server,
            logs_statements: false,
            identity: String::new(),
            is_desynced: false,
            is_in_cluster: false,
        }
    }

    /// Sets the session's variables, and fails on a replica.
    pub(crate) async fn prepare(&mut self, checks_replication: bool) -> Result<()> {
        let statements = Vec::from_iter(SETUP.into_iter().chain(Variables::QUERIES).map(String::from));
        let variables = Variables::new(&self.connection.query(&statements).await?);
        if variables.is_on("read_only") || variables.is_on("innodb_read_only") {
            return Err(read_only());
        }
        if checks_replication && self.is_replica(&variables).await? {
            let message = "the server is a replica; if it is also the primary for locks, set check_replication=false";
            return Err(Error::new(ErrorKind::Unavailable, message));
        }

        // In a cluster, a read has to include what the other members have committed.
        if variables.is_on("wsrep_cluster_state_uuid") {
            if !variables.is_on("wsrep_ready") || variables.get("wsrep_on") == "OFF" {
                return Err(Error::new(ErrorKind::Unavailable, "the node is not synchronized with its Galera cluster"));
            }
            self.is_desynced = variables.get("wsrep_local_state") != GALERA_SYNCED;
            self.connection.query(&["SET SESSION wsrep_sync_wait = 1".into()]).await?;
        } else if variables.is_on("group_replication_group_name") {
            if checks_replication {
                // A member accepts writes even before it has joined its group. The SQL function below fails until the
                // member has joined, and needs no permission.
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

    /// Returns whether the server is replicating from another one. MySQL reveals that only to an account with
    /// `REPLICATION CLIENT`. For any other account, this returns `false`.
    async fn is_replica(&mut self, variables: &Variables) -> Result<bool> {
        let has_status_variable = !variables.get("Slaves_running").is_empty();
        if has_status_variable {
            return Ok(variables.is_on("Slaves_running"));
        }
        match self.connection.query(&["SHOW REPLICA STATUS".into()]).await {
            Ok(channels) => Ok(channels.iter().any(is_applying)),
            // The server has refused the statement.
            Err(error) if code(&error).is_some() => Ok(false),
            Err(error) => Err(error),
        }
    }
}

/// Returns whether a replication channel applies the changes of its source.
fn is_applying(channel: &Row) -> bool {
    channel.get(SQL_RUNNING_COLUMN).is_some_and(|value| value == b"Yes")
}

impl Drop for Session {
    fn drop(&mut self) {
        self.connection.quit();
    }
}

/// A session that no task is using, because it is idle or abandoned.
pub(crate) struct ParkedSession {
    pub(crate) session: Session,
    pub(crate) since: Instant,
}

impl ParkedSession {
    pub(crate) fn new(session: Session) -> Self {
        Self { session, since: Instant::now() }
    }
}
