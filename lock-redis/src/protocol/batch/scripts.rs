//! The keys, arguments and results of the batch scripts.
use std::sync::Arc;

use lock_core::internal::Lazy;
use lock_core::{Claim, FencingToken, Result};

use crate::connection::{Connection, PATIENCE, patience};
use crate::error::unexpected;
use crate::keys::Keys;
use crate::script::{Script, Words, millis};

static ACQUIRE: Lazy<Script> = Lazy::new(|| Script::new(include_str!("acquire.lua")));
static EXTEND: Lazy<Script> = Lazy::new(|| Script::new(include_str!("extend.lua")));
static RELEASE: Lazy<Script> = Lazy::new(|| Script::new(include_str!("release.lua")));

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
    keys: &Keys,
    operation: Operation,
    has_queue: bool,
    claims: &[Claim],
) -> Result<Vec<u64>> {
    let turns = if has_queue { claims } else { &[] };
    let write = |words: &mut Words| match operation {
        Operation::Acquire => {
            words.push(1 + 2 * claims.len() + turns.len());
            words.extend(claims.iter().map(|claim| keys.lock(&claim.name)));
            words.extend(claims.iter().map(|claim| keys.released(&claim.name, claim.owner)));
            words.extend(turns.iter().map(|claim| keys.turn(&claim.name)));
            words.push(keys.highest_token(&claims[0].name));
            words.push(claims.iter().filter_map(|claim| claim.above).max().map_or(0, FencingToken::as_u64));
            for claim in claims {
                words.push(claim.owner).push(millis(claim.ttl)).push(&claim.about);
            }
        }
        Operation::Extend => {
            words.push(claims.len()).extend(claims.iter().map(|claim| keys.lock(&claim.name)));
            for claim in claims {
                words.push(claim.owner).push(millis(claim.ttl));
            }
        }
        Operation::Release => {
            words.push(claims.len() + turns.len()).extend(claims.iter().map(|claim| keys.lock(&claim.name)));
            words.extend(turns.iter().map(|claim| keys.turn(&claim.name)));
            claims.iter().for_each(|claim| _ = words.push(format_args!("{} ", claim.owner)));
        }
    };
    let script = match operation {
        Operation::Acquire => &ACQUIRE,
        Operation::Extend => &EXTEND,
        Operation::Release => &RELEASE,
    };
    let patience = claims.iter().map(|claim| patience(claim.ttl)).fold(PATIENCE, Ord::min);
    let response = connection.evaluate(script, claims.len(), write, patience).await?;
    let results = redis::from_redis_value_ref::<Vec<u64>>(&response).ok();
    results.filter(|results| results.len() == claims.len()).ok_or_else(|| unexpected(&response))
}
