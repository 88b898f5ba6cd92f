//! The requests for the readers of a lock. `readers.lua` describes how they are stored.
pub(crate) mod intent;

use std::sync::Arc;

use lock_core::internal::Lazy;
use lock_core::{Claim, LockName, OwnerId, Result, Watching};
use redis::Value;

use super::lock_delay::GrantScript;
use crate::connection::{Connection, STALL_TIMEOUT, stall_timeout_for};
use crate::keys::TOMBSTONE_TTL;
use crate::queue::{Queues, ticket_of};
use crate::script::{Script, Word, millis, script};

/// The Lua function `open_readers`, for the scripts of Redlock.
#[doc(hidden)]
pub const READERS_LUA: &str = include_str!("readers.lua");

static ACQUIRE: GrantScript = GrantScript {
    plain: script!("../token.lua", "../../queue/queue.lua", "readers.lua", "acquire.lua"),
    delayed: script!(
        "../delay_marker.lua",
        "../lock_delay.lua",
        "../token.lua",
        "../../queue/queue.lua",
        "readers.lua",
        "acquire.lua"
    ),
};
static EXTEND: Lazy<Script> = script!("../../require_primary.lua", "readers.lua", "extend.lua");
static RELEASE: Lazy<Script> =
    script!("../../require_primary.lua", "../../queue/queue.lua", "readers.lua", "release.lua");
static CHECK: Lazy<Script> = script!("../../queue/queue.lua", "readers.lua", "check.lua");

/// The arguments and the response are those of an exclusive claim.
pub(super) async fn acquire(
    queues: &Queues,
    connection: &Arc<Connection>,
    claim: &Claim,
    args: &[Word<'_>],
) -> Result<Value> {
    let (name, keys) = (&claim.name, &connection.keys);
    let keys: [Word<'_>; 7] = [
        &keys.lock(name),
        &keys.highest_token(name),
        &keys.tombstone(name, claim.owner),
        &keys.readers(name),
        &keys.intent(name),
        &keys.turn(name),
        &keys.queue(name),
    ];
    ACQUIRE.run(queues, connection, claim, [&keys, &keys[..5]], args).await
}

/// The response is that of an exclusive claim.
pub(super) async fn extend(connection: &Arc<Connection>, claim: &Claim) -> Result<Value> {
    let keys: [Word<'_>; 2] = [&connection.keys.lock(&claim.name), &connection.keys.readers(&claim.name)];
    connection.run(&EXTEND, &keys, &[&claim.owner, &millis(claim.ttl)], stall_timeout_for(claim.ttl)).await
}

pub(super) async fn release(
    queues: &Queues,
    connection: &Arc<Connection>,
    claim: &Claim,
    ticket: Word<'_>,
) -> Result<Value> {
    let (name, keys) = (&claim.name, &connection.keys);
    let tombstone = keys.tombstone(name, claim.owner);
    let all: [Word<'_>; 5] = [&keys.lock(name), &keys.readers(name), &keys.turn(name), &keys.queue(name), &tombstone];
    let keys: [&[Word<'_>]; 2] = if claim.unsure { [&all, &[all[0], all[1], all[4]]] } else { [&all[..4], &all[..2]] };
    let args: [Word<'_>; 3] = [&claim.owner, ticket, &millis(TOMBSTONE_TTL)];
    queues.run(connection, &RELEASE, keys, &args, stall_timeout_for(claim.ttl)).await
}

/// Ends a reader's grant and notifies it. Unless it `calls_waiter`, it uses only keys that exist with the grant.
pub(super) async fn force_release(
    queues: &Queues,
    connection: &Arc<Connection>,
    name: &LockName,
    owner: OwnerId,
    calls_waiter: bool,
) -> Result<Value> {
    let keys = &connection.keys;
    let all: [Word<'_>; 4] = [&keys.lock(name), &keys.readers(name), &keys.turn(name), &keys.queue(name)];
    let keys = [if calls_waiter { &all } else { &all[..2] }, &all[..2]];
    queues.run(connection, &RELEASE, keys, &[&owner, &""], STALL_TIMEOUT).await
}

/// Returns whether the event `what` has occurred for a reader.
pub(crate) async fn check(
    queues: &Queues,
    connection: &Arc<Connection>,
    claim: &Claim,
    what: Watching,
) -> Result<bool> {
    let (name, keys) = (&claim.name, &connection.keys);
    let all: [Word<'_>; 5] =
        [&keys.lock(name), &keys.readers(name), &keys.intent(name), &keys.turn(name), &keys.queue(name)];
    let keys: [&[Word<'_>]; 2] = if what == Watching::Grant { [&all[..2]; 2] } else { [&all, &all[..3]] };
    let args: [Word<'_>; 2] = [&claim.owner, &ticket_of(claim)];
    Ok(queues.run(connection, &CHECK, keys, &args, STALL_TIMEOUT).await? == Value::Int(1))
}
