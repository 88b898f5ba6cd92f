//! Acquires, extends and releases locks on one server.
mod batch;
mod lock_delay;
pub(crate) mod replication;
pub(crate) mod shared;

use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::Lazy;
use lock_core::{Attempt, Claim, Contention, Extension, FencingToken, Grant, LockName, Mode, OwnerId, Release, Result};
use redis::Value;

use self::batch::{Batches, Group, Operation};
use self::lock_delay::{GrantScript, limit_lease};
use self::replication::confirmed;
use self::shared::intent::{self, has_intent};
use crate::config::RedisConfig;
use crate::connection::{Connection, STALL_TIMEOUT, stall_timeout_for};
use crate::error::response::is_denied_or_missing;
use crate::error::unexpected;
use crate::keys::TOMBSTONE_TTL;
use crate::queue::{ANY_TICKET, MessageCounts, Position, Queues, ticket_of};
use crate::script::{Script, Word, millis, script};
use crate::stored_grant::{SHARED, StoredGrant, remaining, values};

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

/// One client's state for the locks on one server. It outlives a connection.
pub(crate) struct Protocol {
    pub(crate) queues: Queues,
    batches: Batches,
}

/// Sends the requests for locks over one connection.
pub(crate) struct Requests<'a> {
    connection: Arc<Connection>,
    queues: &'a Queues,
    batches: &'a Batches,
}

/// The result of one acquire request.
struct Response {
    attempt: Attempt,
    /// Whether the claim's channels were subscribed, so that it could queue.
    was_subscribed: bool,
    has_readers: bool,
}

impl Protocol {
    pub(crate) fn new(config: &RedisConfig) -> Self {
        Self { queues: Queues::new(config.is_proxied), batches: Batches::default() }
    }

    pub(crate) fn on(&self, connection: Arc<Connection>) -> Requests<'_> {
        Requests { connection, queues: &self.queues, batches: &self.batches }
    }
}

impl Requests<'_> {
    pub(crate) async fn acquire(&self, claim: &Claim) -> Result<Attempt> {
        let response = self.request_grant(claim).await?;
        if !claim.may_queue || (matches!(response.attempt, Attempt::Granted(_)) && !has_intent(claim)) {
            return Ok(response.attempt);
        }
        // Boxed to keep the future of an uncontended request small.
        Box::pin(self.update_waiter(claim, response)).await
    }

    /// Gives a refused claim a queue entry or else an intent, and deletes an intent that it no longer needs.
    async fn update_waiter(&self, claim: &Claim, mut response: Response) -> Result<Attempt> {
        if matches!(response.attempt, Attempt::Contended(_)) && !response.was_subscribed && self.queues.are_enabled() {
            let channels = self.queues.channels(&self.connection, &claim.name);
            if let Some(_subscriptions) = self.queues.within_turn(channels.subscribe(&self.connection)).await {
                response = self.request_grant(claim).await?;
            }
        }
        let is_outside = matches!(&response.attempt, Attempt::Contended(contention) if contention.place.is_none());
        let needs_intent = claim.mode == Mode::Exclusive && response.has_readers && is_outside;
        if needs_intent || has_intent(claim) {
            return intent::update(&self.connection, claim, response.attempt, needs_intent).await;
        }
        Ok(response.attempt)
    }

    async fn request_grant(&self, claim: &Claim) -> Result<Response> {
        let request = async {
            if let Some(token) = self.send_in_batch(Operation::Acquire, claim).await? {
                return Ok(self.granted(FencingToken::new(token)?, claim.ttl));
            }
            let channels = claim.may_queue.then(|| self.queues.channels(&self.connection, &claim.name));
            let received = channels.and_then(|channels| channels.received(&self.connection));
            Box::pin(self.acquire_alone(claim, received)).await
        };
        let is_grant = |response: &Response| matches!(response.attempt, Attempt::Granted(_));
        confirmed(&self.connection, stall_timeout_for(claim.ttl), request, is_grant).await
    }

    /// The claim queues only with `received`, the messages on its channels so far.
    async fn acquire_alone(&self, claim: &Claim, received: Option<MessageCounts>) -> Result<Response> {
        let connection = self.connection.for_grants();
        let (name, keys) = (&claim.name, &connection.keys);
        let previous = Position::of(claim);
        let above = claim.above.map_or(0, FencingToken::as_u64).max(previous.map_or(0, |position| position.above));
        let client: Word<'_> = if received.is_some() { &self.queues.client } else { &"" };
        let keys: [Word<'_>; 5] = [
            &keys.lock(name),
            &keys.highest_token(name),
            &keys.tombstone(name, claim.owner),
            &keys.turn(name),
            &keys.queue(name),
        ];
        let args: [Word<'_>; 6] = [&claim.owner, &millis(claim.ttl), &above, &claim.about, &ticket_of(claim), client];
        let response = match claim.mode {
            Mode::Shared => Box::pin(shared::acquire(self.queues, connection, claim, &args)).await,
            _ => ACQUIRE.run(self.queues, connection, claim, [&keys, &keys[..3]], &args).await,
        };
        let response = values(response?)?;
        let [value, Value::Int(left), queued @ ..] = &response[..] else { return Err(unexpected(&response)) };
        let mut contention = Contention::new();
        contention.retry_after = remaining(*left);
        // Without a value, the lock is reserved for another waiter, or for a writer with an intent.
        if let Value::BulkString(value) = value {
            let stored = StoredGrant::new(&value[..], contention.retry_after);
            contention.token = stored.token();
            if let Some((token, left)) = contention.token.zip(stored.left).filter(|_| stored.belongs_to(claim.owner)) {
                return Ok(self.granted(token, left));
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

    fn granted(&self, token: FencingToken, left: Duration) -> Response {
        let grant = Grant::new(token, limit_lease(self.connection.config(), left));
        Response { attempt: Attempt::Granted(grant), was_subscribed: false, has_readers: false }
    }

    pub(crate) async fn extend(&self, claim: &Claim) -> Result<Extension> {
        let connection = self.connection.for_grants();
        let stall_timeout = stall_timeout_for(claim.ttl);
        let request = async {
            let response = if claim.mode == Mode::Shared {
                Box::pin(shared::extend(connection, claim)).await?
            } else if let Some(left) = self.send_in_batch(Operation::Extend, claim).await? {
                return Ok(Some(Duration::from_millis(left)));
            } else {
                let keys: [Word<'_>; 1] = [&connection.keys.lock(&claim.name)];
                connection.run(&ACQUIRE.plain, &keys, &[&claim.owner, &millis(claim.ttl)], stall_timeout).await?
            };
            let stored = StoredGrant::from_response(response)?;
            Ok(stored.filter(|stored| stored.belongs_to(claim.owner)).and_then(|stored| stored.left))
        };
        let left = confirmed(&self.connection, stall_timeout, request, Option::is_some).await?;
        Ok(left.map_or(Extension::Lost, |left| Extension::extended(limit_lease(connection.config(), left))))
    }

    pub(crate) async fn release(&self, claim: &Claim) -> Result<Release> {
        if self.send_in_batch(Operation::Release, claim).await?.is_some() {
            return Ok(Release::Released);
        }
        Box::pin(self.release_alone(claim)).await
    }

    async fn release_alone(&self, claim: &Claim) -> Result<Release> {
        let connection = &self.connection;
        let (name, keys) = (&claim.name, &connection.keys);
        // A delayed first request may have created a second entry.
        let ticket: Word<'_> = if claim.unsure { &ANY_TICKET } else { &ticket_of(claim) };
        if claim.mode == Mode::Shared {
            return released(Box::pin(shared::release(self.queues, connection, claim, ticket)).await?);
        }
        let all: [Word<'_>; 4] =
            [&keys.lock(name), &keys.turn(name), &keys.queue(name), &keys.tombstone(name, claim.owner)];
        let keys: [&[Word<'_>]; 2] = if claim.unsure { [&all, &[all[0], all[3]]] } else { [&all[..3], &all[..1]] };
        let args: [Word<'_>; 4] = [&GrantFilter::Of(claim.owner), &millis(TOMBSTONE_TTL), &claim.owner, ticket];
        let release =
            released(self.queues.run(connection, &RELEASE, keys, &args, stall_timeout_for(claim.ttl)).await?)?;
        if has_intent(claim) || (claim.unsure && claim.may_queue) {
            Box::pin(intent::delete(connection, claim)).await?;
        }
        Ok(release)
    }

    /// Ends the current grant if it matches `filter`, and calls the next waiter.
    pub(crate) async fn force_release(&self, name: &LockName, filter: GrantFilter) -> Result<Release> {
        if let GrantFilter::OfReader(owner) = filter {
            return released(shared::force_release(self.queues, &self.connection, name, owner, true).await?);
        }
        let keys = &self.connection.keys;
        let keys: [Word<'_>; 3] = [&keys.lock(name), &keys.turn(name), &keys.queue(name)];
        let args: [Word<'_>; 4] = [&filter, &0, &"", &""];
        let script = self.release_script(filter);
        released(self.queues.run(&self.connection, script, [&keys, &keys[..1]], &args, STALL_TIMEOUT).await?)
    }

    /// Like a force-release, but uses only the keys of the grant, which works while its slot migrates.
    pub(crate) async fn delete_grant(&self, name: &LockName, filter: GrantFilter) -> Result<Release> {
        if let GrantFilter::OfReader(owner) = filter {
            return released(shared::force_release(self.queues, &self.connection, name, owner, false).await?);
        }
        let script = self.release_script(filter);
        released(self.connection.run(script, &[&self.connection.keys.lock(name)], &[&filter], STALL_TIMEOUT).await?)
    }

    fn release_script(&self, filter: GrantFilter) -> &'static Script {
        match filter {
            GrantFilter::Any if self.connection.keeps_foreign_data() => &RELEASE_KEEPING_DATA,
            _ => &RELEASE,
        }
    }

    /// Returns the batch's result for `claim`, or `None` if it has to be sent alone.
    async fn send_in_batch(&self, operation: Operation, claim: &Claim) -> Result<Option<u64>> {
        let connection = if operation == Operation::Release { &self.connection } else { self.connection.for_grants() };
        let is_plain = claim.mode == Mode::Exclusive
            && (operation == Operation::Extend || (!claim.unsure && claim.place.is_none()));
        // A proxy sends a script to the server of its first key. A test lock must not start a lock delay.
        let can_batch = is_plain && !connection.config().is_proxied && !claim.is_trial();
        let Some(slot) = connection.keys.shared_slot(&claim.name).filter(|_| can_batch) else { return Ok(None) };
        let group = Group { operation, slot, has_queue: self.queues.are_enabled() };
        self.batches.send(connection, group, claim).await
    }
}

/// The grants that a release may end. It is displayed as a Lua pattern for the lock's value.
#[derive(Clone, Copy)]
pub(crate) enum GrantFilter {
    Any,
    Of(OwnerId),
    OfReader(OwnerId),
    With(FencingToken),
}

impl GrantFilter {
    pub(crate) fn of(claim: &Claim) -> Self {
        if claim.mode == Mode::Shared { Self::OfReader(claim.owner) } else { Self::Of(claim.owner) }
    }
}

impl std::fmt::Display for GrantFilter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Any => Ok(()),
            Self::Of(owner) | Self::OfReader(owner) => write!(f, "^{owner} "),
            Self::With(token) => write!(f, "^{} {token} ", "%x".repeat(32)),
        }
    }
}

fn released(response: Value) -> Result<Release> {
    match response {
        Value::Int(1) => Ok(Release::Released),
        Value::Int(0) => Ok(Release::NotHeld),
        other => Err(unexpected(&other)),
    }
}
