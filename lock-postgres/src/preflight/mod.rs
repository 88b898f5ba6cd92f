//! The preflight checks: server settings, a trial lock, the schema, notifications, and a second primary.
mod server_settings;

use std::time::Duration;

use futures_util::future::join_all;
use lock_core::internal::Depth;
use lock_core::{Backend, Claim, ErrorKind, Finding, Weakness};
use lock_net::verification_warning;
use tokio::time::timeout;
use tokio_postgres::error::SqlState;

use self::server_settings::Settings;
use crate::PostgresConfig;
use crate::dial::Dialer;
use crate::dispatcher::Dispatcher;
use crate::error::{column, has_code};
use crate::install::Installer;
use crate::listener::Listener;
use crate::primary::{TWO_PRIMARIES, TwoPrimaries};
use crate::schema::{Part, Procedure};
use crate::statement::Statement;

/// Finds the oldest snapshot, if it is at least 5,000 transactions old. Such a snapshot prevents the removal of dead
/// rows. The columns are the snapshot's age in transactions, and a description of what holds it.
///
/// The sessions of other roles are included although their `xact_start` is NULL. Autovacuum, whose `usesysid` is NULL,
/// is excluded because it does not prevent the removal of rows.
const OLD_SNAPSHOT: &str = "
    SELECT * FROM (
        SELECT greatest(age(backend_xmin), age(backend_xid)), 'process ' || pid FROM pg_stat_activity
        WHERE (datname = current_database() OR datname IS NULL) AND usesysid IS NOT NULL AND pid <> pg_backend_pid()
            AND coalesce(xact_start < now() - interval '2 seconds', true)
        UNION ALL SELECT age(xmin), 'the replication slot ' || slot_name FROM pg_replication_slots
        UNION ALL SELECT age(transaction), 'a prepared transaction' FROM pg_prepared_xacts
        WHERE database = current_database()
    ) AS snapshots (age, holder) WHERE age >= 5000 ORDER BY age DESC LIMIT 1";

const DISK_REMEDY: &str = "free up space on the server's disk";

/// Makes the server write a temporary file of about 140 KB, which needs no permission and leaves nothing behind.
const TEMPORARY_FILE: &str =
    "SELECT count(*) FROM generate_series(length(set_config('work_mem', '64kB', true)), 10000)";

/// Checks the settings, and tries out a lock.
pub(crate) async fn essential_checks(
    backend: &dyn Backend,
    dialer: &Dialer,
    dispatcher: &Dispatcher,
    depth: Depth,
) -> Vec<Finding> {
    let config = &dialer.config;
    let settings = match Settings::read(dispatcher, &config.schema).await {
        Ok(settings) => settings,
        Err(error) => return vec![Finding::refused("connection", error, "")],
    };
    let mut findings = settings.findings();
    // Only the trial detects a missing synchronous standby, for which a job would wait forever.
    if depth == Depth::Full || settings.waits_for_standby {
        findings.push(trial(backend, dialer, dispatcher, &settings).await);
    }
    findings.extend(installation(config, &dispatcher.installer));
    findings.extend(other_schemas(config, &settings.other_schemas));
    findings.extend(unverified_tls(dialer));
    findings.extend(dialer.environment.findings());
    findings
}

fn unverified_tls(dialer: &Dialer) -> Option<Finding> {
    let policy = dialer.environment.tls.as_ref().ok()?;
    // Optional TLS gets no warning. It is no weaker than plain text, and no backend warns about plain text.
    if !policy.is_required {
        return None;
    }
    let mut warning = verification_warning(policy.settings.as_ref())?;
    warning.remedy = "set sslmode=verify-full, with sslrootcert= for a private authority".to_owned();
    Some(warning)
}

/// Acquires, extends and releases a trial lock. The acquire creates the schema if it is missing.
async fn trial(backend: &dyn Backend, dialer: &Dialer, dispatcher: &Dispatcher, settings: &Settings) -> Finding {
    match Claim::on_trial().try_out(backend).await {
        Ok(()) => {
            Finding::good("rights", format!("a lock in {} was acquired, extended and released", dialer.config.schema))
        }
        Err(error) if error.kind() == ErrorKind::Unavailable && settings.waits_for_standby => {
            Finding::refused("standbys", error, "check the standbys in synchronous_standby_names")
        }
        Err(error) if error.kind() == ErrorKind::Denied && dispatcher.installer.state().procedure.is_none() => {
            Finding::refused("rights", error, "an administrator has to prepare the schema")
        }
        Err(error) if has_code(&error, &[SqlState::DISK_FULL]) => Finding::refused("storage", error, DISK_REMEDY),
        Err(error) => Finding::refused("rights", error, ""),
    }
}

/// Runs the essential checks, and also the checks that are slow or need other connections.
pub(crate) async fn all_checks(
    backend: &dyn Backend,
    dialer: &Dialer,
    dispatcher: &Dispatcher,
    listener: &Listener,
) -> Vec<Finding> {
    let mut findings = essential_checks(backend, dialer, dispatcher, Depth::Full).await;
    if let Some(Finding { check, error: Some(error), .. }) = findings.iter().find(|finding| finding.error.is_some()) {
        let is_unreachable = *check == "connection" && !error.has_marker::<TwoPrimaries>();
        if !is_unreachable {
            // A second primary may have caused the failed check.
            findings.extend(primaries(dialer).await);
        }
        return findings;
    }

    let (snapshot, notifications, hosts) =
        tokio::join!(old_snapshot(dispatcher), notifications(dialer, listener), primaries(dialer));
    findings.extend(full_disk(dispatcher).await);
    findings.extend(snapshot);
    findings.push(notifications);
    findings.extend(hosts);
    findings
}

/// Reports the objects that this client has created. Also adds a note if the client cannot use the second procedure.
fn installation(config: &PostgresConfig, installer: &Installer) -> Vec<Finding> {
    let schema = &config.schema;
    let state = installer.state();
    let mut findings = Vec::from_iter(state.created.iter().map(|part| {
        let objects = match part {
            Part::Everything => "the tables lock_claims, lock_stripes and lock_watermarks, and their routines,",
            Part::Watermarks => "the table lock_watermarks and its procedure",
            Part::SecondProcedure => "the procedure lock_execute_v2",
        };
        Finding::good("schema", format!("created {objects} in {schema}"))
    }));
    if state.procedure == Some(Procedure::First) {
        let found = format!("{schema} lacks the procedure lock_execute_v2, or this role may not execute it");
        let mut note = Finding::note("schema", found, "locks are slower, and waiters can delay a holder's extensions");
        note.remedy =
            "as an administrator, apply the output of `lockctl schema` from the line `-- Second procedure` on"
                .to_owned();
        findings.push(note);
    }
    findings
}

fn other_schemas(config: &PostgresConfig, others: &[String]) -> Option<Finding> {
    if others.is_empty() {
        return None;
    }
    let found = format!("this client uses {}, but lock tables also exist in {}", config.schema, others.join(", "));
    let consequence = "clients that use different schemas have no mutual exclusion";
    let remedy = "if they should share locks, give all the same lock_schema= and drop the unused tables; otherwise set \
                  lock_schema= to confirm this one";
    if config.is_schema_chosen {
        Some(Finding::note("schemas", found, consequence))
    } else {
        Some(Finding::warning("schemas", found, consequence, remedy))
    }
}

/// Refuses a server whose disk is full. The trial lock does not show that if its rows fit into existing pages.
async fn full_disk(dispatcher: &Dispatcher) -> Option<Finding> {
    let error = dispatcher.query(Statement::select(TEMPORARY_FILE)).await.err()?;
    has_code(&error, &[SqlState::DISK_FULL]).then(|| Finding::refused("storage", error, DISK_REMEDY))
}

/// Returns a note about an old snapshot. Returns `None` if there is no such snapshot, or if the query fails, as it does
/// for a role that may not read the statistics.
async fn old_snapshot(dispatcher: &Dispatcher) -> Option<Finding> {
    let rows = dispatcher.query(Statement::select(OLD_SNAPSHOT)).await.ok()?;
    let age: i32 = column(rows.first(), 0).ok()?;
    let holder: &str = column(rows.first(), 1).ok()?;
    let found = format!("{holder} holds a snapshot that is {age} transactions old");
    Some(Finding::note("snapshot", found, "until it ends, each acquisition makes that lock slower"))
}

async fn notifications(dialer: &Dialer, listener: &Listener) -> Finding {
    let note = |found: &str| Finding::note("notifications", found, "waiters poll, which delays each handover");
    if !dialer.config.listens {
        return note("notifications are disabled");
    }
    let Ok(connected) = timeout(dialer.timeouts.request(), listener.connect()).await else {
        return note("the check timed out");
    };
    match connected {
        Ok(Some(_)) => Finding::good("notifications", "a notification arrived"),
        Ok(None) => note("LISTEN delivers nothing, as behind a pooler in transaction mode"),
        Err(error) => note(&format!("cannot listen: {error}")),
    }
}

/// Checks that at most one server accepts writes, if several hosts are configured. Two hosts may be poolers for the
/// same server, so the servers are told apart by their start times.
async fn primaries(dialer: &Dialer) -> Option<Finding> {
    let hosts = &dialer.config.endpoints;
    if hosts.len() < 2 {
        return None;
    }
    let limit = dialer.timeouts.request();
    let requests = (0..hosts.len()).map(|index| timeout(limit, start_time(dialer, index, limit)));
    let responses = join_all(requests).await;

    let mut writable = Vec::new();
    let mut start_times = Vec::new();
    for (host, response) in hosts.iter().zip(responses) {
        if let Ok(Some(start_time)) = response {
            writable.push(host.to_string());
            start_times.push(start_time);
        }
    }

    let Some(first) = start_times.first() else {
        return Some(Finding::note("hosts", "the hosts did not respond", "they were not compared"));
    };
    let names = writable.join(", ");
    if start_times.iter().all(|start_time| start_time == first) {
        return Some(Finding::good("hosts", format!("the primary is {names}")));
    }
    let warning = Finding::warning(
        "hosts",
        format!("{TWO_PRIMARIES}: {names}"),
        "clients on different servers have no mutual exclusion",
        "list only one primary and its standbys",
    );
    Some(warning.with_weakness(Weakness::UnsafeFailover))
}

/// Returns the start time of the server behind a host. The start time identifies the server. Returns `None` if the
/// server is unreachable or does not accept writes.
async fn start_time(dialer: &Dialer, index: usize, limit: Duration) -> Option<String> {
    let mut connection = dialer.dial_host(index).await.ok()?;
    let sql = "SELECT date_part('epoch', pg_postmaster_start_time())::text";
    let rows = connection.execute(&Statement::select(sql), limit).await.ok()?;
    column(rows.first(), 0).ok()
}
