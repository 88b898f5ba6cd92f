//! Merges the preflight checks of all servers, and compares their clocks.
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use lock_core::{Error, ErrorKind, Finding, Level, report_progress};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::broadcast::Servers;
use crate::instance::Instance;
use crate::micros::wall_micros;
use crate::rules::TOKEN_WINDOW;

/// Checks every server, and compares their clocks.
pub(crate) async fn preflight<I: Instance>(servers: &Servers<I>) -> Vec<Finding> {
    let limit = servers.request_timeout();
    // Counts the servers that have passed: each of them adds one permit.
    let passed = &Semaphore::new(0);
    let checks = servers.instances.iter().map(|server| async move {
        // Once a majority has passed, the other servers get only this grace period, so that an unresponsive minority
        // does not use up the client's timeout.
        let grace = servers.timeouts.request() * 2 / 3;
        let grace_expired = async {
            let _ = passed.acquire_many(servers.majority() as u32).await;
            report_progress();
            sleep(grace).await;
        };
        let findings = tokio::select! {
            findings = with_timeout(limit, Arc::clone(server).preflight()) => findings,
            () = grace_expired => unresponsive(grace),
        };
        if refusal(&findings).is_none() {
            passed.add_permits(1);
        }
        findings
    });
    let mut results = join_all(checks).await;
    report_progress();
    compare_clocks(servers, &mut results).await;
    summarize(servers, results)
}

/// Checks the servers until a majority has passed. If one of the remaining servers is unsafe, that is detected when it
/// votes.
pub(crate) async fn quick_preflight<I: Instance>(servers: &Servers<I>) -> Vec<Finding> {
    let mut checks = FuturesUnordered::new();
    for (index, server) in servers.instances.iter().enumerate() {
        let check = with_timeout(servers.request_timeout(), Arc::clone(server).quick_preflight());
        checks.push(async move { (index, check.await) });
    }
    let mut results = vec![Vec::new(); checks.len()];
    let mut passed = 0;
    while passed < servers.majority()
        && let Some((index, findings)) = checks.next().await
    {
        if refusal(&findings).is_none() {
            passed += 1;
        }
        results[index] = findings;
    }
    // The unfinished checks continue in the background, because they still have to release their trial locks.
    servers.background.spawn(checks.count());
    summarize(servers, results)
}

async fn with_timeout(limit: Duration, check: impl Future<Output = Vec<Finding>>) -> Vec<Finding> {
    timeout(limit, check).await.unwrap_or_else(|_| unresponsive(limit))
}

fn unresponsive(limit: Duration) -> Vec<Finding> {
    let error = Error::new(ErrorKind::Unavailable, format!("no response within {limit:?}"));
    vec![Finding::refused("connection", error, "")]
}

/// Adds to each server's findings how far its clock is from the median.
async fn compare_clocks<I: Instance>(servers: &Servers<I>, results: &mut [Vec<Finding>]) {
    let with_findings = servers.instances.iter().zip(results.iter_mut());
    let offsets = join_all(with_findings.map(|(server, findings)| clock_offset(server.as_ref(), findings))).await;

    let mut known: Vec<i64> = offsets.iter().flatten().copied().collect();
    if known.len() < 2 {
        return;
    }
    if known.len().is_multiple_of(2) {
        // An even number of offsets has no middle value. The local clock, whose offset is 0, breaks the tie.
        known.push(0);
    }
    known.sort_unstable();
    let median = known[known.len() / 2];

    for (findings, offset) in results.iter_mut().zip(offsets) {
        if let Some(offset) = offset {
            findings.push(clock_finding(offset - median));
        }
    }
}

/// Returns how far a server's clock is ahead of the local clock, in microseconds. Skips a server that has failed its
/// checks. If the clock cannot be read, adds the error to the server's `findings`.
async fn clock_offset(server: &impl Instance, findings: &mut Vec<Finding>) -> Option<i64> {
    if refusal(findings).is_some() {
        return None;
    }
    match server.time().await? {
        Ok(time) => Some(time.cast_signed() - wall_micros().cast_signed()),
        Err(error) => {
            findings.push(Finding::refused("connection", error, ""));
            None
        }
    }
}

fn clock_finding(skew: i64) -> Finding {
    let distance = Duration::from_micros(skew.unsigned_abs());
    let tolerance = TOKEN_WINDOW / 2;
    if distance < tolerance {
        return Finding::good("clock", format!("the clock is within {} s of the median", tolerance.as_secs()));
    }
    let direction = if skew > 0 { "ahead of" } else { "behind" };
    let found = format!("the clock is {:.0} s {direction} the other servers", distance.as_secs_f64());
    let remedy = "synchronize the servers' clocks";
    // Up to this distance, a client adapts its token if the quorum needs the server.
    if distance < TOKEN_WINDOW + tolerance {
        return Finding::warning("clock", found, "the server may reject tokens that the others accept", remedy);
    }
    Finding::refused("clock", Error::new(ErrorKind::Unavailable, found), remedy)
}

/// Returns the kind of error with which a server has failed its checks, or `None` if it has passed them.
fn refusal(findings: &[Finding]) -> Option<ErrorKind> {
    findings.iter().cloned().find_map(Finding::into_error).map(|error| error.kind())
}

/// Merges the findings of the servers. If a majority has passed, the refusals of the other servers become warnings.
fn summarize<I: Instance>(servers: &Servers<I>, results: Vec<Vec<Finding>>) -> Vec<Finding> {
    let total = results.len();
    let refusals: Vec<ErrorKind> = results.iter().filter_map(|findings| refusal(findings)).collect();
    let tolerated = total - servers.majority();
    let spare = tolerated.checked_sub(refusals.len());
    let permanent_refusals = refusals.iter().filter(|kind| **kind != ErrorKind::Unavailable).count();

    let mut merged = Vec::<MergedFinding>::new();
    for (server, findings) in servers.instances.iter().zip(results) {
        // If no majority has passed, only the refusals that show the main cause stay refusals. One misconfigured server
        // must not make an outage look permanent, and one unavailable server must not make a misconfiguration look
        // transient.
        let is_unavailable = refusal(&findings) == Some(ErrorKind::Unavailable);
        let shows_cause = if permanent_refusals > tolerated { !is_unavailable } else { is_unavailable };
        let is_decisive = refusals.len() > tolerated && shows_cause;

        // Persistence does not matter: a restarted server has no vote until the locks that it lost have expired.
        for mut finding in findings.into_iter().filter(|finding| finding.check != "persistence") {
            if finding.level == Level::Refused && !is_decisive {
                finding = to_warning(&finding, spare, servers.max_ttl);
            }
            match merged.iter_mut().find(|entry| entry.matches(&finding)) {
                Some(entry) => entry.servers.push(server.to_string()),
                None => merged.push(MergedFinding { finding, servers: vec![server.to_string()] }),
            }
        }
    }
    merged.into_iter().map(|entry| with_server_names(entry.finding, &entry.servers, total)).collect()
}

/// A finding, and the servers that have reported it.
struct MergedFinding {
    finding: Finding,
    servers: Vec<String>,
}

impl MergedFinding {
    fn matches(&self, other: &Finding) -> bool {
        self.finding.check == other.check && self.finding.found == other.found
    }
}

/// Turns a refusal into a warning. `spare` is how many more servers can fail before the majority is lost, or `None` if
/// it is already lost.
fn to_warning(finding: &Finding, spare: Option<usize>, max_ttl: Duration) -> Finding {
    let mut consequence = "the server does not count toward the quorum".to_owned();
    if let Some(spare) = spare {
        let uptime = max_ttl.as_secs();
        consequence += &format!(
            "; locks remain available if the other servers have been up for {uptime} s, with {spare} to spare"
        );
    }
    let remedy = if finding.remedy.is_empty() { "repair or replace the server" } else { &finding.remedy };
    Finding::warning(finding.check, &finding.found, consequence, remedy)
}

/// Prefixes a finding with the servers that reported it, unless it already names them.
fn with_server_names(mut finding: Finding, names: &[String], total: usize) -> Finding {
    let prefix = if names.len() == total { format!("all {total} servers") } else { names.join(", ") };
    if !finding.found.contains(&prefix) {
        finding.found = format!("{prefix}: {}", finding.found);
        finding.error = finding.error.map(|error| error.in_context(prefix));
    }
    finding
}
