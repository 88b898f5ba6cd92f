//! Blocks new readers for a waiting writer that has no queue entry, such as one behind a proxy.
//!
//! The intent has its own request, so that a lock without readers needs no other key or permission.
use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::Lazy;
use lock_core::{Attempt, Claim, Place, Result};

use crate::connection::{Connection, patience};
use crate::keys::RELEASED_FOR;
use crate::script::{Script, Word, millis};
use crate::server::Server;

static INTENT: Lazy<Script> = Lazy::new(|| Script::new(include_str!("intent.lua")));

/// How long an intent lasts without a request, at most. A waiter sends one at least every 2 s.
const LIFETIME: Duration = Duration::from_secs(6);

/// The [`Place`] of a claim that may have an intent.
const PLACE: &[u8] = b"intent";

pub(crate) fn has_intent(claim: &Claim) -> bool {
    claim.place.as_ref().is_some_and(|place| place.as_bytes() == PLACE)
}

impl Server {
    /// Sets the claim's intent if it `needs_intent`, and otherwise deletes it. Returns `attempt` with the right place.
    pub(crate) async fn update_intent(
        &self,
        connection: &Arc<Connection>,
        claim: &Claim,
        attempt: Attempt,
        needs_intent: bool,
    ) -> Result<Attempt> {
        match attempt {
            Attempt::Contended(contention) if needs_intent => {
                self.set_intent(connection, claim).await?;
                Ok(Attempt::Contended(contention.with_place(Place::new(PLACE))))
            }
            attempt => self.delete_intent(connection, claim).await.map(|()| attempt),
        }
    }

    /// Sets or renews the claim's intent, unless another writer has one.
    #[doc(hidden)]
    pub async fn set_intent(&self, connection: &Arc<Connection>, claim: &Claim) -> Result<()> {
        self.send_with_tombstone(connection, claim, &[&claim.owner, &millis(claim.ttl.min(LIFETIME))]).await
    }

    /// Deletes the claim's intent, and rejects all further requests to set it.
    #[doc(hidden)]
    pub async fn end_intent(&self, connection: &Arc<Connection>, claim: &Claim) -> Result<()> {
        self.send_with_tombstone(connection, claim, &[&claim.owner, &"", &millis(RELEASED_FOR)]).await
    }

    async fn send_with_tombstone(&self, connection: &Arc<Connection>, claim: &Claim, args: &[Word<'_>]) -> Result<()> {
        let (name, keys) = (&claim.name, self.keys());
        let keys: [Word<'_>; 3] = [&keys.lock(name), &keys.intent(name), &keys.released(name, claim.owner)];
        send(connection, claim, &keys, args).await
    }

    /// Deletes the claim's intent.
    #[doc(hidden)]
    pub async fn delete_intent(&self, connection: &Arc<Connection>, claim: &Claim) -> Result<()> {
        let keys: [Word<'_>; 2] = [&self.keys().lock(&claim.name), &self.keys().intent(&claim.name)];
        send(connection, claim, &keys, &[&claim.owner]).await
    }
}

/// A rejection is ignored: mutual exclusion does not depend on an intent, and it expires soon.
async fn send(connection: &Arc<Connection>, claim: &Claim, keys: &[Word<'_>], args: &[Word<'_>]) -> Result<()> {
    match connection.run(&INTENT, keys, args, patience(claim.ttl)).await {
        Err(error) if !error.had_no_effect() => Err(error),
        _ => Ok(()),
    }
}
