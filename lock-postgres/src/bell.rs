//! The statements of a parked acquire.
//!
//! A claim's *bell* is a session-level advisory lock, which its client's main connection holds until the release. The
//! next claim in the queue waits for it. A bell is only a hint: the rows alone decide which claim is granted the lock.
use std::time::Duration;

use lock_core::{Claim, FencingToken, Result};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::error::column;
use crate::schema::Schema;
use crate::statement::{Statement, micros, timeout_setting};

/// The first key of a stripe's advisory lock, as in the procedures.
const STRIPE_KEY: i32 = 1_819_239_275;

/// The first key of a bell. The second is the claim's ticket, modulo `BELLS`.
const BELL_KEY: i32 = STRIPE_KEY + 1;

const BELLS: i64 = 1 << 31;

/// Unlocks the session's bell. The locking clause makes a pooler send it to the primary.
pub(crate) const RING: &str = "SELECT pg_advisory_unlock_all() FOR SHARE";

/// Selects the row of a claim that is still waiting. The parameters are its name and its owner.
const IS_WAITING: &str = "own.name = $1 AND own.owner = $2 \
                          AND own.ticket IS NOT NULL AND own.token IS NULL AND own.expires_at > now()";

/// The last claim in the queue that blocks a waiter.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Predecessor {
    bell: i32,
    /// Whether its client has locked the bell. Clients that do not park have no bells.
    pub(crate) has_bell: bool,
    /// The token of the lock's holder, which changes while the queue advances.
    holder_token: Option<i64>,
}

impl Predecessor {
    /// Returns the query that finds a claim's predecessor. It also locks the claim's own bell.
    pub(crate) fn query(schema: &Schema, claim: &Claim) -> Statement {
        let sql = format!(
            "SELECT bell, NOT pg_try_advisory_xact_lock_shared({BELL_KEY}, bell), holder_token,
                 pg_try_advisory_lock({BELL_KEY}, (own.ticket % {BELLS})::int)
             FROM {schema}.lock_claims AS own, LATERAL (
                 SELECT (max(ticket) % {BELLS})::int AS bell, max(token) AS holder_token
                 FROM {schema}.lock_blockers(own.name, own.ticket, own.is_shared, now())
             ) AS ahead
             WHERE {IS_WAITING}"
        );
        statement_for(claim, &sql)
    }

    /// Returns `None` if nothing blocks the claim, or if it is not in the queue.
    pub(crate) fn parse(rows: &[Row]) -> Result<Option<Self>> {
        let row = rows.first();
        if row.is_none() {
            return Ok(None);
        }
        let Some(bell) = column(row, 0)? else { return Ok(None) };
        Ok(Some(Self { bell, has_bell: column(row, 1)?, holder_token: column(row, 2)? }))
    }

    /// Returns the script that waits for the bell, for at most `limit`. It also configures the session for [`acquire`].
    ///
    /// The block catches its timeout, which the server would otherwise log as an error. Its text is constant, since
    /// `pg_stat_statements` would have an entry for each variant.
    pub(crate) fn wait(&self, limit: Duration) -> String {
        let limit = timeout_setting(limit);
        format!(
            "SELECT set_config('default_transaction_isolation', 'read committed', false),
                 set_config('enable_seqscan', 'off', false), set_config('plan_cache_mode', 'force_generic_plan', false),
                 set_config('lock_timeout', '{limit}', true), set_config('fencelock.bell', '{}', true);
             DO $$ BEGIN
                 PERFORM pg_advisory_xact_lock_shared({BELL_KEY}, current_setting('fencelock.bell')::int);
             EXCEPTION WHEN lock_not_available THEN
             END $$",
            self.bell
        )
    }
}

/// Returns an acquire with the result and the durability of the procedures. `timeout` limits its wait for the stripe.
///
/// Unlike the procedures, it changes nothing and returns no row unless the claim is still waiting. It can therefore
/// execute after the claim's release, which needs no tombstone. `FOR UPDATE` detects a release that has committed
/// during the wait for the stripe.
pub(crate) fn acquire(schema: &Schema, claim: &Claim, stripe: i32, timeout: Duration) -> Statement {
    let sql = format!(
        "WITH stripe AS MATERIALIZED (
             SELECT set_config('lock_timeout', $3, true), pg_advisory_xact_lock({STRIPE_KEY}, $4)
         ), waiter AS MATERIALIZED (
             SELECT own.is_shared FROM stripe, {schema}.lock_claims AS own WHERE {IS_WAITING} FOR UPDATE OF own
         ), attempt AS MATERIALIZED (
             SELECT {schema}.lock_acquire(
                 $4, $1, $2, clock_timestamp(), $5 * interval '1 microsecond', is_shared, true, $6, $7
             ) AS result FROM waiter
         )
         SELECT result, set_config('client_min_messages', 'warning', true), set_config('synchronous_commit', CASE
             WHEN result[1] <> 1 THEN 'off'
             WHEN current_setting('synchronous_commit') = 'remote_apply' THEN 'remote_apply'
             ELSE 'on'
         END, true) FROM attempt"
    );
    Statement { is_frequent: true, ..statement_for(claim, &sql) }
        .bind(timeout_setting(timeout), Type::TEXT)
        .bind(stripe, Type::INT4)
        .bind(micros(claim.ttl), Type::INT8)
        .bind(claim.above.map_or(0, FencingToken::as_i64), Type::INT8)
        .bind(claim.about.to_string().into_bytes(), Type::BYTEA)
}

/// Binds the parameters of [`IS_WAITING`].
fn statement_for(claim: &Claim, query: &str) -> Statement {
    Statement::select(query)
        .bind(claim.name.as_str().as_bytes().to_vec(), Type::BYTEA)
        .bind(claim.owner.to_string(), Type::TEXT)
}
