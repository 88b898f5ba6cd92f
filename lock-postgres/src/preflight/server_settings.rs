//! The preflight checks of the server's settings.
use lock_core::{Finding, Result, Weakness};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::dispatcher::Dispatcher;
use crate::error::column;
use crate::schema::Schema;
use crate::statement::Statement;

/// Selects the fields of `Settings`. The query needs no permission, but for a role without `pg_read_all_stats`,
/// `sync_state` is NULL. The query returns that as an empty string.
const QUERY: &str = "
    SELECT current_setting('server_version'), current_setting('fsync'), current_setting('synchronous_commit'),
        current_setting('full_page_writes'), current_setting('autovacuum'),
        current_setting('synchronous_standby_names'),
        EXISTS (
            SELECT FROM pg_class JOIN pg_namespace ON relnamespace = pg_namespace.oid
            WHERE nspname = $1 AND relname IN ('lock_claims', 'lock_stripes') AND relpersistence <> 'p'
        ),
        ARRAY(
            SELECT coalesce(sync_state, '') FROM pg_stat_replication
            WHERE application_name
                    NOT IN ('pg_basebackup', 'pg_receivewal', 'barman_receive_wal', 'barman_streaming_backup')
                AND NOT EXISTS (SELECT FROM pg_replication_slots WHERE active_pid = pid AND slot_type = 'logical')
        ),
        ARRAY(
            SELECT quote_ident(nspname) FROM pg_class JOIN pg_namespace ON relnamespace = pg_namespace.oid
            WHERE relname = 'lock_stripes' AND nspname <> $1 ORDER BY nspname
        )";

const FAILOVER_RISK: &str = "promoting a standby that lags can lose held locks, and produce two concurrent holders";

pub(crate) struct Settings {
    version: String,
    has_fsync: bool,
    synchronous_commit: String,
    has_full_page_writes: bool,
    has_autovacuum: bool,
    pub(crate) waits_for_standby: bool,
    has_unlogged_table: bool,
    /// The `sync_state` of each connected standby.
    standbys: Vec<String>,
    /// The other schemas that have lock tables.
    pub(crate) other_schemas: Vec<String>,
}

impl Settings {
    pub(crate) async fn read(dispatcher: &Dispatcher, schema: &Schema) -> Result<Self> {
        let rows = dispatcher.query(Statement::select(QUERY).bind(schema.name().to_owned(), Type::TEXT)).await?;
        let row: Option<&Row> = rows.first();
        let is_on = |index| column::<&str>(row, index).map(|value| value == "on");
        Ok(Self {
            version: column(row, 0)?,
            has_fsync: is_on(1)?,
            synchronous_commit: column(row, 2)?,
            has_full_page_writes: is_on(3)?,
            has_autovacuum: is_on(4)?,
            waits_for_standby: !column::<&str>(row, 5)?.is_empty(),
            has_unlogged_table: column(row, 6)?,
            standbys: column(row, 7)?,
            other_schemas: column(row, 8)?,
        })
    }

    pub(crate) fn findings(&self) -> Vec<Finding> {
        let mut findings =
            vec![Finding::good("version", format!("PostgreSQL {}", self.version)), self.durability(), self.standbys()];
        if !self.has_autovacuum {
            let consequence = "the lock table grows with each acquisition";
            findings.push(Finding::warning("vacuum", "autovacuum is off", consequence, "set autovacuum=on"));
        }
        findings
    }

    fn durability(&self) -> Finding {
        let warning = |found: &str, remedy: &str| {
            let consequence = "a crash can lose held locks, and produce two concurrent holders";
            Finding::warning("durability", found, consequence, remedy).with_weakness(Weakness::LostWrites)
        };
        if self.has_unlogged_table {
            warning("a lock table is unlogged", "run ALTER TABLE ... SET LOGGED on lock_claims and lock_stripes")
                // An unlogged table is not replicated, so a failover loses its locks too.
                .with_weakness(Weakness::UnsafeFailover)
        } else if !self.has_fsync {
            warning("fsync is off", "set fsync=on, unless the service makes the WAL durable in another way")
        } else if !self.has_full_page_writes {
            Finding::note("durability", "full_page_writes is off", "crash safety requires atomic page writes")
                .with_possible_weakness(Weakness::LostWrites)
        } else if matches!(self.synchronous_commit.as_str(), "on" | "remote_apply") {
            Finding::good("durability", "each grant and extension is written to disk")
        } else {
            let found = format!("synchronous_commit is {}", self.synchronous_commit);
            Finding::note("durability", found, "grants and extensions override it with on, and wait for the commit")
        }
    }

    fn standbys(&self) -> Finding {
        let count = |states: &[&str]| self.standbys.iter().filter(|state| states.contains(&state.as_str())).count();
        let total = self.standbys.len();
        let asynchronous = if self.waits_for_standby { count(&["async", "potential"]) } else { total };
        if asynchronous > 0 {
            let remedy = "set synchronous_standby_names and promote only such standbys, or check fencing tokens";
            let found = format!("asynchronous standbys: {asynchronous} of {total}");
            Finding::warning("standbys", found, FAILOVER_RISK, remedy).with_weakness(Weakness::UnsafeFailover)
        } else if !self.waits_for_standby {
            Finding::good("standbys", "no standby is connected, and synchronous_standby_names is empty")
                .with_weakness(Weakness::UnsafeFailover)
        } else if total == 0 {
            Finding::note("standbys", "no synchronous standby is connected", "lock operations wait for one")
        } else if total > 1 && count(&["sync"]) < total {
            let found = format!("commits wait for synchronous standbys, but perhaps not for all {total}");
            Finding::note("standbys", found, FAILOVER_RISK).with_possible_weakness(Weakness::UnsafeFailover)
        } else {
            Finding::good("standbys", "commits wait for synchronous standbys")
        }
    }
}
