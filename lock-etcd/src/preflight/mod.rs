mod reachability;

use std::time::Duration;

use etcd_client::{AlarmAction, AlarmType, GetOptions};
use lock_core::{Claim, Error, ErrorKind, Finding, Result, report_progress};
use lock_net::verification_warning;
use tokio::time::timeout;

use crate::EtcdBackend;
use crate::cluster::hedging::HEDGE_DELAY;
use crate::connection::watch_multiplexer::WatchedKey;
use crate::connection::{Auth, Connection};

/// How long the confirmation or the event of a watch may take, beyond the usual response time.
const WATCH_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a history has to be before its compaction is worth a warning.
const LONG_HISTORY: i64 = 100_000;

const PROXY_REMEDY: &str = "check the cluster's health; if this is a grpc-proxy, which cannot authenticate \
    keep-alives, connect to the members directly";

pub(crate) async fn preflight(etcd: &EtcdBackend) -> Vec<Finding> {
    let mut findings = reachability::check(&etcd.cluster, &etcd.keys.probe()).await;
    if findings.iter().any(|finding| finding.error.is_some()) {
        return findings;
    }
    findings.push(Finding::note(
        "leader",
        "a leader that resumes from a pause can revoke the leases of held locks",
        "a holder can overlap with the next one until it is notified; use fencing tokens, and restart a paused member \
         instead of resuming it",
    ));
    findings.extend(verification_warning(etcd.cluster.dialer.tls()));
    report_progress();
    let (alarms, history) = tokio::join!(etcd.alarms(), etcd.history());
    report_progress();
    let can_read = history.error.is_none();
    findings.extend([alarms, history]);
    if can_read {
        findings.extend(trial(etcd).await);
    }
    findings
}

/// Acquires, extends and releases a lock, and checks that a watch reports the release.
async fn trial(etcd: &EtcdBackend) -> Vec<Finding> {
    let mut claim = Claim::on_trial();
    // The lock has to outlast several slow requests.
    claim.ttl = (etcd.cluster.latency.get() * 8).max(claim.ttl);
    let connection = match etcd.cluster.connection().await {
        Ok(connection) => connection,
        Err(error) => return vec![Finding::refused("connection", error, "")],
    };
    let limit = WATCH_TIMEOUT + etcd.cluster.latency.get();
    let watched = timeout(limit, create_watch(&connection, &etcd.keys.claim(&claim))).await;
    report_progress();
    if let Err(error) = claim.try_out(etcd).await {
        let may_be_proxy = connection.auth() == Auth::Password && error.kind() == ErrorKind::Unavailable;
        return vec![Finding::refused("rights", error, if may_be_proxy { PROXY_REMEDY } else { "" })];
    }
    report_progress();

    let warning = |found: &str| {
        Finding::warning(
            "watch",
            found,
            "waiters poll, and a force-released holder keeps running until its next extension",
            "connect to the members directly, or let the proxy forward gRPC streams",
        )
    };
    let watch = match watched {
        Ok(Ok(mut watched)) => match timeout(limit, watched.has_occurred()).await {
            Ok(true) => Finding::good("watch", "a watch reported the release of a lock"),
            Ok(false) => Finding::note("watch", "the watch was interrupted", "event delivery was not checked"),
            Err(_) => warning("a watch did not report the release of a lock"),
        },
        Ok(Err(error)) => warning(&error.to_string()),
        Err(_) => warning("the server did not confirm a watch"),
    };
    vec![Finding::good("rights", "a lock was acquired, extended and released"), watch]
}

async fn create_watch(connection: &Connection, key: &str) -> Result<WatchedKey> {
    match connection.watches.watch(key).await {
        // An existing stream may have an expired auth token.
        Err(_) => connection.watches.watch(key).await,
        watched => watched,
    }
}

/// Checks whether the cluster is fit for locks.
impl EtcdBackend {
    async fn alarms(&self) -> Finding {
        let raised = self.cluster.request(HEDGE_DELAY, |connection| {
            let mut maintenance = connection.client.maintenance_client();
            async move { maintenance.alarm(AlarmAction::Get, AlarmType::None, None).await }
        });
        let raised = match raised.await {
            Ok(raised) => raised.value,
            Err(error) => {
                return Finding::note("alarms", format!("cannot list alarms: {error}"), "alarms were not checked");
            }
        };
        match raised.alarms().first().map(|alarm| alarm.alarm()) {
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

    /// Whether the history is compacted.
    async fn history(&self) -> Finding {
        let key = self.keys.probe();
        let now = match self.get(&key, GetOptions::new().with_count_only()).await {
            Ok(response) => response.header().map_or(0, etcd_client::ResponseHeader::revision),
            Err(error) => return Finding::refused("rights", error, ""),
        };
        let has_all =
            now > LONG_HISTORY && self.get(&key, GetOptions::new().with_count_only().with_revision(1)).await.is_ok();
        if !has_all {
            return Finding::good("history", "the revision history is short or has been compacted");
        }
        Finding::warning(
            "history",
            format!("the history has never been compacted ({now} revisions)"),
            "acquire latency grows for frequently used locks, and the database eventually exceeds its space quota",
            "start the members with --auto-compaction-retention=1",
        )
    }
}
