use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::internal::tolerated_outage;
use lock_core::{Address, Attempt, Claim, Error, ErrorKind, Finding, Result, report_progress};
use tokio::time::Instant;

use crate::ZooKeeperBackend;
use crate::connection::Connection;
use crate::connection::server_selection::gather;
use crate::protocol::znode_names::Standing;
use crate::session::Session;
use crate::session::lease_ttl::SessionTimeout;

pub(crate) async fn preflight(zookeeper: &ZooKeeperBackend, ttl: Duration) -> Vec<Finding> {
    let end = Instant::now() + zookeeper.sessions.ensemble.timeouts.request();
    loop {
        let findings =
            zookeeper.look(ttl).await.unwrap_or_else(|error| vec![Finding::refused("connection", error, "")]);
        // If a server has just died, or an election is going on, it will soon be over.
        let is_changing = |finding: &Finding| {
            let error = finding.error.as_ref().filter(|_| finding.check == "rights");
            error.is_some_and(|error| error.kind() == ErrorKind::Unavailable)
        };
        if Instant::now() >= end || !findings.iter().any(is_changing) {
            return findings;
        }
    }
}

/// Checks whether the ensemble is fit for locks.
impl ZooKeeperBackend {
    /// Runs the checks with at most one connection to each server at a time. Fails if it cannot connect.
    async fn look(&self, ttl: Duration) -> Result<Vec<Finding>> {
        let ensemble = &self.sessions.ensemble;
        let wanted = SessionTimeout::needed_for(ttl);
        let survey = |dialer| async move { ensemble.survey(&dialer, wanted).await };
        let (dialer, probes) = ensemble.with_dialer(wanted, survey).await?;
        report_progress();
        let mut findings = connections(&ensemble.servers, &probes);
        let limits = session_limits(&ensemble.servers, &probes, ttl);

        let writable = probes.into_iter().flatten().filter(|probe| !probe.is_read_only());
        let mut sessions =
            Vec::from_iter(writable.map(|probe| {
                (&ensemble.servers[probe.route.server], Arc::new(Session::new(probe, ensemble, &dialer)))
            }));
        // Spreads clients over the servers, since the first session may be kept.
        fastrand::shuffle(&mut sessions);
        findings.push(match self.try_out(&sessions).await {
            Ok(()) => {
                join_all(sessions.into_iter().map(|(_, session)| self.sessions.adopt_or_close(session, wanted))).await;
                report_progress();
                // The next lock will need this session.
                self.sessions.any_or_open(wanted).await?;
                Finding::good("rights", "a lock was acquired, extended and released")
            }
            Err(error) => Finding::refused("rights", error, ""),
        });
        findings.extend(limits);
        Ok(findings)
    }

    /// Does everything that is done with a lock, and checks that each server knows of it.
    async fn try_out(&self, servers: &[(&Address, Arc<Session>)]) -> Result<()> {
        let gone = || Error::new(ErrorKind::Unavailable, "a test lock disappeared immediately after it was acquired");
        let (_, session) = &servers[0];
        let mut trial = Claim::on_trial();
        // Saves a round trip.
        trial.may_queue = true;
        let taken = match self.enter(session, &trial).await? {
            Attempt::Granted(grant) => grant.place.as_ref().and_then(Standing::of),
            Attempt::Contended(_) => None,
        };
        let standing = taken.ok_or_else(gone)?;
        report_progress();
        let looks = gather(servers.iter().map(|(_, session)| self.find(session, &trial)).collect(), |_| true).await;
        let mut looks = servers.iter().zip(looks);
        let stranger = looks.find(|(_, found)| found.as_ref().is_ok_and(Vec::is_empty));
        let extended = self.renew(session, &trial, &standing).await;
        report_progress();
        // Even if it could not be extended. Its directory would be there for a minute, and many clients may connect.
        let was_there = self.delete(session, &trial, &standing).await?;
        session.delete(&self.directory(&trial.name)).await?;
        if let Some(((stranger, _), _)) = stranger {
            let message =
                format!("{stranger} and {} belong to different ensembles, which breaks mutual exclusion", servers[0].0);
            return Err(Error::new(ErrorKind::InvalidConfig, message));
        }
        if extended?.is_none() || !was_there {
            return Err(gone());
        }
        Ok(())
    }
}

/// What the servers' answers mean for locks.
fn connections(servers: &[Address], looks: &[Result<Connection>]) -> Vec<Finding> {
    let trouble = servers.iter().zip(looks).filter_map(|(server, look)| {
        let found = match look {
            Ok(session) if session.is_read_only() => format!("{server} is read-only: it has no quorum"),
            Ok(_) => return None,
            Err(error) if error.kind() == ErrorKind::Denied => {
                let remedy = "configure the same users on every server";
                return Some(Finding::warning(
                    "connection",
                    error.to_string(),
                    "this client cannot fail over to it",
                    remedy,
                ));
            }
            Err(error) => format!("{server} is unavailable: {error}"),
        };
        let consequence = "locks are available only while the ensemble has a quorum";
        Some(Finding::warning("connection", found, consequence, "restore the server, or the connection to it"))
    });
    let trouble = trouble.collect::<Vec<_>>();
    if trouble.is_empty() {
        let found = if looks.len() == 1 {
            "the server is reachable".to_owned()
        } else {
            format!("all {} servers are reachable", looks.len())
        };
        return vec![Finding::good("connection", found)];
    }
    trouble
}

/// Checks the `maxSessionTimeout` of every server that responded.
fn session_limits(servers: &[Address], probes: &[Result<Connection>], ttl: Duration) -> Vec<Finding> {
    let probes = || probes.iter().flatten();
    let Some(lowest) = probes().map(Connection::timeout).min() else { return Vec::new() };
    let mut findings = vec![longest(SessionTimeout::ttl_for(lowest), ttl)];
    if probes().any(|probe| probe.timeout() != lowest) {
        let limits =
            probes().map(|probe| format!("{} ms on {}", probe.timeout().as_millis(), servers[probe.route.server]));
        findings.push(Finding::warning(
            "sessions",
            format!("the servers differ in maxSessionTimeout: they granted {}", Vec::from_iter(limits).join(", ")),
            "the lowest value limits the TTL, and a holder with a longer lease can lose its lock in a failover",
            "set the same maxSessionTimeout on every server",
        ));
    }
    findings
}

/// What the longest possible session means for locks with this ttl.
fn longest(allowed: Duration, ttl: Duration) -> Finding {
    if allowed >= ttl {
        return Finding::good("ttl", format!("the servers' maxSessionTimeout allows a TTL of {ttl:?}"));
    }
    let found = format!("the servers' maxSessionTimeout allows a TTL of at most {allowed:?}");
    let consequence = format!(
        "a TTL of {ttl:?} is reduced to {allowed:?}: an outage of more than {:.1?} can stop a holder",
        tolerated_outage(allowed)
    );
    // A session lasts 5/3 of the TTL. Rounding down would suggest a limit that is still too low.
    let session = (ttl * 5 / 3).as_nanos().div_ceil(1_000_000);
    Finding::warning(
        "ttl",
        found,
        consequence,
        format!("start the servers with maxSessionTimeout={session}, or use a shorter TTL"),
    )
}

#[cfg(test)]
mod tests {
    use lock_core::Level;

    use super::*;

    #[test]
    fn the_suggested_session_timeout_clears_the_warning() {
        for ttl in [10, 20, 30].map(Duration::from_secs) {
            let remedy = longest(Duration::from_secs(1), ttl).remedy;
            let suggested = remedy.split(['=', ',']).nth(1).unwrap().parse().unwrap();
            let allowed = SessionTimeout::ttl_for(Duration::from_millis(suggested));
            assert_eq!(longest(allowed, ttl).level, Level::Good, "{remedy}");
        }
    }
}
