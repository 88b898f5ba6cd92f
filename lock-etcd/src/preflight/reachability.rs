//! Checks that the members are reachable, belong to one cluster, and run a supported version.
use std::time::Duration;

use etcd_client::{GetOptions, ResponseHeader, StatusResponse};
use futures_util::future::join_all;
use lock_core::{Error, ErrorKind, Finding, Result, Weakness};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::cluster::{Cluster, HEDGE_DELAY, Member, cluster_error};
use crate::connection::{Auth, Connection};
use crate::error::{ClientResult, Learner, message, needs_auth_token};

/// What a reachable member reports.
struct Report {
    cluster_id: Option<u64>,
    auth: Auth,
    status: Status,
}

/// The result of a status request. Some etcd versions allow only the user root to send this request.
enum Status {
    Known(StatusResponse),
    Unknown { reason: String },
}

/// Checks all members concurrently, and makes the leader the preferred member. The user must be allowed to read `key`.
pub(crate) async fn check(cluster: &Cluster, key: &str) -> Vec<Finding> {
    // This semaphore is a counter: it gets one permit for each member that has responded.
    let responded = Semaphore::new(0);
    let probes = cluster.members.iter().map(async |member| {
        let report = tokio::select! {
            report = probe(member, key, cluster.dialer.timeouts.request()) => report,
            // An unresponsive member must not delay every connect.
            () = shortly_after_majority(cluster, &responded) => {
                Err(Error::new(ErrorKind::Unavailable, "no response, although a majority responded"))
            }
        };
        if report.is_ok() {
            responded.add_permits(1);
        }
        report
    });
    let reports = join_all(probes).await;
    // Prefer the leader, since a follower would only forward requests to it.
    if let Some(leader) = reports.iter().position(|report| report.as_ref().is_ok_and(Report::is_leader)) {
        cluster.prefer(leader);
    }
    findings(&cluster.members, &reports)
}

/// Waits until a majority of the members has responded, and the others have had some more time.
async fn shortly_after_majority(cluster: &Cluster, responded: &Semaphore) {
    let majority = cluster.members.len() as u32 / 2 + 1;
    let _ = responded.acquire_many(majority).await;
    sleep(HEDGE_DELAY).await;
    // A member that needs a separate auth token may belong to another cluster, which this check has to detect. So wait
    // until it has its token, and then give it time to respond.
    let needed_separate_tokens = cluster.dialer.tokens.wait_for_separate_tokens().await;
    if needed_separate_tokens {
        sleep(HEDGE_DELAY).await;
    }
}

async fn probe(member: &Member, key: &str, request_timeout: Duration) -> Result<Report> {
    let shared_connection = member.connection();
    let connection = shared_connection.clone().wait().await?;
    let report = async {
        if let Ok(report) = Report::read(&connection, key).await {
            return Ok(report);
        }
        // The connection may have broken since its last use.
        member.discard(&shared_connection);
        Report::read(&*member.connection().wait().await?, key).await
    };
    let unresponsive = |_| Err(Error::new(ErrorKind::Unavailable, format!("no response within {request_timeout:?}")));
    timeout(request_timeout, report).await.unwrap_or_else(unresponsive)
}

impl Status {
    /// Reads the member's status. Fails only if the request needs a new auth token. Any other error leaves the status
    /// unknown.
    async fn read(connection: &Connection) -> ClientResult<Self> {
        match connection.client.maintenance_client().status().await {
            Ok(status) => Ok(Self::Known(status)),
            Err(error) if needs_auth_token(&error) && connection.auth() != Auth::NoCredentials => Err(error),
            Err(error) => Ok(Self::Unknown { reason: message(&error) }),
        }
    }
}

impl Report {
    async fn read(connection: &Connection, key: &str) -> Result<Self> {
        let status = connection.request(|| Status::read(connection)).await?;
        let cluster_id = match &status {
            Status::Known(status) => status.header().map(ResponseHeader::cluster_id),
            Status::Unknown { .. } => {
                let local_read = || async {
                    connection.client.kv_client().get(key, Some(GetOptions::new().with_serializable())).await
                };
                connection.request(local_read).await?.header().map(ResponseHeader::cluster_id)
            }
        };
        Ok(Self { cluster_id, auth: connection.auth(), status })
    }

    fn is_leader(&self) -> bool {
        let Status::Known(status) = &self.status else { return false };
        status.header().is_some_and(|header| header.member_id() == status.leader())
    }

    fn version(&self) -> Option<&str> {
        let Status::Known(status) = &self.status else { return None };
        Some(status.version())
    }
}

/// Checks reachability, cluster identity, authentication and versions.
fn findings(members: &[Member], reports: &[Result<Report>]) -> Vec<Finding> {
    let mut reachable = Vec::new();
    let mut unreachable = Vec::new();
    for (member, report) in members.iter().zip(reports) {
        match report {
            Ok(report) => reachable.push((member, report)),
            Err(error) => unreachable.push((member, error)),
        }
    }

    let Some((first, first_report)) = reachable.first() else {
        let errors = unreachable.into_iter().map(|(member, error)| member.add_address(error.clone()));
        return vec![Finding::refused("connection", cluster_error(errors.collect()), "")];
    };
    for (member, report) in &reachable {
        if report.cluster_id != first_report.cluster_id {
            return vec![different_clusters(first, member)];
        }
    }

    let mut findings = Vec::from_iter(unreachable.iter().map(|(member, error)| unavailable_member(member, error)));
    if unreachable.is_empty() {
        findings.push(match reachable.len() {
            1 => Finding::good("connection", "the member is reachable"),
            count => Finding::good("connection", format!("all {count} members are reachable")),
        });
    }
    if reachable.iter().all(|(_, report)| report.auth == Auth::Disabled) {
        let found = "the cluster has authentication disabled";
        findings.push(Finding::note("authentication", found, "the credentials are not checked until it is enabled"));
    }

    let versions = reachable.iter().filter_map(|(_, report)| report.version());
    if let Some(oldest) = versions.min_by_key(|version| parse_version(version)) {
        findings.push(check_version(oldest));
        findings.extend(wall_clock_note(oldest));
    }
    findings.extend(reachable.iter().find_map(|(member, report)| unknown_version(member, report)));
    findings
}

fn different_clusters(first: &Member, other: &Member) -> Finding {
    let pair = format!("{} and {}", first.address, other.address);
    let message = format!("{pair} belong to different clusters, which breaks mutual exclusion");
    let error = Error::new(ErrorKind::InvalidConfig, message);
    Finding::refused("connection", error, "list only members of one cluster")
}

fn unavailable_member(member: &Member, error: &Error) -> Finding {
    if error.has_marker::<Learner>() {
        let found = format!("{} is a learner", member.address);
        return Finding::note("connection", found, "requests go to the other members until it is promoted");
    }
    let found = format!("{} is unavailable: {error}", member.address);
    let risk = "locks are available only while the cluster has a quorum";
    Finding::warning("connection", found, risk, "restore the member, or the connection to it")
}

fn unknown_version(member: &Member, report: &Report) -> Option<Finding> {
    let Status::Unknown { reason } = &report.status else { return None };
    let found = format!("cannot read the status of {}: {reason}", member.address);
    Some(Finding::note("version", found, "its version was not checked; some versions report it only to root"))
}

fn check_version(oldest: &str) -> Finding {
    let found = format!("etcd {oldest}");
    let risk = "a leader whose disk stalls can revoke the leases of held locks; their holders are notified";
    let remedy = "upgrade etcd to 3.5.13 or later; 3.4.31 also has the fix";
    match parse_version(oldest) {
        (3, 4, 31..) | (3, 5, 13..) | (3, 6.., _) | (4.., _, _) => Finding::good("version", found),
        (3, 4 | 5, _) => {
            Finding::warning("version", found, risk, remedy).with_possible_weakness(Weakness::UnsafeFailover)
        }
        _ => Finding::refused("version", Error::new(ErrorKind::Unsupported, format!("{found} is too old")), remedy),
    }
}

/// Every release of etcd 3.4 checks a lease only once its expiry is due by the wall clock too.
fn wall_clock_note(oldest: &str) -> Option<Finding> {
    let (3, 4, _) = parse_version(oldest) else { return None };
    Some(Finding::note(
        "clock",
        "etcd 3.4 schedules the expiry of leases by the leader's wall clock",
        "if that clock is set back, even to correct it, a crashed holder's lock is stuck for as long as the step; \
         force-release it, and upgrade to etcd 3.5 or later",
    ))
}

fn parse_version(version: &str) -> (u32, u32, u32) {
    let mut numbers = version.split(['.', '-', '+']).map(|number| number.parse().unwrap_or(0));
    let major = numbers.next().unwrap_or(0);
    let minor = numbers.next().unwrap_or(0);
    let patch = numbers.next().unwrap_or(0);
    (major, minor, patch)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_by_their_numbers() {
        assert_eq!(parse_version("3.4.23"), (3, 4, 23));
        assert!(parse_version("3.5.13-rc.1") > parse_version("3.5.9"));
        assert_eq!(parse_version(""), (0, 0, 0));
    }

    #[test]
    fn every_release_of_3_4_gets_the_note_on_its_clock() {
        let has_note = ["3.4.23", "3.4.45", "3.5.0", "4.4.0"].map(|version| wall_clock_note(version).is_some());
        assert_eq!(has_note, [true, true, false, false]);
    }
}
