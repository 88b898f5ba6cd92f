//! Checks durability, replication and the table.
use lock_core::{Error, ErrorKind, Finding, Result, Weakness};
use lock_net::verification_warning;

use crate::error::{SCHEMA_HINT, is_full};
use crate::sql::{self, TABLE};
use crate::table::Table;
use crate::tls_policy::Mode;
use crate::variables::Variables;

/// Runs the checks on which mutual exclusion depends. They only read, so a backup does not block them.
pub(crate) async fn check(table: &Table) -> Result<Vec<Finding>> {
    let [settings_query, status_query] = Variables::QUERIES;
    let engine_query = format!(
        "SELECT engine FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = '{TABLE}'"
    );
    // Run the queries concurrently. They then wait for the same new connection, which sends them in one request.
    let (settings, status, engine) = tokio::try_join!(
        table.pool.query(settings_query),
        table.pool.query(status_query),
        table.select(&engine_query)
    )?;

    let variables = Variables::new(&[settings, status].concat());
    let mut findings =
        vec![Finding::good("version", variables.get("version")), durability(&variables), replication(&variables)];
    match &engine[..] {
        // The table does not exist yet. The first write creates it, or reports why it cannot.
        [] => {}
        [[engine]] if engine == b"InnoDB" => {}
        _ => {
            let message = format!("{TABLE} is not an InnoDB table, so a crash can lose grants");
            let remedy = format!("run ALTER TABLE {TABLE} ENGINE = InnoDB");
            findings.push(Finding::refused("table", Error::new(ErrorKind::Denied, message), remedy));
        }
    }
    // `Preferred` also skips verification, but gets no warning. It is no weaker than plaintext, about which no backend
    // warns.
    let tls = &table.pool.dialer.config.tls;
    if tls.mode == Mode::Required {
        findings.extend(verification_warning(Some(&tls.settings)));
    }
    Ok(findings)
}

fn durability(variables: &Variables) -> Finding {
    let warning = |setting: &str| {
        let found = format!("{setting} is {}", variables.get(setting));
        let impact = "a power failure can lose a grant, which allows two holders";
        Finding::warning("durability", found, impact, format!("set {setting}=1")).with_weakness(Weakness::LostWrites)
    };
    match variables.get("innodb_flush_log_at_trx_commit") {
        // A Galera node is not refused for this setting, because it recovers lost commits from the other nodes.
        "0" if !variables.is_on("wsrep_cluster_state_uuid") => {
            let found = "innodb_flush_log_at_trx_commit is 0, so a crash of the server loses grants";
            Finding::refused("durability", Error::new(ErrorKind::Denied, found), "set innodb_flush_log_at_trx_commit=1")
        }
        "1" | "3" if variables.is_on("log_bin") && variables.get("sync_binlog") != "1" => warning("sync_binlog"),
        "1" | "3" => Finding::good("durability", "each commit waits for the disk"),
        _ => warning("innodb_flush_log_at_trx_commit"),
    }
}

fn replication(variables: &Variables) -> Finding {
    let check = "replication";
    let loss = "a failover can lose a grant, which allows two holders";
    if variables.is_on("wsrep_cluster_state_uuid") {
        let impact = "it can lose commits after crashes and partitions, and each node expires locks by its own clock";
        Finding::warning(check, "the server is a Galera node", impact, "set clock_skew, and fence the resource")
            .with_possible_weakness(Weakness::LostWrites)
    } else if variables.is_on("group_replication_group_name") {
        Finding::note(check, "the server uses Group Replication", "the members' clocks must agree within clock_skew")
    } else if !variables.is_on("log_bin") {
        Finding::good(check, "the server has no binary log for replicas")
    } else if !variables.is_on("rpl_semi_sync_source_enabled") {
        Finding::note(check, "any replicas are asynchronous", loss)
    } else if variables.is_on("Rpl_semi_sync_source_status") && variables.is_on("Rpl_semi_sync_source_clients") {
        Finding::note(check, "commits wait for a semi-synchronous replica", format!("if that times out, {loss}"))
    } else {
        Finding::warning(check, "no semi-synchronous replica confirms commits", loss, "check the replicas")
    }
}

/// Checks the permissions to write, and creates the table if necessary.
pub(crate) async fn check_permissions(table: &Table) -> Result<Finding> {
    let [insert, update, delete] = sql::permission_checks();
    table.change(&insert).await?;
    table.change(&update).await?;
    match table.change(&delete).await {
        Err(error) if error.kind() == ErrorKind::Denied => {
            Ok(Finding::warning("table", "the user may not delete rows", "the table keeps growing", SCHEMA_HINT))
        }
        Err(error) => Err(error),
        Ok(_) => Ok(Finding::good("table", format!("{TABLE} is a writable InnoDB table"))),
    }
}

/// Refuses a table that cannot grow. The trial lock does not show that if its row fits into an existing page.
pub(crate) async fn check_space(table: &Table) -> Option<Finding> {
    let error = table.check_space().await.err()?;
    let remedy = "free up space on the server's disk, or raise the limit of the tablespace";
    is_full(&error).then(|| Finding::refused("storage", error, remedy))
}
