//! Reports a running lock delay, and what `lock_delay` does not cover.
use std::sync::Arc;
use std::time::Duration;

use lock_core::{ErrorKind, Finding, Level};

use super::settings::{FAILOVER_RISK, RESTART_RISK};
use crate::connection::Connection;
use crate::connection::info::Info;
use crate::hash_slot::hash_tag;
use crate::protocol::lock_delay;

const CHECK: &str = "lock_delay";

const OLD_PRIMARY_RISK: &str = "an old primary can keep granting and extending locks after a failover, which allows \
    two concurrent holders despite lock_delay";

/// Returns the state of the delay, which this starts if it is due. Without the option, a full check reports whether
/// other clients have it.
pub(super) async fn state(connection: &Arc<Connection>, is_quick: bool) -> Option<Finding> {
    match connection.config().lock_delay {
        Some(delay) => Some(own_delay(connection, delay).await),
        None if is_quick => None,
        None => delay_of_others(connection).await,
    }
}

async fn own_delay(connection: &Arc<Connection>, delay: Duration) -> Finding {
    let Err(error) = lock_delay::check(connection, delay).await else {
        return Finding::good(CHECK, format!("the delay is {delay:?}, and is not running"));
    };
    match (error.retry_after(), error.kind()) {
        (Some(left), _) => Finding::warning(
            CHECK,
            format!("lock_delay blocks new grants for another {left:?} (first use, or a restart, flush or failover)"),
            "no lock can be acquired meanwhile; holders whose locks survived keep them",
            "wait until it ends",
        ),
        (None, ErrorKind::Unavailable) => Finding::note(CHECK, format!("not checked: {error}"), ""),
        (None, _) => Finding::refused(CHECK, error, "lock_delay needs INFO, and access to its marker"),
    }
}

async fn delay_of_others(connection: &Arc<Connection>) -> Option<Finding> {
    let config = connection.config();
    if config.is_proxied || (config.role().is_in_cluster() && hash_tag(&config.prefix).is_none()) {
        return None;
    }
    let key = connection.keys.delay_marker().to_string();
    connection.query::<Option<Vec<u8>>>(redis::cmd("GET").arg(&key)).await.ok()??;
    Some(Finding::warning(
        CHECK,
        "other clients have used lock_delay on these locks, and this one does not",
        "it can acquire a lock that the server has lost, while the holder is still working",
        format!("add the same lock_delay; if no client has it any more, delete the key \"{key}\""),
    ))
}

/// Corrects the `findings` that assume no delay. A full check also adds the remaining risks.
pub(super) fn add_coverage(findings: &mut Vec<Finding>, replicas: u32, info: Option<&Info>, is_quick: bool) {
    for finding in findings.iter_mut() {
        if [RESTART_RISK, FAILOVER_RISK].contains(&finding.consequence.as_str()) {
            "holders may lose their locks, and lock_delay then blocks new grants".clone_into(&mut finding.consequence);
        } else if (finding.check, finding.level) == ("replicas", Level::Warning) {
            OLD_PRIMARY_RISK.clone_into(&mut finding.consequence);
        }
    }
    if is_quick {
        return;
    }
    if let Some(connected) = info.and_then(Info::connected_replicas).filter(|count| *count > 0 && replicas == 0) {
        let remedy = format!("set replicas={connected}, which makes locks unavailable while any server is down");
        findings.push(Finding::warning(CHECK, "no replica has to confirm a grant", OLD_PRIMARY_RISK, remedy));
    }
    findings.push(Finding::note(
        CHECK,
        "not covered: clients without the same lock_delay, evicted or deleted keys, a forward clock jump, and an old \
         primary that keeps serving",
        "each of these allows two concurrent holders with different tokens",
    ));
}
