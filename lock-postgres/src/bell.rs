//! The statements of a parked acquire.
//!
//! A claim's *bell* is a session-level advisory lock, which its client's main connection holds until the release. The
//! next claim in the queue waits for it. A bell is only a hint: the rows alone decide which claim is granted the lock.
//!
//! A session records its bell in a setting. It therefore never has a second one, which would occupy the server's shared
//! lock table, and never unlocks anything else, even if a pooler has lent the session to an application.
use std::time::Duration;

use lock_core::{Claim, FencingToken, Result};
use tokio_postgres::types::Type;
use tokio_postgres::{Row, SimpleQueryRow};

use crate::error::{column, invalid_response};
use crate::schema::Schema;
use crate::statement::{Statement, micros, timeout_setting};

/// The first key of a stripe's advisory lock, as in the procedures.
const STRIPE_KEY: i32 = 1_819_239_275;

/// The first key of a bell. The second is the claim's ticket, modulo `BELLS`.
const BELL_KEY: i32 = STRIPE_KEY + 1;

const BELLS: i64 = 1 << 31;

/// The second key of the session's bell, or `NULL`.
const HELD_BELL: &str = "nullif(current_setting('fencelock.held_bell', true), '')::int";

const IS_WAITING: &str = "own.ticket IS NOT NULL AND own.token IS NULL AND own.expires_at > now()";

/// Returns the script that unlocks the session's bell. Its locking clause makes a pooler send it to the primary.
pub(crate) fn ring() -> String {
    format!(
        "SELECT pg_advisory_unlock({BELL_KEY}, {HELD_BELL}), set_config('fencelock.held_bell', '', false) FOR SHARE"
    )
}

/// The last claim in the queue that blocks a waiter.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Predecessor {
    bell: i32,
    /// Whether its client has locked the bell. Clients that do not park have no bells.
    pub(crate) has_bell: bool,
    /// The token of the lock's holder, which changes while the queue advances.
    holder_token: Option<i64>,
    /// The server process that has reported this, and holds the waiter's own bell.
    pub(crate) server_process: i32,
}

impl Predecessor {
    /// Returns the query that finds a claim's predecessor. It also replaces the session's bell with the claim's.
    pub(crate) fn query(schema: &Schema, claim: &Claim) -> Statement {
        let sql = format!(
            "SELECT ahead.bell, NOT pg_try_advisory_xact_lock_shared({BELL_KEY}, ahead.bell), ahead.holder_token,
                 pg_backend_pid(),
                 CASE WHEN own.bell IS DISTINCT FROM {HELD_BELL} THEN concat(
                     pg_advisory_unlock({BELL_KEY}, {HELD_BELL}),
                     set_config('fencelock.held_bell', CASE WHEN pg_try_advisory_lock({BELL_KEY}, own.bell)
                         THEN own.bell::text ELSE '' END, false)
                 ) END
             FROM (SELECT *, (ticket % {BELLS})::int AS bell FROM {schema}.lock_claims) AS own, LATERAL (
                 SELECT (max(ticket) % {BELLS})::int AS bell, max(token) AS holder_token
                 FROM {schema}.lock_blockers(own.name, own.ticket, own.is_shared, now())
             ) AS ahead
             WHERE own.name = $1 AND own.owner = $2 AND {IS_WAITING}"
        );
        Statement::select(&sql)
            .bind(claim.name.as_str().as_bytes().to_vec(), Type::BYTEA)
            .bind(claim.owner.to_string(), Type::TEXT)
    }

    /// Returns `None` if nothing blocks the claim, or if it is not in the queue.
    pub(crate) fn parse(rows: &[Row]) -> Result<Option<Self>> {
        let row = rows.first();
        if row.is_none() {
            return Ok(None);
        }
        let Some(bell) = column(row, 0)? else { return Ok(None) };
        Ok(Some(Self {
            bell,
            has_bell: column(row, 1)?,
            holder_token: column(row, 2)?,
            server_process: column(row, 3)?,
        }))
    }
}

/// An acquire that first waits for the predecessor's bell.
pub(crate) struct ParkedAcquire<'a> {
    pub(crate) claim: &'a Claim,
    pub(crate) stripe: i32,
    pub(crate) predecessor: Predecessor,
    pub(crate) bell_timeout: Duration,
    pub(crate) stripe_timeout: Duration,
}

impl ParkedAcquire<'_> {
    /// Returns the script, which has the result and the durability of the procedures.
    ///
    /// - It has literals and no parameters. With those, the server would commit only after a separate message, and a
    ///   partition before that message would leave the stripe locked.
    /// - The block catches its timeout, which the server would otherwise log as an error. Its text is constant, since
    ///   `pg_stat_statements` would have an entry for each variant.
    /// - It changes nothing unless the claim still has its row, so a release needs no tombstone to reject it.
    ///   `FOR UPDATE` detects a release that has committed during the wait for the stripe.
    pub(crate) fn script(&self, schema: &Schema) -> String {
        let Self { claim, stripe, .. } = self;
        let bell = self.predecessor.bell;
        let bell_timeout = timeout_setting(self.bell_timeout);
        let stripe_timeout = timeout_setting(self.stripe_timeout);
        let name = bytea(claim.name.as_str());
        let about = bytea(&claim.about.to_string());
        let owner = claim.owner;
        let ttl = micros(claim.ttl);
        let above = claim.above.map_or(0, FencingToken::as_i64);
        format!(
            "SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
             SELECT set_config('lock_timeout', '{bell_timeout}', true), set_config('fencelock.bell', '{bell}', true),
                 set_config('enable_seqscan', 'off', true), set_config('plan_cache_mode', 'force_generic_plan', true),
                 set_config('client_min_messages', 'warning', true);
             DO $$ BEGIN
                 PERFORM pg_advisory_xact_lock_shared({BELL_KEY}, current_setting('fencelock.bell')::int);
             EXCEPTION WHEN lock_not_available THEN
             END $$;
             WITH stripe AS MATERIALIZED (
                 SELECT set_config('lock_timeout', '{stripe_timeout}', true),
                     pg_advisory_xact_lock({STRIPE_KEY}, {stripe})
             ), waiter AS MATERIALIZED (
                 SELECT own.* FROM stripe, {schema}.lock_claims AS own
                 WHERE own.name = {name} AND own.owner = '{owner}' AND {IS_WAITING} FOR UPDATE OF own
             ), attempt AS MATERIALIZED (
                 SELECT {schema}.lock_acquire(
                     {stripe}, name, owner, clock_timestamp(), {ttl} * interval '1 microsecond', is_shared, true,
                     {above}, {about}
                 ) AS result FROM waiter
             )
             SELECT result[1], result[2], result[3], result[4], set_config('synchronous_commit', CASE
                 WHEN result[1] <> 1 THEN 'off'
                 WHEN current_setting('synchronous_commit') = 'remote_apply' THEN 'remote_apply'
                 ELSE 'on'
             END, true) FROM attempt"
        )
    }

    /// Returns the four numbers of the result, or `None` if the claim is not in the queue.
    pub(crate) fn parse(rows: &[SimpleQueryRow]) -> Result<Option<[i64; 4]>> {
        // The first row is from the settings.
        let Some(row) = rows.get(1) else { return Ok(None) };
        let number = |index: usize| -> Result<i64> {
            let text = row.try_get(index).ok().flatten();
            text.and_then(|text| text.parse().ok()).ok_or_else(invalid_response)
        };
        Ok(Some([number(0)?, number(1)?, number(2)?, number(3)?]))
    }
}

/// Returns an expression for the bytes of `text`, which needs no escaping.
fn bytea(text: &str) -> String {
    let hex: String = text.bytes().map(|byte| format!("{byte:02x}")).collect();
    format!("decode('{hex}', 'hex')")
}
