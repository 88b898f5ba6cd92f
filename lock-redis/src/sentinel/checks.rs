//! The preflight checks of the sentinels and of the topology that they report.
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{Address, Error, ErrorKind, Finding};
use tokio::time::timeout;

use super::client::{Fields, Sentinel, View};

/// How long the sentinels need after `down-after-milliseconds`. Detection, agreement and promotion each take up to one
/// of their 1 s periods.
const ELECTION: Duration = Duration::from_secs(3);

/// The percentage of its TTL that a lease has left, at least, when an extension is due.
const REMAINING_PERCENT: u32 = 60;

/// Returns no findings if no sentinel responds within `limit`. The connection's finding reports that.
pub(super) async fn findings(sentinels: &[Sentinel], ttl: Duration, limit: Duration) -> Vec<Finding> {
    let view = async |sentinel: &Sentinel| {
        let unresponsive = || Error::new(ErrorKind::Unavailable, format!("no response within {limit:?}"));
        timeout(limit, sentinel.view()).await.map_err(|_| unresponsive().in_context(sentinel.address()))?
    };
    let mut views = Vec::new();
    let mut problems = Vec::new();
    for (sentinel, result) in sentinels.iter().zip(join_all(sentinels.iter().map(view)).await) {
        match result {
            Ok(view) => views.push((sentinel, view)),
            Err(error) => problems.push(error.to_string()),
        }
    }
    let Some((_, newest)) = views.iter().max_by_key(|(_, view)| view.primary.epoch) else { return Vec::new() };
    for (sentinel, view) in views.iter().filter(|(_, view)| view.primary.address != newest.primary.address) {
        problems.push(format!("{} names {} as the primary", sentinel.address(), view.primary.address));
    }
    let down_after = views.iter().filter_map(|(_, view)| number(&view.service, "down-after-milliseconds")).max();
    let mut findings =
        vec![agreement(views.len(), &problems, &newest.service), topology(newest), failover(down_after, ttl)];
    if views.iter().any(|(_, view)| !view.can_subscribe) {
        findings.push(Finding::warning(
            "events",
            "a sentinel denies SUBSCRIBE to +switch-master or +promoted-slave",
            "a client may use the old primary for up to 1 s longer after a failover",
            "allow the command and both channels in the ACL of the sentinels",
        ));
    }
    findings
}

fn agreement(responding: usize, problems: &[String], service: &Fields) -> Finding {
    let known = number(service, "num-other-sentinels").unwrap_or(0) + 1;
    let quorum = number(service, "quorum").unwrap_or(1);
    let found = format!("{responding} responded, of {known} that monitor the service with a quorum of {quorum}");
    if !problems.is_empty() {
        let found = format!("{found}; {}", problems.join("; "));
        let consequence = "a failover needs a majority of the sentinels, and a client needs one that is up to date";
        Finding::warning("sentinels", found, consequence, "fix these sentinels, or their addresses")
    } else if known < quorum {
        Finding::warning("sentinels", found, "there is no automatic failover", "add sentinels, or lower the quorum")
    } else {
        Finding::good("sentinels", found)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ReplicaState {
    Ready,
    Down,
    NeverPromoted,
    Disconnected,
}

fn topology(view: &View) -> Finding {
    let primary = format!("primary {}", view.primary.address);
    let replicas = match &view.replicas {
        Ok(replicas) => replicas,
        Err(error) => {
            let found = format!("{primary}; the replicas were not checked: {error}");
            return Finding::note("topology", found, "there may be no replica to promote");
        }
    };
    let found = [primary].into_iter().chain(replicas.iter().map(describe)).collect::<Vec<_>>().join(", ");
    let has = |wanted| replicas.iter().any(|replica| state(replica) == wanted);
    if has(ReplicaState::Disconnected) {
        let consequence = "a disconnected replica may be promoted without the latest grants";
        Finding::warning("topology", found, consequence, "restore its replication, or set its replica-priority to 0")
    } else if has(ReplicaState::Ready) {
        Finding::good("topology", found)
    } else {
        Finding::warning("topology", found, "no replica can be promoted, so there is no failover", "add a replica")
    }
}

fn state(replica: &Fields) -> ReplicaState {
    if text(replica, "flags").split(',').any(|flag| matches!(flag, "s_down" | "disconnected")) {
        ReplicaState::Down
    } else if number(replica, "slave-priority").or_else(|| number(replica, "replica-priority")) == Some(0) {
        ReplicaState::NeverPromoted
    } else if text(replica, "master-link-status") == "ok" {
        ReplicaState::Ready
    } else {
        ReplicaState::Disconnected
    }
}

fn describe(replica: &Fields) -> String {
    let address = Address::from((text(replica, "ip"), text(replica, "port").parse().unwrap_or(0)));
    let remark = match state(replica) {
        ReplicaState::Ready => "",
        ReplicaState::Down => " (down)",
        ReplicaState::NeverPromoted => " (priority 0)",
        ReplicaState::Disconnected => " (disconnected from the primary)",
    };
    format!("replica {address}{remark}")
}

fn failover(down_after_ms: Option<u32>, ttl: Duration) -> Finding {
    let consequence = "a holder may lose its lock when the primary fails";
    let Some(down_after_ms) = down_after_ms else {
        return Finding::note("failover", "not checked: the sentinels omit down-after-milliseconds", consequence);
    };
    let duration = Duration::from_millis(down_after_ms.into()) + ELECTION;
    let needed = Duration::from_secs((duration * 100 / REMAINING_PERCENT).as_secs_f64().ceil() as u64);
    let found = format!("takes about {duration:?} (down-after-milliseconds is {down_after_ms})");
    if ttl >= needed {
        return Finding::good("failover", format!("{found}, which fits in the TTL of {ttl:?}"));
    }
    let found = format!("{found}, which is too long for the TTL of {ttl:?}");
    let remedy = format!("use a TTL of at least {needed:?}, or lower down-after-milliseconds");
    Finding::warning("failover", found, consequence, remedy)
}

fn text<'a>(fields: &'a Fields, name: &str) -> &'a str {
    fields.get(name).map_or("", String::as_str)
}

fn number(fields: &Fields, name: &str) -> Option<u32> {
    text(fields, name).parse().ok()
}

#[cfg(test)]
mod tests {
    use lock_core::Level;

    use super::super::client::Primary;
    use super::*;

    fn fields(text: &str) -> Fields {
        text.split(' ').filter_map(|pair| pair.split_once('=')).map(|(a, b)| (a.into(), b.into())).collect()
    }

    #[test]
    fn a_failover_has_to_fit_in_what_is_left_of_the_ttl() {
        let finding = failover(Some(30_000), Duration::from_secs(54));
        assert_eq!(finding.level, Level::Warning);
        assert!(finding.remedy.starts_with("use a TTL of at least 55s"), "{finding:?}");
        assert_eq!(failover(Some(30_000), Duration::from_secs(55)).level, Level::Good);
        assert_eq!(failover(None, Duration::MAX).level, Level::Note);
    }

    #[test]
    fn the_topology_needs_a_promotable_replica_and_no_disconnected_one() {
        let ready = "master-link-status=ok slave-priority=100";
        for (replicas, level) in [
            (&[ready, "flags=s_down,slave", "slave-priority=0"][..], Level::Good),
            (&[ready, "master-link-status=err"], Level::Warning),
            (&["master-link-status=ok slave-priority=0", "master-link-status=ok flags=s_down"], Level::Warning),
            (&[], Level::Warning),
        ] {
            let primary = Primary { address: ("a", 1).into(), epoch: 0 };
            let listed = Ok(replicas.iter().copied().map(fields).collect());
            let view = View { primary, service: Fields::new(), replicas: listed, can_subscribe: true };
            assert_eq!(topology(&view).level, level, "{replicas:?}");
        }
    }

    #[test]
    fn too_few_sentinels_for_the_quorum_are_a_warning() {
        assert_eq!(agreement(1, &[], &fields("num-other-sentinels=0 quorum=2")).level, Level::Warning);
        assert_eq!(agreement(1, &[], &fields("num-other-sentinels=1 quorum=2")).level, Level::Good);
    }
}
