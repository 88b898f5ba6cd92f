//! The keys, arguments and results of the batch scripts.
use std::sync::Arc;

use lock_core::internal::Lazy;
use lock_core::{Claim, FencingToken, Result};

use crate::connection::{Connection, STALL_TIMEOUT, stall_timeout_for};
use crate::error::unexpected;
use crate::protocol::lock_delay;
use crate::script::{CommandWriter, Script, millis, script};

static ACQUIRE: Lazy<Script> = script!("../token.lua", "acquire.lua");
static DELAYED_ACQUIRE: Lazy<Script> =
    script!("../delay_marker.lua", "../lock_delay.lua", "../token.lua", "acquire.lua");
static EXTEND: Lazy<Script> = script!("extend.lua");
static RELEASE: Lazy<Script> = script!("release.lua");

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Operation {
    /// Its result is the token.
    Acquire,
    /// Its result is the remaining time in milliseconds.
    Extend,
    Release,
}

/// Returns a result for each claim, which is 0 if the script has not handled it. `claims` must not be empty.
pub(super) async fn run(
    connection: &Arc<Connection>,
    operation: Operation,
    has_queue: bool,
    claims: &[Claim],
) -> Result<Vec<u64>> {
    let keys = &connection.keys;
    let turns = if has_queue { claims } else { &[] };
    let delay = connection.config().lock_delay;
    let write = |command: &mut CommandWriter| match operation {
        Operation::Acquire => {
            command.push(1 + 2 * claims.len() + turns.len() + 2 * usize::from(delay.is_some()));
            command.extend(claims.iter().map(|claim| keys.lock(&claim.name)));
            command.extend(claims.iter().map(|claim| keys.tombstone(&claim.name, claim.owner)));
            command.extend(turns.iter().map(|claim| keys.turn(&claim.name)));
            command.push(keys.highest_token(&claims[0].name));
            if delay.is_some() {
                command.push(keys.delay_marker()).push(keys.delay_values());
            }
            command.push(claims.iter().filter_map(|claim| claim.above).max().map_or(0, FencingToken::as_u64));
            for claim in claims {
                command.push(claim.owner).push(millis(claim.ttl)).push(&claim.about);
            }
            command.extend(delay.into_iter().flat_map(|delay| lock_delay::arguments(connection, delay)));
        }
        Operation::Extend => {
            command.push(claims.len()).extend(claims.iter().map(|claim| keys.lock(&claim.name)));
            for claim in claims {
                command.push(claim.owner).push(millis(claim.ttl));
            }
        }
        Operation::Release => {
            command.push(claims.len() + turns.len()).extend(claims.iter().map(|claim| keys.lock(&claim.name)));
            command.extend(turns.iter().map(|claim| keys.turn(&claim.name)));
            claims.iter().for_each(|claim| _ = command.push(format_args!("{} ", claim.owner)));
        }
    };
    let script = match operation {
        Operation::Acquire if delay.is_some() => &DELAYED_ACQUIRE,
        Operation::Acquire => &ACQUIRE,
        Operation::Extend => &EXTEND,
        Operation::Release => &RELEASE,
    };
    let stall_timeout = claims.iter().map(|claim| stall_timeout_for(claim.ttl)).fold(STALL_TIMEOUT, Ord::min);
    let response = connection.evaluate(script, claims.len(), write, stall_timeout).await?;
    let results = redis::from_redis_value_ref::<Vec<u64>>(&response).ok();
    results.filter(|results| results.len() == claims.len()).ok_or_else(|| unexpected(&response))
}
