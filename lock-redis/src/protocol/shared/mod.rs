//! The requests for the readers of a lock. `readers.lua` describes how they are stored.
mod intent;

use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::Lazy;
use lock_core::{Claim, ErrorKind, Finding, Holder, LockName, Mode, OwnerId, Result, Watching};
use redis::Value;

pub(crate) use self::intent::has_intent;
use crate::connection::{Connection, PATIENCE, patience};
use crate::error::unexpected;
use crate::queue::ticket_of;
use crate::script::{Script, Word, millis, script};
use crate::server::Server;
use crate::stored_grant::StoredGrant;

/// The value of a lock's key while it has readers.
#[doc(hidden)]
pub const SHARED: &[u8] = b"shared";

/// The Lua function `open_readers`, for the scripts of Redlock.
#[doc(hidden)]
pub const READERS_LUA: &str = include_str!("readers.lua");

static ACQUIRE: Lazy<Script> = script!("../../queue/queue.lua", "readers.lua", "acquire.lua");
static EXTEND: Lazy<Script> = script!("../../require_primary.lua", "readers.lua", "extend.lua");
static RELEASE: Lazy<Script> =
    script!("../../require_primary.lua", "../../queue/queue.lua", "readers.lua", "release.lua");
static INSPECT: Lazy<Script> = Lazy::new(|| {
    Script::inspecting(concat!(
        include_str!("../../require_primary.lua"),
        include_str!("readers.lua"),
        include_str!("inspect.lua")
    ))
});
static CHECK: Lazy<Script> = script!("../../queue/queue.lua", "readers.lua", "check.lua");

impl Server {
    /// The arguments and the response are those of an exclusive claim.
    pub(crate) async fn request_shared(
        &self,
        connection: &Arc<Connection>,
        claim: &Claim,
        args: &[Word<'_>],
    ) -> Result<Value> {
        let (name, keys) = (&claim.name, self.keys());
        let keys: [Word<'_>; 7] = [
            &keys.lock(name),
            &keys.highest_token(name),
            &keys.released(name, claim.owner),
            &keys.readers(name),
            &keys.intent(name),
            &keys.turn(name),
            &keys.queue(name),
        ];
        self.run_with_queue(connection, &ACQUIRE, [&keys, &keys[..5]], args, patience(claim.ttl)).await
    }

    /// Returns the remaining time of the reader's grant, or `None` if it is gone.
    pub(crate) async fn extend_reader(&self, connection: &Arc<Connection>, claim: &Claim) -> Result<Option<Duration>> {
        let keys: [Word<'_>; 2] = [&self.keys().lock(&claim.name), &self.keys().readers(&claim.name)];
        let response = connection.run(&EXTEND, &keys, &[&claim.owner, &millis(claim.ttl)], patience(claim.ttl)).await?;
        Ok(StoredGrant::from_answer(response)?.and_then(|stored| stored.left))
    }

    /// `args` are the claim's ticket and its tombstone's lifetime.
    pub(crate) async fn release_reader(
        &self,
        connection: &Arc<Connection>,
        claim: &Claim,
        [ticket, lifetime]: [Word<'_>; 2],
    ) -> Result<Value> {
        let (name, keys) = (&claim.name, self.keys());
        let all: [Word<'_>; 5] = [
            &keys.lock(name),
            &keys.readers(name),
            &keys.turn(name),
            &keys.queue(name),
            &keys.released(name, claim.owner),
        ];
        let keys: [&[Word<'_>]; 2] =
            if claim.unsure { [&all, &[all[0], all[1], all[4]]] } else { [&all[..4], &all[..2]] };
        self.run_with_queue(connection, &RELEASE, keys, &[&claim.owner, ticket, lifetime], patience(claim.ttl)).await
    }

    /// Ends a reader's grant and notifies it. Unless it `calls_waiter`, it uses only keys that exist with the grant.
    pub(crate) async fn end_reader(&self, name: &LockName, owner: OwnerId, calls_waiter: bool) -> Result<Value> {
        let keys = self.keys();
        let all: [Word<'_>; 4] = [&keys.lock(name), &keys.readers(name), &keys.turn(name), &keys.queue(name)];
        let keys = [if calls_waiter { &all } else { &all[..2] }, &all[..2]];
        self.run_with_queue(&self.connection().await?, &RELEASE, keys, &[&owner, &""], PATIENCE).await
    }

    /// Returns the holders of a lock that was found to be shared, sorted by fencing token.
    #[doc(hidden)]
    pub async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        let keys: [Word<'_>; 2] = [&self.keys().lock(name), &self.keys().readers(name)];
        let connection = self.connection().await?;
        let response = connection.run(&INSPECT, &keys, &[], PATIENCE).await?;
        let rows: Vec<(Vec<u8>, i64, bool)> =
            redis::from_redis_value_ref(&response).map_err(|_| unexpected(&response))?;
        if rows.is_empty() {
            connection.require_primary().map_err(|error| connection.explain(error, keys[0]))?;
        }
        let mut holders = Vec::from_iter(rows.into_iter().map(|(value, left, is_reader)| {
            let holder =
                StoredGrant::new(value, u64::try_from(left).ok().map(Duration::from_millis)).holder(name.clone());
            holder.with_mode(if is_reader { Mode::Shared } else { Mode::Exclusive })
        }));
        holders.sort_by_key(|holder| holder.token);
        Ok(holders)
    }

    /// Returns whether the event `what` has occurred for a reader.
    pub(crate) async fn check_reader(
        &self,
        connection: &Arc<Connection>,
        claim: &Claim,
        what: Watching,
    ) -> Result<bool> {
        let (name, keys) = (&claim.name, self.keys());
        let all: [Word<'_>; 5] =
            [&keys.lock(name), &keys.readers(name), &keys.intent(name), &keys.turn(name), &keys.queue(name)];
        let keys: [&[Word<'_>]; 2] = if what == Watching::Grant { [&all[..2]; 2] } else { [&all, &all[..3]] };
        let args: [Word<'_>; 2] = [&claim.owner, &ticket_of(claim)];
        Ok(self.run_with_queue(connection, &CHECK, keys, &args, PATIENCE).await? == Value::Int(1))
    }
}

/// Checks shared locks with `try_out`. A failure is only a note, since most users need no shared locks.
#[doc(hidden)]
pub async fn check_shared(try_out: impl AsyncFnOnce(Claim) -> Result<()>) -> Finding {
    let mut claim = Claim::on_trial();
    claim.mode = Mode::Shared;
    match try_out(claim).await {
        Ok(()) => Finding::good("shared", "a shared lock was acquired, extended and released"),
        Err(error) if matches!(error.kind(), ErrorKind::Denied | ErrorKind::Unsupported) => Finding::note(
            "shared",
            format!("a shared lock was rejected: {error}"),
            "shared locks need HGET, HGETALL, HSET and HDEL; exclusive locks are not affected",
        ),
        Err(error) => Finding::note("shared", format!("shared locks were not checked: {error}"), ""),
    }
}
