//! Acquires, extends and releases locks on one server.
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use lock_core::{
    Attempt, Claim, Contention, ErrorKind, Extension, FencingToken, Grant, LockName, OwnerId, Release, Result,
};
use redis::Value;

use crate::batch::{Group, Operation};
use crate::connection::{Connection, PATIENCE, patience};
use crate::error::unexpected;
use crate::error_response::is_denied_or_missing;
use crate::queue::{ANY_TICKET, Counts, Position, ticket_of};
use crate::script::{Script, Word, millis};
use crate::server::{Server, values};
use crate::stored_grant::StoredGrant;

static ACQUIRE: LazyLock<Script> =
    LazyLock::new(|| Script::new(concat!(include_str!("queue.lua"), include_str!("acquire.lua"))));
static RELEASE: LazyLock<Script> =
    LazyLock::new(|| Script::new(concat!(include_str!("queue.lua"), include_str!("release.lua"))));

/// The lifetime of a tombstone. The kernel gives up a closed socket after less than two minutes, and this is many times
/// that.
const RELEASED_FOR: Duration = Duration::from_secs(15 * 60);

impl Server {
    pub(crate) async fn acquire(&self, claim: &Claim) -> Result<Attempt> {
        let connection = self.connection().await?;
        let (attempt, was_subscribed) = self.request_grant(&connection, claim).await?;
        if matches!(attempt, Attempt::Granted(_)) || was_subscribed || !claim.may_queue || !self.has_queue() {
            return Ok(attempt);
        }
        // Boxed to keep the future of an uncontended request small.
        Box::pin(async {
            let channels = self.queues.channels(self.keys(), &claim.name);
            let Some(_subscriptions) = self.queues.subscribe(&connection, &channels).await else { return Ok(attempt) };
            Ok(self.request_grant(&connection, claim).await?.0)
        })
        .await
    }

    /// Also returns whether the claim's channels were subscribed, so that it could queue.
    async fn request_grant(&self, shared: &Arc<Connection>, claim: &Claim) -> Result<(Attempt, bool)> {
        let connection = shared.for_grants.as_ref().unwrap_or(shared);
        let request = async {
            if let Some(token) = self.send_in_batch(connection, Operation::Acquire, claim).await? {
                return Ok((Attempt::Granted(Grant::new(FencingToken::new(token)?, claim.ttl)), false));
            }
            let channels = claim.may_queue.then(|| self.queues.channels(self.keys(), &claim.name));
            let received = channels.and_then(|channels| channels.received(shared));
            Ok((Box::pin(self.acquire_alone(connection, claim, received)).await?, received.is_some()))
        };
        confirmed(shared, claim, request, |(attempt, _)| matches!(attempt, Attempt::Granted(_))).await
    }

    /// The claim queues only with `received`, the messages on its channels so far.
    async fn acquire_alone(
        &self,
        connection: &Arc<Connection>,
        claim: &Claim,
        received: Option<Counts>,
    ) -> Result<Attempt> {
        let (name, keys) = (&claim.name, self.keys());
        let previous = Position::of(claim);
        let above = claim.above.map_or(0, FencingToken::as_u64).max(previous.map_or(0, |position| position.above));
        let client: Word<'_> = if received.is_some() { &self.queues.client } else { &"" };
        let keys: [Word<'_>; 5] = [
            &keys.lock(name),
            &keys.highest_token(name),
            &keys.released(name, claim.owner),
            &keys.turn(name),
            &keys.queue(name),
        ];
        let args: [Word<'_>; 6] = [&claim.owner, &millis(claim.ttl), &above, &claim.about, &ticket_of(claim), client];
        let response = self.run_with_queue(connection, &ACQUIRE, [&keys, &keys[..3]], &args, patience(claim.ttl));
        let response = Vec::from_iter(values(response.await?)?);
        let [value, Value::Int(left), queued @ ..] = &response[..] else { return Err(unexpected(&response)) };
        let mut contention = Contention::new();
        contention.retry_after = u64::try_from(*left).ok().map(Duration::from_millis);
        // Without a value, the lock is reserved for another waiter.
        if let Value::BulkString(value) = value {
            let stored = StoredGrant::new(&value[..], contention.retry_after);
            contention.token = stored.token();
            if let Some((token, left)) = contention.token.zip(stored.left).filter(|_| stored.belongs_to(claim.owner)) {
                return Ok(Attempt::Granted(Grant::new(token, left)));
            }
        }
        let above = above.max(contention.token.map_or(0, FencingToken::as_u64));
        let position = match (received, queued) {
            (Some(received), [Value::Int(ticket), Value::Int(watches_lock), Value::Int(alarm)]) => Some(Position {
                ticket: ticket.unsigned_abs(),
                received,
                watches_lock: *watches_lock == 1,
                has_alarm: *alarm == 1,
                above,
            }),
            (_, [Value::BulkString(error)]) if is_denied_or_missing(&String::from_utf8_lossy(error)) => {
                self.queues.suspend();
                None
            }
            // For example, the server rejects writes for now. The claim keeps its ticket.
            (Some(received), [_]) => {
                previous.map(|old| Position { received, watches_lock: true, has_alarm: false, above, ..old })
            }
            _ => None,
        };
        contention.place = position.map(Into::into);
        Ok(Attempt::Contended(contention))
    }

    pub(crate) async fn extend(&self, claim: &Claim) -> Result<Extension> {
        let shared = self.connection().await?;
        let connection = shared.for_grants.as_ref().unwrap_or(&shared);
        let request = async {
            if let Some(left) = self.send_in_batch(connection, Operation::Extend, claim).await? {
                return Ok(Some(Duration::from_millis(left)));
            }
            let keys: [Word<'_>; 1] = [&self.keys().lock(&claim.name)];
            let args: [Word<'_>; 2] = [&claim.owner, &millis(claim.ttl)];
            let stored = StoredGrant::from_answer(connection.run(&ACQUIRE, &keys, &args, patience(claim.ttl)).await?)?;
            Ok(stored.filter(|stored| stored.belongs_to(claim.owner)).and_then(|stored| stored.left))
        };
        Ok(confirmed(&shared, claim, request, Option::is_some).await?.map_or(Extension::Lost, Extension::extended))
    }

    pub(crate) async fn release(&self, claim: &Claim) -> Result<Release> {
        let connection = self.connection().await?;
        if self.send_in_batch(&connection, Operation::Release, claim).await?.is_some() {
            return Ok(Release::Released);
        }
        Box::pin(self.release_alone(&connection, claim)).await
    }

    async fn release_alone(&self, connection: &Arc<Connection>, claim: &Claim) -> Result<Release> {
        let (name, keys) = (&claim.name, self.keys());
        // A delayed first request may have created a second entry.
        let ticket: Word<'_> = if claim.unsure { &ANY_TICKET } else { &ticket_of(claim) };
        let all: [Word<'_>; 4] =
            [&keys.lock(name), &keys.turn(name), &keys.queue(name), &keys.released(name, claim.owner)];
        let keys: [&[Word<'_>]; 2] = if claim.unsure { [&all, &[all[0], all[3]]] } else { [&all[..3], &all[..1]] };
        let args: [Word<'_>; 4] = [&Grants::Of(claim.owner), &millis(RELEASED_FOR), &claim.owner, ticket];
        released(self.run_with_queue(connection, &RELEASE, keys, &args, patience(claim.ttl)).await?)
    }

    /// Ends the current grant if it is one of `grants`, and calls the next waiter.
    pub(crate) async fn end_grant(&self, name: &LockName, grants: Grants) -> Result<Release> {
        let keys: [Word<'_>; 3] = [&self.keys().lock(name), &self.keys().turn(name), &self.keys().queue(name)];
        let args: [Word<'_>; 4] = [&grants, &0, &"", &""];
        let connection = self.connection().await?;
        released(self.run_with_queue(&connection, &RELEASE, [&keys, &keys[..1]], &args, PATIENCE).await?)
    }

    /// Like [`end_grant`](Self::end_grant), but uses only the lock's key, which works while its slot migrates.
    pub(crate) async fn delete_grant(&self, name: &LockName, grants: Grants) -> Result<Release> {
        released(self.run(&RELEASE, &[&self.keys().lock(name)], &[&grants], PATIENCE).await?)
    }

    pub(crate) fn has_queue(&self) -> bool {
        !self.config().is_proxied && !self.queues.are_suspended()
    }

    /// Runs `script` with the first list of keys, or with the second, which omits the queue's, if those are denied.
    async fn run_with_queue(
        &self,
        connection: &Arc<Connection>,
        script: &Script,
        [with_queue, without]: [&[Word<'_>]; 2],
        args: &[Word<'_>],
        patience: Duration,
    ) -> Result<Value> {
        let has_queue = self.has_queue();
        match connection.run(script, if has_queue { with_queue } else { without }, args, patience).await {
            Err(error) if has_queue && error.kind() == ErrorKind::Denied => {
                // Boxed to keep the future of every other request small.
                Box::pin(connection.run(script, without, args, patience)).await.inspect(|_| self.queues.suspend())
            }
            result => result,
        }
    }

    /// Returns the batch's result for `claim`, or `None` if it has to be sent alone.
    async fn send_in_batch(
        &self,
        connection: &Arc<Connection>,
        operation: Operation,
        claim: &Claim,
    ) -> Result<Option<u64>> {
        let is_plain = operation == Operation::Extend || (!claim.unsure && claim.place.is_none());
        // A proxy sends a script to the server of its first key.
        let Some(slot) = self.keys().shared_slot(&claim.name).filter(|_| is_plain && !self.config().is_proxied) else {
            return Ok(None);
        };
        let group = Group { operation, slot, has_queue: self.has_queue() };
        self.batches.send(connection, self.keys(), group, claim).await
    }
}

/// The grants that a release may end. It is displayed as a Lua pattern for the lock's value.
#[derive(Clone, Copy)]
pub(crate) enum Grants {
    Any,
    Of(OwnerId),
    With(FencingToken),
}

impl std::fmt::Display for Grants {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Any => Ok(()),
            Self::Of(owner) => write!(f, "^{owner} "),
            Self::With(token) => write!(f, "^{} {token} ", "%x".repeat(32)),
        }
    }
}

/// Runs `request`. With `replicas`, a result that `is_grant` is returned only once they have confirmed it.
async fn confirmed<T>(
    shared: &Connection,
    claim: &Claim,
    request: impl Future<Output = Result<T>>,
    is_grant: impl FnOnce(&T) -> bool,
) -> Result<T> {
    match &shared.for_grants {
        None => request.await,
        // Boxed to keep the future of an unconfirmed request small.
        Some(connection) => Box::pin(connection.run_confirmed(request, is_grant, patience(claim.ttl))).await,
    }
}

fn released(response: Value) -> Result<Release> {
    match response {
        Value::Int(1) => Ok(Release::Released),
        Value::Int(0) => Ok(Release::NotHeld),
        other => Err(unexpected(&other)),
    }
}
