//! Reports a running lock delay, and what `lock_delay` does not cover.
//!
//! A check never starts the delay. If it did so on a spare server, the delay would already have expired when the spare
//! replaces another server, and would protect nothing.
use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::{Depth, Lazy, quoted};
use lock_core::{Error, ErrorKind, Finding, Level, Result};

use super::settings::{FAILOVER_RISK, RESTART_RISK};
use crate::connection::info::Info;
use crate::connection::{Connection, STALL_TIMEOUT};
use crate::error::response::delay_cause;
use crate::error::unexpected;
use crate::hash_slot::hash_tag;
use crate::script::{Script, Word, millis, script};

static READ: Lazy<Script> = script!("../protocol/delay_marker.lua", "lock_delay.lua");

const CHECK: &str = "lock_delay";

const OLD_PRIMARY_RISK: &str = "an old primary can keep granting and extending locks after a failover, which allows \
    two concurrent holders despite lock_delay";

/// Returns the findings about the state of the delay. If this client has no `lock_delay`, a full check instead reports
/// whether other clients have one.
pub(super) async fn state(connection: &Arc<Connection>, depth: Depth) -> Vec<Finding> {
    match connection.config().lock_delay {
        Some(delay) => own_delay(connection, delay).await.unwrap_or_else(|error| match error.kind() {
            ErrorKind::Unavailable => vec![Finding::note(CHECK, format!("not checked: {error}"), "")],
            ErrorKind::Denied => vec![Finding::refused(CHECK, error, "lock_delay needs INFO, and access to its keys")],
            _ => vec![Finding::refused(CHECK, error, "")],
        }),
        None if depth == Depth::Quick => Vec::new(),
        None => Vec::from_iter(delay_of_others(connection).await),
    }
}

/// Fails if a delay is due or running. A health check needs this, since its trial claim is exempt from the delay.
pub(crate) async fn check_is_over(connection: &Arc<Connection>) -> Result<()> {
    let Some(delay) = connection.config().lock_delay else { return Ok(()) };
    let state = State::read(connection, delay).await.map_err(Error::without_effect)?;
    let Some(mut message) = state.describe_block() else { return Ok(()) };
    if state.starts_on_next_acquire {
        message += "; a health check does not start the delay, so request any lock";
    }
    Err(Error::new(ErrorKind::Unavailable, message).without_effect().lasting())
}

/// The state of the delay on the server.
struct State {
    delay: Duration,
    starts_on_next_acquire: bool,
    left: Duration,
    cause: &'static str,
    /// The delays that clients have used, in milliseconds and separated by spaces.
    values: String,
}

impl State {
    async fn read(connection: &Arc<Connection>, delay: Duration) -> Result<Self> {
        let keys: [Word<'_>; 2] = [&connection.keys.delay_marker(), &connection.keys.delay_values()];
        let response = connection.run(&READ, &keys, &[&millis(delay)], STALL_TIMEOUT).await?;
        let (starts_on_next_acquire, left_ms, is_replication, values): (bool, u64, bool, Vec<u8>) =
            redis::from_redis_value_ref(&response).map_err(|_| unexpected(&response))?;
        Ok(Self {
            delay,
            starts_on_next_acquire,
            left: Duration::from_millis(left_ms),
            cause: delay_cause(is_replication),
            values: String::from_utf8_lossy(&values).into_owned(),
        })
    }

    /// Returns `None` if the delay is over.
    fn describe_block(&self) -> Option<String> {
        let Self { delay, left, cause, .. } = self;
        if self.starts_on_next_acquire {
            Some(format!("lock_delay blocks new grants for {delay:?} from the next acquire ({cause})"))
        } else if !left.is_zero() {
            Some(format!("lock_delay blocks new grants for another {left:?} ({cause})"))
        } else {
            None
        }
    }
}

async fn own_delay(connection: &Arc<Connection>, delay: Duration) -> Result<Vec<Finding>> {
    let state = State::read(connection, delay).await?;
    let mut findings = vec![match state.describe_block() {
        Some(found) if state.starts_on_next_acquire => {
            blocked(found, "allow for that wait, and leave a spare server unused")
        }
        Some(found) => blocked(found, "wait until it ends"),
        None => Finding::good(CHECK, format!("the delay is {delay:?}, and is not running")),
    }];
    findings.extend(different_delays(connection, delay, &state.values));
    Ok(findings)
}

fn blocked(found: String, remedy: &str) -> Finding {
    let mut warning = Finding::warning(
        CHECK,
        found,
        "no lock can be acquired meanwhile; holders whose locks survived keep them",
        remedy,
    );
    warning.blocks_grants = true;
    warning
}

/// Warns if another client has used a delay other than `delay`.
fn different_delays(connection: &Connection, delay: Duration, values: &str) -> Option<Finding> {
    let others: Vec<String> = values
        .split(' ')
        .filter_map(|value| value.parse().ok().map(Duration::from_millis))
        .filter(|other| millis(*other) != millis(delay))
        .map(|other| format!("{other:?}"))
        .collect();
    if others.is_empty() {
        return None;
    }
    Some(Finding::warning(
        CHECK,
        format!("other clients have used a lock_delay of {}, and this one has {delay:?}", others.join(" and ")),
        "a client with a shorter delay can acquire a lock that the server has lost, while the holder is still working",
        format!(
            "give all clients the same lock_delay, and then delete the key {}",
            quoted(&connection.keys.delay_values().to_string())
        ),
    ))
}

async fn delay_of_others(connection: &Arc<Connection>) -> Option<Finding> {
    let config = connection.config();
    if config.is_proxied || (config.role().is_in_cluster() && hash_tag(&config.prefix).is_none()) {
        return None;
    }
    let key = connection.keys.delay_marker().to_string();
    let marker = connection.query::<Option<Vec<u8>>>(redis::cmd("GET").arg(&key)).await;
    let Ok(Some(_)) = marker else { return None };
    Some(Finding::warning(
        CHECK,
        "other clients have used lock_delay on these locks, and this one does not",
        "it can acquire a lock that the server has lost, while the holder is still working",
        format!("add the same lock_delay; if no client has it any more, delete the key {}", quoted(&key)),
    ))
}

/// Corrects the `findings` whose consequences assume that there is no lock delay. A full check also adds findings for
/// the risks that the delay does not cover.
pub(super) fn add_coverage(findings: &mut Vec<Finding>, replicas: u32, info: Option<&Info>, depth: Depth) {
    for finding in findings.iter_mut() {
        if [RESTART_RISK, FAILOVER_RISK].contains(&finding.consequence.as_str()) {
            finding.consequence = "holders may lose their locks, and lock_delay then blocks new grants".to_owned();
        } else if finding.check == "replicas" && finding.level == Level::Warning {
            finding.consequence = OLD_PRIMARY_RISK.to_owned();
        }
    }
    if depth == Depth::Quick {
        return;
    }

    let connected = info.and_then(Info::connected_replicas).unwrap_or(0);
    if connected > 0 && replicas == 0 {
        let remedy = format!("set replicas={connected}, which makes locks unavailable while any server is down");
        findings.push(Finding::warning(CHECK, "no replica has to confirm a grant", OLD_PRIMARY_RISK, remedy));
    }
    findings.push(Finding::note(
        CHECK,
        "not covered: clients without the same lock_delay, evicted or deleted keys, a forward clock jump, an old \
         primary that keeps serving, and a spare on which a lock was requested before it took over",
        "each of these allows two concurrent holders with different tokens",
    ));
}
