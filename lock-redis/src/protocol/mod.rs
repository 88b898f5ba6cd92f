//! Acquires, extends and releases locks on one server.
pub(crate) mod batch;
pub(crate) mod replication;
pub(crate) mod shared;

use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::Lazy;
use lock_core::{Attempt, Claim, Contention, Extension, FencingToken, Grant, LockName, Mode, OwnerId, Release, Result};
use redis::Value;

use crate::connection::{Connection, PATIENCE, patience};
use crate::error::response::is_denied_or_missing;
use crate::error::unexpected;
use crate::keys::RELEASED_FOR;
use crate::protocol::batch::{Group, Operation};
use crate::protocol::shared::{SHARED, has_intent};
use crate::queue::{ANY_TICKET, Counts, Position, ticket_of};
use crate::script::{Script, Word, millis, script};
use crate::server::{Server, values};
use crate::stored_grant::StoredGrant;

static ACQUIRE: Lazy<Script> = script!("../require_primary.lua", "../queue/queue.lua", "acquire.lua");
static RELEASE: Lazy<Script> = script!("../require_primary.lua", "../queue/queue.lua", "release.lua");

/// The result of one acquire request.
struct Response {
    attempt: Attempt,
    /// Whether the claim's channels were subscribed, so that it could queue.
    was_subscribed: bool,
    has_readers: bool,
}

impl Server {
    pub(crate) async fn acquire(&self, claim: &Claim) -> Result<Attempt> {
        let connection = self.connection().await?;
        let response = self.request_grant(&connection, claim).await?;
        if !claim.may_queue || (matches!(response.attempt, Attempt::Granted(_)) && !has_intent(claim)) {
            return Ok(response.attempt);
        }
        // Boxed to keep the future of an uncontended request small.
        Box::pin(self.update_waiter(&connection, claim, response)).await
    }

    /// Gives a refused claim a queue entry or else an intent, and deletes an intent that it no longer needs.
    async fn update_waiter(
        &self,
        connection: &Arc<Connection>,
        claim: &Claim,
        mut response: Response,
    ) -> Result<Attempt> {
        if matches!(response.attempt, Attempt::Contended(_)) && !response.was_subscribed && self.has_queue() {
            let channels = self.queues.channels(self.keys(), &claim.name);
            if let Some(_subscriptions) = self.queues.subscribe(connection, &channels).await {
                response = self.request_grant(connection, claim).await?;
            }
        }
        let is_outside = matches!(&response.attempt, Attempt::Contended(contention) if contention.place.is_none());
        let needs_intent = claim.mode == Mode::Exclusive && response.has_readers && is_outside;
        if needs_intent || has_intent(claim) {
            return self.update_intent(connection, claim, response.attempt, needs_intent).await;
        }
        Ok(response.attempt)
    }

    async fn request_grant(&self, shared: &Arc<Connection>, claim: &Claim) -> Result<Response> {
        let connection = shared.for_grants.as_ref().unwrap_or(shared);
        let request = async {
            if let Some(token) = self.send_in_batch(connection, Operation::Acquire, claim).await? {
                return Ok(Response::granted(FencingToken::new(token)?, claim.ttl));
            }
            let channels = claim.may_queue.then(|| self.queues.channels(self.keys(), &claim.name));
            let received = channels.and_then(|channels| channels.received(shared));
            Box::pin(self.acquire_alone(connection, claim, received)).await
        };
        confirmed(shared, claim, request, |response| matches!(response.attempt, Attempt::Granted(_))).await
    }

    /// The claim queues only with `received`, the messages on its channels so far.
    async fn acquire_alone(
        &self,
        connection: &Arc<Connection>,
        claim: &Claim,
        received: Option<Counts>,
    ) -> Result<Response> {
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
        let response = match claim.mode {
            Mode::Shared => Box::pin(self.request_shared(connection, claim, &args)).await,
            _ => self.run_with_queue(connection, &ACQUIRE, [&keys, &keys[..3]], &args, patience(claim.ttl)).await,
        };
        let response = Vec::from_iter(values(response?)?);
        let [value, Value::Int(left), queued @ ..] = &response[..] else { return Err(unexpected(&response)) };
        let mut contention = Contention::new();
        contention.retry_after = u64::try_from(*left).ok().map(Duration::from_millis);
        // Without a value, the lock is reserved for another waiter, or for a writer with an intent.
        if let Value::BulkString(value) = value {
            let stored = StoredGrant::new(&value[..], contention.retry_after);
            contention.token = stored.token();
            if let Some((token, left)) = contention.token.zip(stored.left).filter(|_| stored.belongs_to(claim.owner)) {
                return Ok(Response::granted(token, left));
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
        let has_readers = matches!(value, Value::BulkString(value) if value == SHARED);
        Ok(Response { attempt: Attempt::Contended(contention), was_subscribed: received.is_some(), has_readers })
    }

    pub(crate) async fn extend(&self, claim: &Claim) -> Result<Extension> {
        let shared = self.connection().await?;
        let connection = shared.for_grants.as_ref().unwrap_or(&shared);
        let request = async {
            if claim.mode == Mode::Shared {
                return Box::pin(self.extend_reader(connection, claim)).await;
            }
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
        if claim.mode == Mode::Shared {
            return released(Box::pin(self.release_reader(connection, claim, [ticket, &millis(RELEASED_FOR)])).await?);
        }
        let all: [Word<'_>; 4] =
            [&keys.lock(name), &keys.turn(name), &keys.queue(name), &keys.released(name, claim.owner)];
        let keys: [&[Word<'_>]; 2] = if claim.unsure { [&all, &[all[0], all[3]]] } else { [&all[..3], &all[..1]] };
        let args: [Word<'_>; 4] = [&Grants::Of(claim.owner), &millis(RELEASED_FOR), &claim.owner, ticket];
        let release = released(self.run_with_queue(connection, &RELEASE, keys, &args, patience(claim.ttl)).await?)?;
        if has_intent(claim) || (claim.unsure && claim.may_queue) {
            Box::pin(self.delete_intent(connection, claim)).await?;
        }
        Ok(release)
    }

    /// Ends the current grant if it is one of `grants`, and calls the next waiter.
    pub(crate) async fn end_grant(&self, name: &LockName, grants: Grants) -> Result<Release> {
        if let Grants::OfReader(owner) = grants {
            return released(self.end_reader(name, owner, true).await?);
        }
        let keys: [Word<'_>; 3] = [&self.keys().lock(name), &self.keys().turn(name), &self.keys().queue(name)];
        let args: [Word<'_>; 4] = [&grants, &0, &"", &""];
        let connection = self.connection().await?;
        released(self.run_with_queue(&connection, &RELEASE, [&keys, &keys[..1]], &args, PATIENCE).await?)
    }

    /// Like [`end_grant`](Self::end_grant), but uses only the keys of the grant, which works while its slot migrates.
    pub(crate) async fn delete_grant(&self, name: &LockName, grants: Grants) -> Result<Release> {
        if let Grants::OfReader(owner) = grants {
            return released(self.end_reader(name, owner, false).await?);
        }
        released(self.run(&RELEASE, &[&self.keys().lock(name)], &[&grants], PATIENCE).await?)
    }

    /// Returns the batch's result for `claim`, or `None` if it has to be sent alone.
    async fn send_in_batch(
        &self,
        connection: &Arc<Connection>,
        operation: Operation,
        claim: &Claim,
    ) -> Result<Option<u64>> {
        let is_plain = claim.mode == Mode::Exclusive
            && (operation == Operation::Extend || (!claim.unsure && claim.place.is_none()));
        // A proxy sends a script to the server of its first key.
        let Some(slot) = self.keys().shared_slot(&claim.name).filter(|_| is_plain && !self.config().is_proxied) else {
            return Ok(None);
        };
        let group = Group { operation, slot, has_queue: self.has_queue() };
        self.batches.send(connection, self.keys(), group, claim).await
    }
}

impl Response {
    fn granted(token: FencingToken, ttl: Duration) -> Self {
        Self { attempt: Attempt::Granted(Grant::new(token, ttl)), was_subscribed: false, has_readers: false }
    }
}

/// The grants that a release may end. It is displayed as a Lua pattern for the lock's value.
#[derive(Clone, Copy)]
pub(crate) enum Grants {
    Any,
    Of(OwnerId),
    OfReader(OwnerId),
    With(FencingToken),
}

impl Grants {
    pub(crate) fn of(claim: &Claim) -> Self {
        if claim.mode == Mode::Shared { Self::OfReader(claim.owner) } else { Self::Of(claim.owner) }
    }
}

impl std::fmt::Display for Grants {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Any => Ok(()),
            Self::Of(owner) | Self::OfReader(owner) => write!(f, "^{owner} "),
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
