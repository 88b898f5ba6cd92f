//! Blocks new readers for a waiting writer that has no queue entry, such as one behind a proxy.
//!
//! The intent has its own request, so that a lock without readers needs no other key or permission.
use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::Lazy;
use lock_core::{Attempt, Claim, Place, Result};

use crate::connection::{Connection, stall_timeout_for};
use crate::keys::TOMBSTONE_TTL;
use crate::script::{Script, Word, millis, script};

static INTENT: Lazy<Script> = script!("intent.lua");

/// How long an intent lasts without a request, at most. A waiter sends one at least every 2 s.
const LIFETIME: Duration = Duration::from_secs(6);

/// The [`Place`] of a claim that may have an intent.
const PLACE: &[u8] = b"intent";

pub(crate) fn has_intent(claim: &Claim) -> bool {
    claim.place.as_ref().is_some_and(|place| place.as_bytes() == PLACE)
}

/// Sets the claim's intent if it `is_needed`, and otherwise deletes it. Returns `attempt` with the right place.
pub(crate) async fn update(
    connection: &Arc<Connection>,
    claim: &Claim,
    attempt: Attempt,
    is_needed: bool,
) -> Result<Attempt> {
    match attempt {
        Attempt::Contended(contention) if is_needed => {
            set(connection, claim).await?;
            Ok(Attempt::Contended(contention.with_place(Place::new(PLACE))))
        }
        attempt => delete(connection, claim).await.map(|()| attempt),
    }
}

/// Sets or renews the claim's intent, unless another writer has one.
pub(crate) async fn set(connection: &Arc<Connection>, claim: &Claim) -> Result<()> {
    send(connection, claim, true, &[&claim.owner, &millis(claim.ttl.min(LIFETIME))]).await
}

pub(crate) async fn delete(connection: &Arc<Connection>, claim: &Claim) -> Result<()> {
    send(connection, claim, false, &[&claim.owner]).await
}

/// Deletes the claim's intent, and rejects all further requests to set it.
pub(crate) async fn delete_with_tombstone(connection: &Arc<Connection>, claim: &Claim) -> Result<()> {
    send(connection, claim, true, &[&claim.owner, &"", &millis(TOMBSTONE_TTL)]).await
}

/// A rejection is ignored: mutual exclusion does not depend on an intent, and it expires soon.
async fn send(connection: &Arc<Connection>, claim: &Claim, uses_tombstone: bool, args: &[Word<'_>]) -> Result<()> {
    let (name, keys) = (&claim.name, &connection.keys);
    let all: [Word<'_>; 3] = [&keys.lock(name), &keys.intent(name), &keys.tombstone(name, claim.owner)];
    let keys = if uses_tombstone { &all } else { &all[..2] };
    match connection.run(&INTENT, keys, args, stall_timeout_for(claim.ttl)).await {
        Err(error) if !error.had_no_effect() => Err(error),
        _ => Ok(()),
    }
}
