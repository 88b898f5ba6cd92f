//! The preflight checks of the sentinels and of the topology that they report.
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{Finding, Result, Weakness, report_progress};

use super::client::{ANNOUNCER, Fields, Sentinel, View, address_of, number, sighting, text};
use super::identity;
use crate::config::{Endpoint, Role};
use crate::connection::dial::Dialer;
use crate::server::Server;
use crate::topology::failover_time::{self, Failover};
use crate::topology::survey::{Survey, within};

/// How long the sentinels need to promote a replica once `down-after-milliseconds` has passed. The sentinels work in
/// periods of 1 s, and detection, agreement and promotion each take up to one period.
const ELECTION: Duration = Duration::from_secs(3);

/// Checks the sentinels and the topology. Returns no findings if `primary` resolves to an error, because the caller
/// reports that error.
pub(super) async fn findings(
    sentinels: &[Sentinel],
    dialer: &Dialer,
    primary: impl Future<Output = Result<Arc<Server>>>,
    ttl: Duration,
) -> Vec<Finding> {
    let limit = dialer.timeouts.request() / 2;
    let view = async |sentinel: &Sentinel| within(limit, sentinel.address(), sentinel.view()).await;
    let (primary, results) = tokio::join!(primary, join_all(sentinels.iter().map(view)));
    report_progress();
    let Ok(primary) = primary else { return Vec::new() };

    let mut views = Vec::new();
    let mut problems = Vec::new();
    for (sentinel, result) in sentinels.iter().zip(results) {
        match result {
            Ok(view) => views.push((sentinel, view)),
            Err(error) => problems.push(error.to_string()),
        }
    }

    // The checks use the view with the highest epoch among those that name the client's primary. If no view names that
    // primary, they use the view with the highest epoch overall.
    let is_followed = |view: &View| match &primary.config().endpoint {
        Endpoint::Tcp { server, .. } => *server == view.primary.address,
        _ => false,
    };
    let Some((_, followed)) = views.iter().max_by_key(|(_, view)| (is_followed(view), view.primary.epoch)) else {
        return Vec::new();
    };
    for (sentinel, view) in views.iter().filter(|(_, view)| !view.primary.is_same_server(&followed.primary)) {
        problems.push(format!("{} names {} as the primary", sentinel.address(), view.primary.address));
    }

    let down_after = views.iter().filter_map(|(_, view)| number(&view.service, "down-after-milliseconds")).max();
    let survey = survey(&primary, followed, dialer, limit).await;
    let topology = topology(followed);
    let mut findings = vec![
        agreement(views.len(), &problems, followed),
        survey.unreachable(&topology.found, ANNOUNCER).unwrap_or(topology),
        survey.clocks(ttl),
        failover(down_after, ttl, dialer.config.replicas, followed),
    ];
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

/// Returns a note if fewer confirmations are `required` than there are replicas `known` to the sentinels. The check of
/// the primary can miss this, because a primary lists only its connected replicas.
pub(super) fn coverage(required: u32, known: usize) -> Option<Finding> {
    if required == 0 || required as usize >= known {
        return None;
    }
    let found = format!("the sentinels know {known} replicas, which replicas={required} does not cover");
    let note = Finding::note("coverage", found, "a replica that lacks the latest grants may be promoted");
    Some(note.with_possible_weakness(Weakness::UnsafeFailover))
}

/// Surveys the primary, and the replicas that may be promoted.
async fn survey(primary: &Server, view: &View, dialer: &Dialer, limit: Duration) -> Survey {
    let is_promotable = |replica: &&Fields| matches!(state(replica), ReplicaState::Ready | ReplicaState::Disconnected);
    let listed = view.replicas.as_deref().unwrap_or_default();
    let mut replicas = Vec::new();
    for replica in listed.iter().filter(is_promotable) {
        let mut replica_dialer = dialer.for_server(address_of(replica), Role::Replica);
        replica_dialer.config.replicas = 0;
        let seen = sighting(replica, view.read_at);
        let check = identity::check(move || Vec::from_iter(seen.clone()));
        replicas.push((address_of(replica), Server::with_dialer(replica_dialer, Some(check))));
    }

    let mut servers = vec![(&view.primary.address, primary)];
    for (address, server) in &replicas {
        servers.push((address, server));
    }
    Survey::run(&servers, limit).await
}

/// Checks that enough sentinels are up for a failover, and reports the `problems` of individual sentinels.
fn agreement(responding: usize, problems: &[String], view: &View) -> Finding {
    let known = number(&view.service, "num-other-sentinels").unwrap_or(0_usize) + 1;
    let quorum: usize = number(&view.service, "quorum").unwrap_or(1);
    let down = view.peers.iter().flatten().filter(|peer| is_down(peer)).count();
    let found = format!("{responding} responded, of {known} that monitor the service with a quorum of {quorum}");
    // The sentinel that leads a failover needs a majority of the votes, and also at least `quorum` votes.
    let needed = quorum.max(known / 2 + 1);
    if known.saturating_sub(down) < needed {
        let mut parts = vec![format!("{found}; {down} are down")];
        parts.extend_from_slice(problems);
        Finding::warning("sentinels", parts.join("; "), "there is no automatic failover", "restore or add sentinels")
    } else if problems.is_empty() {
        Finding::good("sentinels", found)
    } else {
        let found = format!("{found}; {}", problems.join("; "));
        let consequence = "a failover needs a majority of the sentinels, and a client needs one that is up to date";
        Finding::warning("sentinels", found, consequence, "fix these sentinels, or their addresses")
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
    let mut found = format!("primary {}", view.primary.address);
    if is_down(&view.service) {
        let remedy = "check the primary, and the sentinels' auth-user and auth-pass";
        return Finding::warning("topology", found + " (down)", "the sentinels cannot monitor the primary", remedy);
    }
    let replicas = match &view.replicas {
        Ok(replicas) => replicas,
        Err(error) => {
            let found = format!("{found}; the replicas were not checked: {error}");
            return Finding::note("topology", found, "there may be no replica to promote");
        }
    };
    found.extend(replicas.iter().map(|replica| format!(", {}", describe(replica))));
    // Replicas with `replica-announced no` are not listed, and can still be promoted.
    let unlisted = number(&view.service, "num-slaves").unwrap_or(0_usize).saturating_sub(replicas.len());
    if unlisted > 0 {
        found += &format!(", {unlisted} unannounced");
    }

    let has = |wanted| replicas.iter().any(|replica| state(replica) == wanted);
    if has(ReplicaState::Disconnected) || has(ReplicaState::Down) {
        let consequence = "a replica that is not replicating may be promoted without the latest grants";
        Finding::warning("topology", found, consequence, "restore it, or run SENTINEL RESET if it was removed")
            .with_possible_weakness(Weakness::UnsafeFailover)
    } else if has(ReplicaState::Ready) || unlisted > 0 {
        Finding::good("topology", found)
    } else {
        Finding::warning("topology", found, "no replica can be promoted, so there is no failover", "add a replica")
    }
}

fn is_down(instance: &Fields) -> bool {
    text(instance, "flags").split(',').any(|flag| matches!(flag, "s_down" | "disconnected"))
}

fn state(replica: &Fields) -> ReplicaState {
    if is_down(replica) {
        ReplicaState::Down
    } else if ["slave-priority", "replica-priority"].iter().any(|name| text(replica, name) == "0") {
        ReplicaState::NeverPromoted
    } else if text(replica, "master-link-status") == "ok" {
        ReplicaState::Ready
    } else {
        ReplicaState::Disconnected
    }
}

fn describe(replica: &Fields) -> String {
    let remark = match state(replica) {
        ReplicaState::Ready => "",
        ReplicaState::Down => " (down)",
        ReplicaState::NeverPromoted => " (priority 0)",
        ReplicaState::Disconnected => " (disconnected from the primary)",
    };
    format!("replica {}{remark}", address_of(replica))
}

/// Checks whether a holder with this `ttl` can outlast a failover. `required` is the number of replicas that have to
/// confirm an extension.
fn failover(down_after_ms: Option<u32>, ttl: Duration, required: u32, view: &View) -> Finding {
    let Some(down_after_ms) = down_after_ms else {
        let found = "not checked: the sentinels omit down-after-milliseconds";
        return Finding::note("failover", found, failover_time::RISK);
    };
    let promotion = Duration::from_millis(down_after_ms.into()) + ELECTION;
    let replicas = number(&view.service, "num-slaves");
    Failover { promotion, setting: "down-after-milliseconds", value: down_after_ms, required, replicas }.finding(ttl)
}

#[cfg(test)]
mod tests {
    use lock_core::{Clock, Level};

    use super::super::client::Primary;
    use super::*;

    fn fields(text: &str) -> Fields {
        text.split(' ').filter_map(|pair| pair.split_once('=')).map(|(a, b)| (a.into(), b.into())).collect()
    }

    /// Builds a view. `others` serves both as its list of replicas and as its list of other sentinels.
    fn view(service: &str, others: &[&str]) -> View {
        let listed = || Ok(others.iter().copied().map(fields).collect());
        let primary = Primary { address: ("a", 1).into(), epoch: 0, sighting: None, servers: None };
        View {
            primary,
            service: fields(service),
            replicas: listed(),
            peers: listed(),
            can_subscribe: true,
            read_at: Clock::system().now(),
        }
    }

    #[test]
    fn a_failover_has_to_fit_in_what_is_left_of_the_ttl() {
        let view = view("num-slaves=2", &[]);
        for (ttl, required, level) in [
            (55, 0, Level::Warning),
            (56, 0, Level::Good),
            (65, 1, Level::Warning),
            (66, 1, Level::Good),
            (66, 2, Level::Note),
        ] {
            assert_eq!(failover(Some(30_000), Duration::from_secs(ttl), required, &view).level, level, "{ttl}");
        }
        assert_eq!(failover(None, Duration::MAX, 0, &view).level, Level::Note);
    }

    #[test]
    fn the_topology_needs_a_promotable_replica_and_no_lagging_one() {
        let ready = "master-link-status=ok slave-priority=100";
        for (service, replicas, level) in [
            ("", &[ready, "slave-priority=0"][..], Level::Good),
            ("num-slaves=1", &[], Level::Good),
            ("flags=s_down,master", &[ready], Level::Warning),
            ("", &[ready, "master-link-status=err"], Level::Warning),
            ("", &[ready, "master-link-status=ok flags=s_down,slave"], Level::Warning),
            ("", &["master-link-status=ok slave-priority=0"], Level::Warning),
            ("", &[], Level::Warning),
        ] {
            assert_eq!(topology(&view(service, replicas)).level, level, "{service} {replicas:?}");
        }
    }

    #[test]
    fn a_failover_needs_a_majority_and_the_quorum_of_the_sentinels() {
        for (service, peers, level) in [
            ("num-other-sentinels=0 quorum=2", &[][..], Level::Warning),
            ("num-other-sentinels=2 quorum=2", &["flags=s_down", ""], Level::Good),
            ("num-other-sentinels=2 quorum=1", &["flags=s_down", "flags=sentinel,disconnected"], Level::Warning),
        ] {
            assert_eq!(agreement(1, &[], &view(service, peers)).level, level, "{service}");
        }
    }
}
