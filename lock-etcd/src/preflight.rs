use std::time::Duration;

use etcd_client::{AlarmAction, AlarmType, GetOptions, StatusResponse};
use futures_util::future::join_all;
use lock_core::{Claim, Error, ErrorKind, Finding, Result};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::EtcdBackend;
use crate::error::explained;
use crate::members::{Member, PATIENCE};

/// How long to look at one server.
const LIMIT: Duration = Duration::from_secs(3);

/// How long a history has to be before its compaction is worth a warning.
const LONG_HISTORY: i64 = 100_000;

pub(crate) async fn preflight(etcd: &EtcdBackend) -> Vec<Finding> {
    let (answered, majority) = (Semaphore::new(0), etcd.members.iter().count() as u32 / 2 + 1);
    let looks = join_all(etcd.members.iter().map(async |member| {
        let others = async {
            let _ = answered.acquire_many(majority).await;
            sleep(PATIENCE).await;
        };
        let look = tokio::select! {
            look = look_at(member) => look,
            // One that stands still must not hold up everybody who connects.
            () = others => Err(Error::new(ErrorKind::Unavailable, "no answer while most of the others gave one")),
        };
        answered.add_permits(usize::from(look.is_ok()));
        (member, look)
    }))
    .await;
    // The other servers pass all requests on to the leader.
    let is_leader = |look: &StatusResponse| look.header().is_some_and(|header| header.member_id() == look.leader());
    if let Some((leader, _)) = looks.iter().find(|(_, look)| look.as_ref().is_ok_and(is_leader)) {
        etcd.members.prefer(leader);
    }
    let mut findings = servers(&looks);
    if findings.iter().any(|finding| finding.error.is_some()) {
        return findings;
    }
    let (alarms, history) = tokio::join!(etcd.alarms(), etcd.history());
    findings.extend([alarms, history]);
    findings.push(match Claim::on_trial().try_out(etcd).await {
        Ok(()) => Finding::good("rights", "a lock was acquired, extended and released"),
        Err(error) => Finding::refused("rights", error, ""),
    });
    findings
}

/// Checks whether the cluster is fit for locks.
impl EtcdBackend {
    async fn alarms(&self) -> Finding {
        let raised = self.members.ask(PATIENCE, |connection| {
            let mut maintenance = connection.client.maintenance_client();
            async move { maintenance.alarm(AlarmAction::Get, AlarmType::None, None).await }
        });
        let raised = match raised.await {
            Ok(raised) => raised.value,
            Err(error) => {
                return Finding::note("alarms", format!("they can't be read: {error}"), "nobody has looked for any");
            }
        };
        match raised.alarms().first().map(|alarm| alarm.alarm()) {
            None | Some(AlarmType::None) => Finding::good("alarms", "there are none"),
            Some(AlarmType::Nospace) => {
                let error =
                    Error::new(ErrorKind::Unavailable, "the cluster has no space left, and takes no more locks");
                Finding::refused("alarms", error, "compact its history, defragment it, then disarm the alarm")
            }
            Some(AlarmType::Corrupt) => {
                let error = Error::new(ErrorKind::Unavailable, "the servers' data differ: two could hold one lock");
                Finding::refused("alarms", error, "replace the server that differs, then disarm the alarm")
            }
        }
    }

    /// Whether the history is compacted.
    async fn history(&self) -> Finding {
        let key = self.keys.beginning("");
        let now = match self.get(&key, GetOptions::new().with_count_only()).await {
            Ok(answer) => answer.header().map_or(0, etcd_client::ResponseHeader::revision),
            Err(error) => return Finding::refused("rights", error, ""),
        };
        let has_all =
            now > LONG_HISTORY && self.get(&key, GetOptions::new().with_count_only().with_revision(1)).await.is_ok();
        if !has_all {
            return Finding::good("history", "it is short, or forgotten in time");
        }
        Finding::warning(
            "history",
            format!("all {now} changes since the cluster's beginning are kept"),
            "a lock that is taken often gets slower and slower, and one day the space runs out",
            "start the servers with --auto-compaction-retention=1",
        )
    }
}

type Look<'a> = (&'a Member, Result<StatusResponse>);

async fn look_at(member: &Member) -> Result<StatusResponse> {
    let look = async { member.dialed().await?.client.maintenance_client().status().await.map_err(explained) };
    let silent = |_| Err(Error::new(ErrorKind::Unavailable, format!("no answer within {LIMIT:?}")));
    timeout(LIMIT, look).await.unwrap_or_else(silent)
}

/// What the servers say of themselves, and what that means for locks.
fn servers(looks: &[Look<'_>]) -> Vec<Finding> {
    let there = looks.iter().filter_map(|(member, look)| Some((member, look.as_ref().ok()?))).collect::<Vec<_>>();
    let mut missing = looks.iter().filter_map(|(member, look)| Some((member, look.as_ref().err()?)));
    let Some((first, status)) = there.first() else {
        let (member, error) = missing.next().expect("a cluster has servers");
        return vec![Finding::refused(
            "connection",
            error.clone().in_context(format_args!("etcd at {}", member.address)),
            "",
        )];
    };
    let cluster = |status: &StatusResponse| status.header().map(etcd_client::ResponseHeader::cluster_id);
    if let Some((other, _)) = there.iter().find(|(_, other)| cluster(other) != cluster(status)) {
        let error =
            format!("{} and {} belong to different clusters: two could hold one lock", first.address, other.address);
        return vec![Finding::refused(
            "connection",
            Error::new(ErrorKind::InvalidConfig, error),
            "name the servers of one cluster",
        )];
    }
    let mut findings = missing
        .map(|(member, error)| {
            let found = format!("{} does not answer: {error}", member.address);
            Finding::warning("connection", found, "locks work as long as most servers do", "bring it back")
        })
        .collect::<Vec<_>>();
    if findings.is_empty() {
        let found = if there.len() == 1 {
            "the server answers".to_owned()
        } else {
            format!("all {} servers answer", there.len())
        };
        findings.push(Finding::good("connection", found));
    }
    let oldest = there.iter().min_by_key(|(_, status)| numbers(status.version())).expect("one is there").1.version();
    findings.push(match numbers(oldest) {
        (3, 4, 31..) | (3, 5, 13..) | (3, 6.., _) | (4.., _, _) => Finding::good("version", format!("etcd {oldest}")),
        (3, 4 | 5, _) => Finding::warning(
            "version",
            format!("etcd {oldest}"),
            "a leader that stood still and goes on ends locks that are held; their holders are told",
            "update it to 3.4.31, 3.5.13 or newer",
        ),
        _ => {
            let error = Error::new(ErrorKind::Unsupported, format!("etcd {oldest} is too old"));
            Finding::refused("version", error, "update it to 3.4.31, 3.5.13 or newer")
        }
    });
    findings
}

fn numbers(version: &str) -> (u32, u32, u32) {
    let mut numbers = version.split(['.', '-', '+']).map(|number| number.parse().unwrap_or(0));
    let mut next = || numbers.next().unwrap_or(0);
    (next(), next(), next())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_by_their_numbers() {
        assert_eq!(numbers("3.4.23"), (3, 4, 23));
        assert!(numbers("3.5.13-rc.1") > numbers("3.5.9"));
        assert_eq!(numbers(""), (0, 0, 0));
    }
}
