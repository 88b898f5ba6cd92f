//! The requests for the readers of a lock. `readers.lua` describes how they are stored.
//!
//! Some keys of a script are optional. The script infers from the number of keys which ones were passed. The comment at
//! the top of each script lists the order of its keys.
pub(crate) mod intent;

use std::sync::Arc;

use lock_core::internal::Lazy;
use lock_core::{Claim, LockName, OwnerId, Result, Watching};
use redis::Value;

use super::lock_delay::GrantScript;
use crate::connection::{Connection, STALL_TIMEOUT, stall_timeout_for};
use crate::keys::TOMBSTONE_TTL;
use crate::queue::{KeyLists, NO_TICKET, Queues, ticket_of};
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

/// Requests a reader's grant. The arguments and the response have the same format as for an exclusive claim.
pub(super) async fn acquire(
    queues: &Queues,
    connection: &Arc<Connection>,
    claim: &Claim,
    args: &[Word<'_>],
) -> Result<Value> {
    let lock = connection.keys.lock(&claim.name);
    let highest_token = connection.keys.highest_token(&claim.name);
    let tombstone = connection.keys.tombstone(&claim.name, claim.owner);
    let readers = connection.keys.readers(&claim.name);
    let intent = connection.keys.intent(&claim.name);
    let turn = connection.keys.turn(&claim.name);
    let queue = connection.keys.queue(&claim.name);
    let keys = KeyLists {
        with_queue: &[&lock, &highest_token, &tombstone, &readers, &intent, &turn, &queue],
        without_queue: &[&lock, &highest_token, &tombstone, &readers, &intent],
    };
    ACQUIRE.run(queues, connection, claim, keys, args).await
}

/// Extends a reader's grant. The response has the same format as for an exclusive claim.
pub(super) async fn extend(connection: &Arc<Connection>, claim: &Claim) -> Result<Value> {
    let keys: [Word<'_>; 2] = [&connection.keys.lock(&claim.name), &connection.keys.readers(&claim.name)];
    connection.run(&EXTEND, &keys, &[&claim.owner, &millis(claim.ttl)], stall_timeout_for(claim.ttl)).await
}

/// Ends a reader's grant, and removes its queue entry with this `ticket`.
pub(super) async fn release(
    queues: &Queues,
    connection: &Arc<Connection>,
    claim: &Claim,
    ticket: Word<'_>,
) -> Result<Value> {
    let lock = connection.keys.lock(&claim.name);
    let readers = connection.keys.readers(&claim.name);
    let turn = connection.keys.turn(&claim.name);
    let queue = connection.keys.queue(&claim.name);
    let tombstone = connection.keys.tombstone(&claim.name, claim.owner);
    let keys = if claim.unsure {
        // An acquire request may still be in flight. The tombstone makes the server reject it.
        KeyLists {
            with_queue: &[&lock, &readers, &turn, &queue, &tombstone],
            without_queue: &[&lock, &readers, &tombstone],
        }
    } else {
        KeyLists { with_queue: &[&lock, &readers, &turn, &queue], without_queue: &[&lock, &readers] }
    };
    let args: [Word<'_>; 3] = [&claim.owner, ticket, &millis(TOMBSTONE_TTL)];
    queues.run(connection, &RELEASE, keys, &args, stall_timeout_for(claim.ttl)).await
}

/// Ends a reader's grant and notifies the reader. If that frees the lock, also calls the next waiter.
pub(super) async fn force_release(
    queues: &Queues,
    connection: &Arc<Connection>,
    name: &LockName,
    owner: OwnerId,
) -> Result<Value> {
    let lock = connection.keys.lock(name);
    let readers = connection.keys.readers(name);
    let turn = connection.keys.turn(name);
    let queue = connection.keys.queue(name);
    let keys = KeyLists { with_queue: &[&lock, &readers, &turn, &queue], without_queue: &[&lock, &readers] };
    queues.run(connection, &RELEASE, keys, &[&owner, &NO_TICKET], STALL_TIMEOUT).await
}

/// Like [`force_release`], but uses only the two keys that store the grant. Without the queue's keys, it calls no
/// waiter.
pub(super) async fn delete_grant(
    queues: &Queues,
    connection: &Arc<Connection>,
    name: &LockName,
    owner: OwnerId,
) -> Result<Value> {
    let grant_keys: [Word<'_>; 2] = [&connection.keys.lock(name), &connection.keys.readers(name)];
    let keys = KeyLists { with_queue: &grant_keys, without_queue: &grant_keys };
    queues.run(connection, &RELEASE, keys, &[&owner, &NO_TICKET], STALL_TIMEOUT).await
}

/// Returns whether the event `what` has occurred for a reader.
pub(crate) async fn check(
    queues: &Queues,
    connection: &Arc<Connection>,
    claim: &Claim,
    what: Watching,
) -> Result<bool> {
    let lock = connection.keys.lock(&claim.name);
    let readers = connection.keys.readers(&claim.name);
    let intent = connection.keys.intent(&claim.name);
    let turn = connection.keys.turn(&claim.name);
    let queue = connection.keys.queue(&claim.name);
    let keys = if what == Watching::Grant {
        // A holder only checks its own grant, which waiters do not affect.
        KeyLists { with_queue: &[&lock, &readers], without_queue: &[&lock, &readers] }
    } else {
        KeyLists { with_queue: &[&lock, &readers, &intent, &turn, &queue], without_queue: &[&lock, &readers, &intent] }
    };
    let args: [Word<'_>; 2] = [&claim.owner, &ticket_of(claim)];
    Ok(queues.run(connection, &CHECK, keys, &args, STALL_TIMEOUT).await? == Value::Int(1))
}
