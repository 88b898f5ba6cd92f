use std::collections::HashMap;

use crate::connection::Row;

const SETTINGS: &str = "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('binlog_format', 'datadir', \
    'group_replication_group_name', 'hostname', 'innodb_flush_log_at_trx_commit', 'innodb_read_only', 'log_bin', \
    'read_only', 'rpl_semi_sync_master_enabled', 'rpl_semi_sync_source_enabled', 'server_id', 'server_uuid', \
    'sync_binlog', 'version', 'wsrep_on')";

const STATUS: &str = "SHOW GLOBAL STATUS WHERE Variable_name IN ('Rpl_semi_sync_master_clients', \
    'Rpl_semi_sync_master_status', 'Rpl_semi_sync_source_clients', 'Rpl_semi_sync_source_status', 'Slaves_running', \
    'wsrep_cluster_state_uuid', 'wsrep_local_state', 'wsrep_ready')";

/// A server's system variables and status variables. Reading them needs no permission. A server has only some of the
/// variables that the queries name.
pub(crate) struct Variables(HashMap<String, String>);

impl Variables {
    pub(crate) const QUERIES: [&str; 2] = [SETTINGS, STATUS];

    pub(crate) fn new(rows: &[Row]) -> Self {
        let mut variables = HashMap::new();
        for row in rows {
            let [name, value, ..] = &row[..] else { continue };
            // Each variable of semi-synchronous replication has one name with "master" and one with "source". Store it
            // under the latter.
            let name = String::from_utf8_lossy(name).replace("master", "source");
            variables.insert(name, String::from_utf8_lossy(value).into_owned());
        }
        Self(variables)
    }

    /// Returns an empty string if the server lacks the variable.
    pub(crate) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    pub(crate) fn is_on(&self, name: &str) -> bool {
        !matches!(self.get(name), "" | "0" | "OFF")
    }

    /// Returns the ID of the server's Galera cluster or replication group.
    pub(crate) fn cluster(&self) -> Option<&str> {
        let names = ["wsrep_cluster_state_uuid", "group_replication_group_name"];
        names.into_iter().find(|name| self.is_on(name)).map(|name| self.get(name))
    }

    /// Returns a value that identifies the server's data. Two hosts have the same identity if they are the same server
    /// or members of one cluster. In both cases, a write on one conflicts with a write on the other.
    pub(crate) fn identity(&self) -> String {
        match self.cluster() {
            Some(cluster) => cluster.into(),
            None => ["server_uuid", "server_id", "hostname", "datadir"].map(|name| self.get(name)).join(" "),
        }
    }
}
