use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use lock_core::{Error, ErrorKind, Finding, Level, report_progress};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::RedlockBackend;
use crate::instance::Instance;
use crate::protocol::token_generator;
use crate::rules::TOKEN_WINDOW;

/// Checks every server, and compares their clocks.
pub(crate) async fn preflight<I: Instance>(redlock: &RedlockBackend<I>) -> Vec<Finding> {
    let limit = redlock.request_timeout();
    let passed = &Semaphore::new(0);
    let checks = redlock.members().map(|member| async move {
        // An unresponsive minority must not use up the client's timeout.
        let grace = redlock.timeouts.request() * 2 / 3;
        let is_late = async {
            let _ = passed.acquire_many(redlock.majority() as u32).await;
            report_progress();
            sleep(grace).await;
        };
        let findings = tokio::select! {
            findings = with_timeout(limit, Arc::clone(&member.instance).preflight()) => findings,
            () = is_late => unresponsive(grace),
        };
        passed.add_permits(usize::from(refusal(&findings).is_none()));
        findings
    });
    let mut servers = join_all(checks).await;
    report_progress();
    let offsets =
        redlock.members().zip(&mut servers).map(|(member, findings)| clock_offset(&*member.instance, findings));
    let offsets = join_all(offsets).await;
    let mut known: Vec<i64> = offsets.iter().flatten().copied().collect();
    if known.len() > 1 {
        // The local clock breaks a tie.
        known.extend(known.len().is_multiple_of(2).then_some(0));
        known.sort_unstable();
        for (findings, offset) in servers.iter_mut().zip(offsets) {
            findings.extend(offset.map(|offset| clock_finding(offset - known[known.len() / 2])));
        }
    }
    redlock.summarize(servers)
}

/// Checks the servers until a majority has passed. An unsafe server among the rest is detected when it votes.
pub(crate) async fn quick_preflight<I: Instance>(redlock: &RedlockBackend<I>) -> Vec<Finding> {
    let mut checks = FuturesUnordered::new();
    for (index, member) in redlock.members().enumerate() {
        let check = with_timeout(redlock.request_timeout(), Arc::clone(&member.instance).quick_preflight());
        checks.push(async move { (index, check.await) });
    }
    let mut servers = vec![Vec::new(); checks.len()];
    let mut passed = 0;
    while passed < redlock.majority()
        && let Some((index, findings)) = checks.next().await
    {
        passed += usize::from(refusal(&findings).is_none());
        servers[index] = findings;
    }
    // The other checks still have to release their trial locks.
    redlock.background.spawn(checks.count());
    redlock.summarize(servers)
}

async fn with_timeout(limit: Duration, check: impl Future<Output = Vec<Finding>>) -> Vec<Finding> {
    timeout(limit, check).await.unwrap_or_else(|_| unresponsive(limit))
}

fn unresponsive(limit: Duration) -> Vec<Finding> {
    let error = Error::new(ErrorKind::Unavailable, format!("no response within {limit:?}"));
    vec![Finding::refused("connection", error, "")]
}

/// Returns how far the clock of a usable server is ahead of the local one, in microseconds.
async fn clock_offset(server: &impl Instance, findings: &mut Vec<Finding>) -> Option<i64> {
    if refusal(findings).is_some() {
        return None;
    }
    match server.time().await? {
        Ok(time) => Some(time.cast_signed() - token_generator::now().cast_signed()),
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

/// Returns why a server is refused, if it is.
fn refusal(findings: &[Finding]) -> Option<ErrorKind> {
    findings.iter().cloned().find_map(Finding::into_error).map(|error| error.kind())
}

impl<I: Instance> RedlockBackend<I> {
    /// Merges the findings of the servers. Refusals that leave a majority become warnings.
    fn summarize(&self, servers: Vec<Vec<Finding>>) -> Vec<Finding> {
        let refusals: Vec<ErrorKind> = servers.iter().filter_map(|findings| refusal(findings)).collect();
        let tolerated = servers.len() - self.majority();
        let spare = tolerated.checked_sub(refusals.len());
        let is_transient = refusals.iter().filter(|kind| **kind != ErrorKind::Unavailable).count() <= tolerated;
        let mut merged = Vec::<(Vec<String>, Finding)>::new();
        for (member, findings) in self.members().zip(servers) {
            // One misconfigured server must not make an outage look permanent, nor the reverse.
            let is_decisive = spare.is_none() && is_transient == (refusal(&findings) == Some(ErrorKind::Unavailable));
            // Persistence does not matter: a restarted server has no vote until the locks that it lost have expired.
            for mut finding in findings.into_iter().filter(|finding| finding.check != "persistence") {
                if finding.level == Level::Refused && !is_decisive {
                    finding = self.without_vote(&finding, spare);
                }
                let server = member.instance.to_string();
                match merged
                    .iter_mut()
                    .find(|(_, other)| (other.check, &other.found) == (finding.check, &finding.found))
                {
                    Some((servers, _)) => servers.push(server),
                    None => merged.push((vec![server], finding)),
                }
            }
        }
        merged.into_iter().map(|(servers, finding)| self.of(&servers, finding)).collect()
    }

    /// Turns a refusal into a warning. `spare` is the number of further failures that would leave a majority.
    fn without_vote(&self, finding: &Finding, spare: Option<usize>) -> Finding {
        let mut consequence = "the server does not count toward the quorum".to_owned();
        if let Some(spare) = spare {
            let uptime = self.longest_lease.as_secs();
            consequence += &format!(
                "; locks remain available if the other servers have been up for {uptime} s, with {spare} to spare"
            );
        }
        let remedy = if finding.remedy.is_empty() { "repair or replace the server" } else { &finding.remedy };
        Finding::warning(finding.check, &finding.found, consequence, remedy)
    }

    /// Says of which servers a finding is.
    fn of(&self, servers: &[String], mut finding: Finding) -> Finding {
        let all = servers.len() == self.members().count();
        let who = if all { format!("all {} servers", servers.len()) } else { servers.join(", ") };
        if !finding.found.contains(&who) {
            finding.found = format!("{who}: {}", finding.found);
            finding.error = finding.error.map(|error| error.in_context(who));
        }
        finding
    }
}
