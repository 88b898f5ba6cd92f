//! The preflight checks: alarms, compaction, and a trial of a lock and a watch.
mod reachability;

use std::time::Duration;

use etcd_client::{AlarmAction, AlarmType, GetOptions};
use lock_core::{Backend, Claim, Error, ErrorKind, Finding, Result, Weakness, report_progress};
use lock_net::verification_warning;
use tokio::time::timeout;

use crate::cluster::{Cluster, HEDGE_DELAY};
use crate::connection::watch_multiplexer::WatchedKey;
use crate::connection::{Auth, Connection};
use crate::store::Store;

/// How long the confirmation or the event of a watch may take, beyond the usual response time.
const WATCH_TIMEOUT: Duration = Duration::from_secs(1);

/// The number of revisions above which a history that was never compacted is worth a warning.
const LONG_HISTORY: i64 = 100_000;

const PROXY_REMEDY: &str = "check the cluster's health; if this is a grpc-proxy, which cannot authenticate \
    keep-alives, connect to the members directly";

/// Checks what mutual exclusion depends on: that the members form one cluster, and that its data is consistent.
pub(crate) async fn essential_checks(store: &Store) -> Vec<Finding> {
    let mut findings = reachability::check(&store.cluster, &store.keys.probe()).await;
    if findings.iter().any(|finding| finding.error.is_some()) {
        return findings;
    }
    findings.push(Finding::note(
        "leader",
        "a leader that resumes from a pause can revoke the leases of held locks",
        "a holder can overlap with the next one until it is notified; use fencing tokens, and restart a paused member \
         instead of resuming it",
    ));
    findings.extend(verification_warning(store.cluster.dialer.tls()));
    report_progress();
    let (alarms, single_member) = tokio::join!(alarms(&store.cluster), single_member(&store.cluster));
    findings.push(alarms);
    findings.extend(single_member);
    findings
}

/// Reports a cluster that lists only one member. That is only a possible weakness, since a grpc-proxy also lists only
/// itself.
async fn single_member(cluster: &Cluster) -> Option<Finding> {
    if cluster.members.len() > 1 {
        return None;
    }
    let request =
        cluster.request(HEDGE_DELAY, async |connection| connection.client.cluster_client().member_list().await);
    let response = request.await.ok()?.value;
    if response.members().len() != 1 {
        return None;
    }
    let note = Finding::note("members", "the server lists one member", "locks and fencing tokens are not replicated");
    Some(note.with_possible_weakness(Weakness::SingleServer))
}

pub(crate) async fn preflight(backend: &dyn Backend, store: &Store) -> Vec<Finding> {
    let mut findings = essential_checks(store).await;
    if findings.iter().any(|finding| finding.error.is_some() && finding.check != "alarms") {
        return findings;
    }
    let history_finding = history(store).await;
    let can_read = history_finding.error.is_none();
    findings.push(history_finding);
    if can_read {
        findings.extend(trial(backend, store).await);
    }
    findings
}

/// Acquires, extends and releases a lock, and checks that a watch reports the release.
async fn trial(backend: &dyn Backend, store: &Store) -> Vec<Finding> {
    let mut claim = Claim::on_trial();
    // The lock has to outlast several slow requests.
    claim.ttl = (store.cluster.latency.get() * 8).max(claim.ttl);
    let connection = match store.cluster.connection().await {
        Ok(connection) => connection,
        Err(error) => return vec![Finding::refused("connection", error, "")],
    };
    let limit = WATCH_TIMEOUT + store.cluster.latency.get();
    let watch_creation = timeout(limit, create_watch(&connection, &store.keys.claim(&claim))).await;
    report_progress();
    if let Err(error) = claim.try_out(backend).await {
        let may_be_proxy = connection.auth() == Auth::Password && error.kind() == ErrorKind::Unavailable;
        return vec![Finding::refused("rights", error, if may_be_proxy { PROXY_REMEDY } else { "" })];
    }
    report_progress();

    let watch_finding = match watch_creation {
        Ok(Ok(watched)) => check_release_event(watched, limit).await,
        Ok(Err(error)) => watch_warning(&error.to_string()),
        Err(_elapsed) => watch_warning("the server did not confirm a watch"),
    };
    vec![Finding::good("rights", "a lock was acquired, extended and released"), watch_finding]
}

async fn check_release_event(mut watched: WatchedKey, limit: Duration) -> Finding {
    match timeout(limit, watched.has_occurred()).await {
        Ok(true) => Finding::good("watch", "a watch reported the release of a lock"),
        Ok(false) => Finding::note("watch", "the watch was interrupted", "event delivery was not checked"),
        Err(_elapsed) => watch_warning("a watch did not report the release of a lock"),
    }
}

fn watch_warning(found: &str) -> Finding {
    let risk = "waiters poll, and a force-released holder keeps running until its next extension";
    let remedy = "connect to the members directly, or let the proxy forward gRPC streams";
    Finding::warning("watch", found, risk, remedy)
}

async fn create_watch(connection: &Connection, key: &str) -> Result<WatchedKey> {
    match connection.watches.watch(key).await {
        // The existing stream may have been opened with an auth token that has since expired. The retry gets a new
        // stream.
        Err(_) => connection.watches.watch(key).await,
        watched => watched,
    }
}

async fn alarms(cluster: &Cluster) -> Finding {
    let request = cluster.request(HEDGE_DELAY, async |connection| {
        connection.client.maintenance_client().alarm(AlarmAction::Get, AlarmType::None, None).await
    });
    let response = match request.await {
        Ok(response) => response.value,
        Err(why) => return Finding::note("alarms", format!("cannot list alarms: {why}"), "alarms were not checked"),
    };
    match response.alarms().first().map(|alarm| alarm.alarm()) {
        None | Some(AlarmType::None) => Finding::good("alarms", "no active alarms"),
        Some(AlarmType::Nospace) => {
            let error = Error::new(ErrorKind::Unavailable, "NOSPACE alarm: the cluster cannot grant new locks");
            Finding::refused("alarms", error, "compact the history, defragment each member, then disarm the alarm")
        }
        Some(AlarmType::Corrupt) => {
            let message = "CORRUPT alarm: the members' data is inconsistent, which can break mutual exclusion";
            let error = Error::new(ErrorKind::Unavailable, message);
            Finding::refused("alarms", error, "replace the corrupt member, then disarm the alarm")
        }
    }
}

/// Checks that the revision history is compacted.
async fn history(store: &Store) -> Finding {
    let key = store.keys.probe().into_bytes();
    let count_only = GetOptions::new().with_count_only();
    let revision = match store.get(&key, &count_only).await {
        Ok(response) => response.header().map_or(0, etcd_client::ResponseHeader::revision),
        Err(error) => return Finding::refused("rights", error, ""),
    };
    // A read at the first revision fails once the history has been compacted.
    if revision <= LONG_HISTORY || store.get(&key, &count_only.with_revision(1)).await.is_err() {
        return Finding::good("history", "the revision history is short or has been compacted");
    }
    let found = format!("the history has never been compacted ({revision} revisions)");
    let risk = "acquire latency grows for frequently used locks, and the database eventually exceeds its space quota";
    Finding::warning("history", found, risk, "start the members with --auto-compaction-retention=1")
}
