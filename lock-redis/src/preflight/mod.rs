//! The preflight checks of one server. Each topology adds its own.
pub(crate) mod lock_delay;
mod misplaced_sentinel;
mod permissions;
pub(crate) mod settings;

use std::error::Error as _;
use std::sync::Arc;

use lock_core::internal::Depth;
use lock_core::{Claim, Error, ErrorKind, Finding, Level, LockName, Mode, Result, Weakness};
use lock_net::verification_warning;
use tokio::time::timeout;

use crate::config::Role;
use crate::connection::Connection;
use crate::connection::dial::Dialer;
use crate::connection::info::Info;
use crate::connection::reconnect::Connector;
use crate::hash_slot::{hash_tag, suffix_for};
use crate::protocol::Protocol;
use crate::protocol::replication::Unconfirmed;

/// Checks a server outside a cluster.
pub(crate) async fn run(
    connector: &Connector,
    protocol: &Protocol,
    depth: Depth,
    run_trial: impl AsyncFnOnce(&Claim) -> Result<()>,
) -> Vec<Finding> {
    let findings = check_server(connector, protocol, None, depth, run_trial).await;
    // An unsupported command can mean that the server is a sentinel, which knows neither SELECT nor EVAL.
    if findings.iter().any(|finding| has_error_kind(finding, ErrorKind::Unsupported))
        && let Some(refusal) = Box::pin(misplaced_sentinel::check(&connector.dialer)).await
    {
        return vec![refusal];
    }
    findings
}

pub(crate) fn has_error_kind(finding: &Finding, kind: ErrorKind) -> bool {
    finding.error.as_ref().is_some_and(|error| error.kind() == kind)
}

/// Runs the checks on one server. On a cluster node, `slot` is a slot that the node serves. `run_trial` runs the trial,
/// which acquires, extends and releases an unused lock.
///
/// A quick check skips the trial if the settings already show that the server can grant locks. It probes individual
/// commands only to explain a failed trial.
pub(crate) async fn check_server(
    connector: &Connector,
    protocol: &Protocol,
    slot: Option<u16>,
    depth: Depth,
    run_trial: impl AsyncFnOnce(&Claim) -> Result<()>,
) -> Vec<Finding> {
    let connection = match connector.get().await {
        Ok(connection) => connection,
        Err(error) => return vec![Finding::refused("connection", error, "")],
    };
    let config = connection.config();
    let is_full = depth == Depth::Full;
    let is_direct = !config.is_proxied;
    let settings_suffice = is_direct && config.replicas == 0 && !config.role().is_in_cluster();
    if depth == Depth::Quick
        && settings_suffice
        && let Some(findings) = check_settings(&connection).await
    {
        return findings;
    }

    // If the prefix has a hash tag, that tag determines the slot, so the trial claim needs no tag of its own.
    let trial_slot = if hash_tag(&config.prefix).is_some() { None } else { slot };
    let claim = trial_claim(trial_slot);
    let unused_name = trial_claim(trial_slot).name;
    let unused_key = connection.keys.lock(&unused_name).to_string();
    let probe_commands = || permissions::commands(&connection, &unused_key);
    let probe_notification = || permissions::notification(&connection, &unused_key);
    let probe_queue = || permissions::queue(&connection, &protocol.queues, &unused_name);
    let (info, trial, notification, mut commands, queue, addresses, delay) = tokio::join!(
        async { if is_direct { Some(connection.info(None).await) } else { None } },
        run_trial(&claim),
        async { if is_full { Some(probe_notification().await) } else { None } },
        async { if is_full { Some(probe_commands().await) } else { None } },
        async { if is_full && is_direct { Some(probe_queue().await) } else { None } },
        async { if is_full && is_direct { check_addresses(&connector.dialer).await } else { None } },
        lock_delay::state(&connection, depth),
    );

    let mut findings = match &info {
        Some(Ok(info)) => settings::findings(info, config),
        Some(Err(error)) => vec![settings::unreadable(error)],
        None => vec![settings::behind_proxy()],
    };
    let info = info.and_then(Result::ok);
    add_replication(&mut findings, &connection, info.as_ref(), &trial, depth).await;

    findings.push(match trial {
        Ok(()) => Finding::good("rights", "a lock was acquired, extended and released"),
        Err(error) if error.source().is_some_and(|source| source.is::<Unconfirmed>()) => {
            // The primary has granted the trial claim. Release it, or its lock would stay until it expires.
            if let Ok(current) = connector.get().await {
                let _ = protocol.on(current).release(&claim).await;
            }
            unconfirmed_trial(error)
        }
        // The trial claim has a random name, so a proxy sends it to a random server. The proxy's other servers might
        // still work, so this is only a warning.
        Err(error) if depth == Depth::Quick && config.is_proxied && error.kind() == ErrorKind::Unavailable => {
            let consequence = "the locks on this server are unavailable";
            Finding::warning("rights", error.to_string(), consequence, "check the servers behind the proxy")
        }
        Err(mut error) => {
            // The error of a script names at most the first rejected command. The probes find all of them.
            if matches!(error.kind(), ErrorKind::Denied | ErrorKind::Unsupported) {
                let failures = match commands.take() {
                    Some(failures) => failures,
                    None => probe_commands().await,
                };
                error = failures.add_to(error);
            }
            Finding::refused("rights", error, "")
        }
    });

    findings.extend(commands.map(permissions::Failures::into_finding));
    findings.extend(notification);
    findings.extend(queue);
    findings.extend(verification_warning(config.tls()));
    findings.extend(addresses);
    findings.extend(delay);
    if config.lock_delay.is_some() {
        lock_delay::add_coverage(&mut findings, config.replicas, info.as_ref(), depth);
    }
    findings
}

/// Adds the findings about the replicas and about a failover.
async fn add_replication(
    findings: &mut Vec<Finding>,
    connection: &Arc<Connection>,
    info: Option<&Info>,
    trial: &Result<()>,
    depth: Depth,
) {
    let config = connection.config();
    if config.replicas > 0 || config.role() != Role::Any {
        // The finding about the replicas states the risk of a failover, so the finding about the role does not have to
        // repeat it.
        for role in findings.iter_mut().filter(|finding| finding.check == "role" && finding.level == Level::Note) {
            *role = Finding::good("role", role.found.clone());
        }
        if trial.is_ok() {
            findings.push(settings::replica_coverage(config.replicas, info));
        }
    }

    let has_replicas = info.and_then(Info::connected_replicas).is_some_and(|count| count > 0);
    // A cluster needs no such check, because its replicas redirect writes regardless of their settings.
    if depth == Depth::Full && has_replicas && !config.role().is_in_cluster() {
        findings.push(settings::writable_replica(connection).await);
    }
}

fn unconfirmed_trial(error: Error) -> Finding {
    let is_transient = error.kind() == ErrorKind::Unavailable;
    let remedy = if is_transient { "check the replicas, or lower replicas=" } else { "replicas= needs WAIT" };
    Finding::refused("replicas", error, remedy)
}

/// Checks only the settings that mutual exclusion depends on, in one round trip. Returns `None` if the caller has to
/// run the trial, because `INFO` does not show a primary that has loaded its data.
async fn check_settings(connection: &Arc<Connection>) -> Option<Vec<Finding>> {
    let config = connection.config();
    let (info, delay) = tokio::join!(connection.info(None), lock_delay::state(connection, Depth::Quick));
    let info = match info {
        Ok(info) => info,
        Err(error) if error.is_short_lived() && connection.has_ended() => {
            return Some(vec![Finding::refused("connection", error, "")]);
        }
        Err(_) => return None,
    };
    if info.get("role") != Some("master") || info.get("loading") == Some("1") {
        return None;
    }
    let mut findings = settings::findings(&info, config);
    findings.extend(verification_warning(config.tls()));
    findings.extend(delay);
    if config.lock_delay.is_some() {
        lock_delay::add_coverage(&mut findings, config.replicas, Some(&info), Depth::Quick);
    }
    Some(findings)
}

/// Warns if the host name leads to several primaries.
async fn check_addresses(dialer: &Dialer) -> Option<Finding> {
    let lookup = timeout(dialer.timeouts.request() / 2, dialer.primaries()).await.ok()?;
    let primaries = lookup.ok()?;
    if primaries.len() <= 1 {
        return None;
    }
    let addresses = Vec::from_iter(primaries.iter().map(ToString::to_string)).join(", ");
    let warning = Finding::warning(
        "addresses",
        format!("the host name resolves to multiple primaries: {addresses}"),
        "clients that connect to different primaries can hold the same lock concurrently",
        "use a host name or address that identifies a single server",
    );
    Some(warning.with_weakness(Weakness::UnsafeFailover))
}

/// Checks shared locks with `run_trial`. A failure is only a note, since most users need no shared locks.
#[doc(hidden)]
pub async fn check_shared(run_trial: impl AsyncFnOnce(Claim) -> Result<()>) -> Finding {
    let mut claim = Claim::on_trial();
    claim.mode = Mode::Shared;
    match run_trial(claim).await {
        Ok(()) => Finding::good("shared", "a shared lock was acquired, extended and released"),
        Err(error) if matches!(error.kind(), ErrorKind::Denied | ErrorKind::Unsupported) => Finding::note(
            "shared",
            format!("a shared lock was rejected: {error}"),
            "shared locks need HGET, HGETALL, HSET and HDEL; exclusive locks are not affected",
        )
        .with_weakness(Weakness::NoSharedLocks),
        Err(error) => Finding::note("shared", format!("shared locks were not checked: {error}"), ""),
    }
}

/// Returns a claim on a lock that no client uses, in `slot` if there is one.
fn trial_claim(slot: Option<u16>) -> Claim {
    let mut claim = Claim::on_trial();
    if let Some(slot) = slot {
        let name = format!("{}{}", claim.name, suffix_for(slot));
        claim.name = LockName::new(name).expect("the name is short, and has no control characters");
    }
    claim
}
