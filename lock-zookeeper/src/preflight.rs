//! Checks that the servers are reachable, form one ensemble, permit locking, and allow the TTL.
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::internal::tolerated_outage;
use lock_core::{Address, Attempt, Claim, Error, ErrorKind, Finding, Result, Weakness, report_progress};
use tokio::time::Instant;

use crate::connection::Connection;
use crate::protocol::acquire::Acquirer;
use crate::protocol::queue::Queue;
use crate::protocol::znode_names::ClaimZnode;
use crate::session::Session;
use crate::session::max_timeout_survey::gather;
use crate::session::pool::SessionPool;
use crate::session::timeout_and_ttl::SessionTimeout;

/// A server that accepts writes, and a session on it.
struct Server<'a> {
    address: &'a Address,
    session: Arc<Session>,
}

/// Runs the minimum of checks. With one server, that means only opening a session. With several servers, all checks
/// run, because only the test lock can show that the servers form one ensemble.
pub(crate) async fn quick_preflight(
    pool: &SessionPool,
    acquirer: &Acquirer,
    root: &str,
    ttl: Duration,
) -> Vec<Finding> {
    if pool.ensemble.servers.len() > 1 {
        return preflight(pool, acquirer, root, ttl).await;
    }
    match pool.any_or_open(SessionTimeout::needed_for(ttl)).await {
        Ok(session) => vec![ttl_limit(SessionTimeout::ttl_for(session.timeout().duration()), ttl)],
        Err(error) => vec![Finding::refused("connection", error, "")],
    }
}

pub(crate) async fn preflight(pool: &SessionPool, acquirer: &Acquirer, root: &str, ttl: Duration) -> Vec<Finding> {
    let deadline = Instant::now() + pool.ensemble.timeouts.request();
    loop {
        let findings = run_checks(pool, acquirer, root, ttl).await;
        let findings = findings.unwrap_or_else(|error| vec![Finding::refused("connection", error, "")]);
        if Instant::now() >= deadline || !findings.iter().any(is_transient) {
            return findings;
        }
    }
}

/// Whether the finding is a failure of the test lock that a retry may fix. Such failures occur for a short time after a
/// server has crashed, and during a leader election.
fn is_transient(finding: &Finding) -> bool {
    finding.check == "rights" && finding.error.as_ref().is_some_and(|error| error.kind() == ErrorKind::Unavailable)
}

/// Runs the checks with at most one connection to each server at a time. Fails if it cannot connect.
async fn run_checks(pool: &SessionPool, acquirer: &Acquirer, root: &str, ttl: Duration) -> Result<Vec<Finding>> {
    let ensemble = &pool.ensemble;
    let wanted = SessionTimeout::needed_for(ttl);
    let survey = |dialer| async move { pool.negotiator.survey(&dialer, wanted).await };
    let (dialer, probes) = ensemble.with_dialer(wanted, survey, |probes| first_writable(probes)).await?;
    report_progress();
    let mut findings = connections(&ensemble.servers, &probes);
    let limits = session_limits(&ensemble.servers, &probes, ttl);

    let writable = probes.into_iter().flatten().filter(|probe| !probe.is_read_only());
    let mut servers = Vec::from_iter(writable.map(|probe| Server {
        address: &ensemble.servers[probe.route.server],
        session: Arc::new(Session::new(probe, ensemble, &dialer)),
    }));
    // The pool may keep the first of these sessions. Shuffle them, so that clients are spread over the servers.
    fastrand::shuffle(&mut servers);

    match test_lock(acquirer, root, &servers).await {
        Ok(()) => {
            if ensemble.servers.len() == 1 {
                findings.extend(standalone(&servers[0].session).await);
            }
            join_all(servers.into_iter().map(|server| pool.adopt_or_close(server.session, wanted))).await;
            report_progress();
            // Make sure that the pool has a session, since the next acquire will need one.
            pool.any_or_open(wanted).await?;
            findings.push(Finding::good("rights", "a lock was acquired, extended and released"));
        }
        Err(error) => findings.push(Finding::refused("rights", error, "")),
    }
    findings.extend(limits);
    Ok(findings)
}

fn first_writable(probes: &[Result<Connection>]) -> &Connection {
    probes.iter().flatten().find(|probe| !probe.is_read_only()).expect("a survey fails without a writable server")
}

/// Acquires, extends and releases a lock on the first server, and checks that the others see it.
async fn test_lock(acquirer: &Acquirer, root: &str, servers: &[Server<'_>]) -> Result<()> {
    let lost = || Error::new(ErrorKind::Unavailable, "a test lock disappeared immediately after it was acquired");
    let mut claim = Claim::on_trial();
    // A claim that may queue does not list the queue before it joins, which saves a round trip.
    claim.may_queue = true;
    let queues = Vec::from_iter(servers.iter().map(|server| Queue::new(&server.session, root, &claim.name)));
    let queue = &queues[0];
    let Attempt::Granted(grant) = acquirer.join(queue, &claim).await? else { return Err(lost()) };
    let own = grant.place.as_ref().and_then(ClaimZnode::from_place).ok_or_else(lost)?;
    report_progress();

    // A server that responds, but does not find the claim, belongs to another ensemble.
    let lookups = queues.iter().map(|queue| queue.find(&claim));
    let found = gather(lookups.collect(), |_znodes| true).await;
    let foreign_index = found.iter().position(|znodes| znodes.as_ref().is_ok_and(Vec::is_empty));
    let extended = queue.extend(&claim, &own).await;
    report_progress();

    // Clean up even if the extension failed. Delete the lock's znode too: the server would keep it for a minute, and in
    // that time many clients may connect and each leave such a znode.
    let existed = queue.remove(&own).await?;
    queue.session.delete(&queue.path).await?;

    if let Some(index) = foreign_index {
        let foreign = servers[index].address;
        let first = servers[0].address;
        let message = format!("{foreign} and {first} belong to different ensembles, which breaks mutual exclusion");
        return Err(Error::new(ErrorKind::InvalidConfig, message));
    }
    if extended?.is_none() || !existed {
        return Err(lost());
    }
    Ok(())
}

/// Reports a standalone server, which is recognized by its empty configuration znode.
async fn standalone(session: &Session) -> Option<Finding> {
    let Ok(Some((config, _))) = session.get("/zookeeper/config").await else { return None };
    if !config.is_empty() {
        return None;
    }
    let note = Finding::note("ensemble", "the server is standalone", "locks and fencing tokens are not replicated");
    Some(note.with_possible_weakness(Weakness::SingleServer))
}

/// Warns of each server that cannot serve locks.
fn connections(servers: &[Address], probes: &[Result<Connection>]) -> Vec<Finding> {
    let mut warnings = Vec::new();
    for (server, probe) in servers.iter().zip(probes) {
        warnings.extend(connection_warning(server, probe));
    }
    if !warnings.is_empty() {
        return warnings;
    }
    match probes.len() {
        1 => vec![Finding::good("connection", "the server is reachable")],
        count => vec![Finding::good("connection", format!("all {count} servers are reachable"))],
    }
}

fn connection_warning(server: &Address, probe: &Result<Connection>) -> Option<Finding> {
    let found = match probe {
        Ok(connection) if connection.is_read_only() => format!("{server} is read-only: it has no quorum"),
        Ok(_) => return None,
        Err(error) if error.kind() == ErrorKind::Denied => {
            let consequence = "this client cannot fail over to it";
            let remedy = "configure the same users on every server";
            return Some(Finding::warning("connection", error.to_string(), consequence, remedy));
        }
        Err(error) => format!("{server} is unavailable: {error}"),
    };
    let consequence = "locks are available only while the ensemble has a quorum";
    Some(Finding::warning("connection", found, consequence, "restore the server, or the connection to it"))
}

/// Checks the `maxSessionTimeout` of every server that responded.
fn session_limits(servers: &[Address], probes: &[Result<Connection>], ttl: Duration) -> Vec<Finding> {
    let connected = || probes.iter().flatten();
    let Some(lowest) = connected().map(Connection::timeout).min() else { return Vec::new() };
    let mut findings = vec![ttl_limit(SessionTimeout::ttl_for(lowest), ttl)];
    if connected().any(|probe| probe.timeout() != lowest) {
        let limits =
            connected().map(|probe| format!("{} ms on {}", probe.timeout().as_millis(), servers[probe.route.server]));
        findings.push(Finding::warning(
            "sessions",
            format!("the servers differ in maxSessionTimeout: they granted {}", Vec::from_iter(limits).join(", ")),
            "the lowest value limits the TTL, and a holder with a longer lease can lose its lock in a failover",
            "set the same maxSessionTimeout on every server",
        ));
    }
    findings
}

/// Warns if `ttl` exceeds `allowed`, which is the longest TTL that the servers' `maxSessionTimeout` permits.
fn ttl_limit(allowed: Duration, ttl: Duration) -> Finding {
    if allowed >= ttl {
        return Finding::good("ttl", format!("the servers' maxSessionTimeout allows a TTL of {ttl:?}"));
    }
    let found = format!("the servers' maxSessionTimeout allows a TTL of at most {allowed:?}");
    let consequence = format!(
        "a TTL of {ttl:?} is reduced to {allowed:?}: an outage of more than {:.1?} can stop a holder",
        tolerated_outage(allowed)
    );
    // A session lasts 5/3 of the TTL. Rounding down would suggest a limit that is still too low.
    let millis = (ttl * 5 / 3).as_nanos().div_ceil(1_000_000);
    let remedy = format!("start the servers with maxSessionTimeout={millis}, or use a shorter TTL");
    Finding::warning("ttl", found, consequence, remedy)
}

#[cfg(test)]
mod tests {
    use lock_core::Level;

    use super::*;

    #[test]
    fn the_suggested_session_timeout_clears_the_warning() {
        for ttl in [10, 20, 30].map(Duration::from_secs) {
            let remedy = ttl_limit(Duration::from_secs(1), ttl).remedy;
            let suggested = remedy.split(['=', ',']).nth(1).unwrap().parse().unwrap();
            let allowed = SessionTimeout::ttl_for(Duration::from_millis(suggested));
            assert_eq!(ttl_limit(allowed, ttl).level, Level::Good, "{remedy}");
        }
    }
}
