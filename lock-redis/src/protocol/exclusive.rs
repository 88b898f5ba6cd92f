//! The scripts and the keys for an exclusive claim that is not sent in a batch.
//!
//! Some keys of a script are optional. The script infers from the number of keys which ones were passed. The comment at
//! the top of each script lists the order of its keys.
use std::sync::Arc;

use lock_core::internal::Lazy;
use lock_core::{Claim, LockName, Result};
use redis::Value;

use super::grant_filter::GrantFilter;
use super::lock_delay::GrantScript;
use crate::connection::{Connection, STALL_TIMEOUT, stall_timeout_for};
use crate::keys::TOMBSTONE_TTL;
use crate::queue::{KeyLists, NO_TICKET, Queues};
use crate::script::{Script, Word, millis, script};

static ACQUIRE: GrantScript = GrantScript {
    plain: script!("../require_primary.lua", "token.lua", "../queue/queue.lua", "acquire.lua"),
    delayed: script!(
        "delay_marker.lua",
        "lock_delay.lua",
        "../require_primary.lua",
        "token.lua",
        "../queue/queue.lua",
        "acquire.lua"
    ),
};
static RELEASE: Lazy<Script> = script!("../require_primary.lua", "../queue/queue.lua", "release.lua");
static RELEASE_KEEPING_DATA: Lazy<Script> =
    script!("../keep_data.lua", "../require_primary.lua", "../queue/queue.lua", "release.lua");

/// Requests a grant. `args` are those of `acquire.lua`.
pub(super) async fn acquire(
    queues: &Queues,
    connection: &Arc<Connection>,
    claim: &Claim,
    args: &[Word<'_>],
) -> Result<Value> {
    let lock = connection.keys.lock(&claim.name);
    let highest_token = connection.keys.highest_token(&claim.name);
    let tombstone = connection.keys.tombstone(&claim.name, claim.owner);
    let turn = connection.keys.turn(&claim.name);
    let queue = connection.keys.queue(&claim.name);
    let keys = KeyLists {
        with_queue: &[&lock, &highest_token, &tombstone, &turn, &queue],
        without_queue: &[&lock, &highest_token, &tombstone],
    };
    ACQUIRE.run(queues, connection, claim, keys, args).await
}

/// Extends the claim's grant.
///
/// When `acquire.lua` is given only the lock's key, it extends an existing grant and never creates one. So an extension
/// does not have to wait for a lock delay, and always uses the plain script.
pub(super) async fn extend(connection: &Arc<Connection>, claim: &Claim) -> Result<Value> {
    let lock = connection.keys.lock(&claim.name);
    let args: [Word<'_>; 2] = [&claim.owner, &millis(claim.ttl)];
    connection.run(&ACQUIRE.plain, &[&lock], &args, stall_timeout_for(claim.ttl)).await
}

/// Ends the claim's grant, and removes its queue entry with this `ticket`.
pub(super) async fn release(
    queues: &Queues,
    connection: &Arc<Connection>,
    claim: &Claim,
    ticket: Word<'_>,
) -> Result<Value> {
    let lock = connection.keys.lock(&claim.name);
    let turn = connection.keys.turn(&claim.name);
    let queue = connection.keys.queue(&claim.name);
    let tombstone = connection.keys.tombstone(&claim.name, claim.owner);
    let keys = if claim.unsure {
        // An acquire request may still be in flight. The tombstone makes the server reject it.
        KeyLists { with_queue: &[&lock, &turn, &queue, &tombstone], without_queue: &[&lock, &tombstone] }
    } else {
        KeyLists { with_queue: &[&lock, &turn, &queue], without_queue: &[&lock] }
    };
    let args: [Word<'_>; 4] = [&GrantFilter::Of(claim.owner), &millis(TOMBSTONE_TTL), &claim.owner, ticket];
    queues.run(connection, &RELEASE, keys, &args, stall_timeout_for(claim.ttl)).await
}

/// Ends the current grant if it matches `filter`, and calls the next waiter.
pub(super) async fn force_release(
    queues: &Queues,
    connection: &Arc<Connection>,
    name: &LockName,
    filter: GrantFilter,
) -> Result<Value> {
    let lock = connection.keys.lock(name);
    let turn = connection.keys.turn(name);
    let queue = connection.keys.queue(name);
    let keys = KeyLists { with_queue: &[&lock, &turn, &queue], without_queue: &[&lock] };

    // There is no claim, and so no tombstone to write and no queue entry to remove.
    let tombstone_ttl = 0;
    let owner = "";
    let args: [Word<'_>; 4] = [&filter, &tombstone_ttl, &owner, &NO_TICKET];
    queues.run(connection, force_release_script(connection, filter), keys, &args, STALL_TIMEOUT).await
}

/// Like [`force_release`], but uses only the lock's key, and so calls no waiter.
pub(super) async fn delete_grant(connection: &Arc<Connection>, name: &LockName, filter: GrantFilter) -> Result<Value> {
    let lock = connection.keys.lock(name);
    connection.run(force_release_script(connection, filter), &[&lock], &[&filter], STALL_TIMEOUT).await
}

fn force_release_script(connection: &Connection, filter: GrantFilter) -> &'static Script {
    match filter {
        // Only this filter can match an application's data.
        GrantFilter::Any if connection.keeps_foreign_data() => &RELEASE_KEEPING_DATA,
        _ => &RELEASE,
    }
}
