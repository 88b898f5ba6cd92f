//! The arguments and results of the procedures in `schema_v1.sql` and `execute_v2.sql`.
use std::time::Duration;

use crc::{CRC_32_ISO_HDLC, Crc};
use lock_core::{Claim, FencingToken, LockName, Mode, Result};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::error::{column, invalid_response};
use crate::statement::{RESEND_AFTER, Statement, timeout_setting};

/// However short a TTL is, an earlier copy would mostly add load.
const MIN_RESEND_AFTER: Duration = Duration::from_millis(100);

/// One operation on one lock.
#[derive(Clone)]
pub(crate) struct Operation {
    pub(crate) stripe: i32,
    name: LockName,
    owner: String,
    is_shared: bool,
    action: Action,
}

#[derive(Clone)]
pub(crate) enum Action {
    Acquire { ttl: Duration, may_queue: bool, above: Option<FencingToken>, about: String },
    Extend { ttl: Duration },
    Release { needs_tombstone: bool },
    ForceRelease { only: Option<FencingToken> },
    Watch { event: Event, is_listening: bool },
}

/// What a watch waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Event {
    /// The lock is available to a queued claim, or its queue entry is gone.
    Turn,
    /// The lock is available to a claim that is not queued.
    Vacancy,
    /// The claim's grant is gone.
    Loss,
    /// The first holder is not the operation's owner. An empty owner stands for a free lock.
    Holder,
}

pub(crate) struct Outcome {
    pub(crate) status: Status,
    pub(crate) token: Option<FencingToken>,
    pub(crate) remaining: Duration,
    /// The claim's position in the queue, or 0.
    pub(crate) ticket: i64,
    /// Whether a copy of the operation may have been executed before, or may be executed later.
    pub(crate) was_resent: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    Refused,
    Succeeded,
    AlreadyReleased,
    TokensExhausted,
    /// An extension was skipped, and has to be sent again.
    RowIsLocked,
}

/// Returns the stripe of a name. This is a part of the stored format: clients that differ here have no mutual
/// exclusion.
pub(crate) fn stripe(name: &LockName) -> i32 {
    static CRC: Crc<u32> = Crc::<u32>::new(&CRC_32_ISO_HDLC);
    (CRC.checksum(name.as_str().as_bytes()) % 1024).cast_signed()
}

impl Operation {
    pub(crate) fn new(name: &LockName, owner: String, action: Action) -> Self {
        Self { stripe: stripe(name), name: name.clone(), owner, is_shared: false, action }
    }

    pub(crate) fn of(claim: &Claim, action: Action) -> Self {
        Self { is_shared: claim.mode == Mode::Shared, ..Self::new(&claim.name, claim.owner.to_string(), action) }
    }

    pub(crate) fn is_acquire(&self) -> bool {
        matches!(self.action, Action::Acquire { .. })
    }

    pub(crate) fn is_extension(&self) -> bool {
        matches!(self.action, Action::Extend { .. })
    }

    /// Returns how long the response may be late.
    pub(crate) fn resend_after(&self) -> Duration {
        match self.action {
            Action::Acquire { ttl, .. } | Action::Extend { ttl } => (ttl / 5).clamp(MIN_RESEND_AFTER, RESEND_AFTER),
            _ => RESEND_AFTER,
        }
    }

    fn creates_schema(&self) -> bool {
        matches!(self.action, Action::Acquire { .. } | Action::Release { needs_tombstone: true })
    }

    /// Returns the outcome in a database without the schema, where every lock is free.
    pub(crate) fn outcome_without_schema(&self) -> Outcome {
        let has_occurred = matches!(self.action, Action::Watch { .. }) && !self.owner.is_empty();
        let status = if has_occurred { Status::Succeeded } else { Status::Refused };
        Outcome { status, token: None, remaining: Duration::ZERO, ticket: 0, was_resent: false }
    }
}

/// Returns the parameters of the call that executes `operations`, which must be sorted by stripe to prevent deadlocks.
/// With `sweep`, it also deletes expired rows. `timeout` limits each wait for another transaction.
pub(crate) fn call(operations: &[Operation], sweep: bool, timeout: Duration) -> Statement {
    let columns = operations.iter().cloned().map(|Operation { stripe, name, owner, is_shared, action }| {
        let (kind, flag, ttl, token, about) = match action {
            Action::Acquire { ttl, may_queue, above, about } => ("acquire", may_queue, Some(ttl), above, about),
            Action::Extend { ttl } => ("extend", false, Some(ttl), None, String::new()),
            Action::Release { needs_tombstone } => ("release", needs_tombstone, None, None, String::new()),
            Action::ForceRelease { only } => ("force-release", false, None, only, String::new()),
            Action::Watch { event, is_listening } => (event.as_str(), is_listening, None, None, String::new()),
        };
        let micros = i64::try_from(ttl.unwrap_or_default().as_nanos().div_ceil(1000)).unwrap_or(i64::MAX);
        let token = token.map_or(0, |token| token.as_u64().cast_signed());
        (kind, stripe, name.as_str().as_bytes().to_vec(), owner, is_shared, flag, micros, token, about.into_bytes())
    });
    type Columns<A, B, C, D, E, F, G, H, I> = (Vec<A>, Vec<B>, Vec<C>, Vec<D>, Vec<E>, Vec<F>, Vec<G>, Vec<H>, Vec<I>);
    let (kinds, stripes, names, owners, are_shared, flags, ttls, tokens, abouts): Columns<_, _, _, _, _, _, _, _, _> =
        columns.collect();
    let resend_after = operations.iter().map(Operation::resend_after).min().unwrap_or(RESEND_AFTER);
    let creates_schema = operations.iter().any(Operation::creates_schema);
    Statement { resend_after, creates_schema, is_frequent: true, ..Statement::new("") }
        .bind(kinds, Type::TEXT_ARRAY)
        .bind(stripes, Type::INT4_ARRAY)
        .bind(names, Type::BYTEA_ARRAY)
        .bind(owners, Type::TEXT_ARRAY)
        .bind(are_shared, Type::BOOL_ARRAY)
        .bind(flags, Type::BOOL_ARRAY)
        .bind(ttls, Type::INT8_ARRAY)
        .bind(tokens, Type::INT8_ARRAY)
        .bind(abouts, Type::BYTEA_ARRAY)
        .bind(sweep, Type::BOOL)
        .bind(timeout_setting(timeout), Type::TEXT)
}

/// Decodes the response to a call of `count` operations.
pub(crate) fn outcomes(rows: &[Row], count: usize, was_resent: bool) -> Result<Vec<Outcome>> {
    let numbers: Vec<i64> = column(rows.first(), 0)?;
    let outcome = |&[status, token, micros, ticket]: &[i64; 4]| {
        let status = match status {
            0 => Status::Refused,
            1 => Status::Succeeded,
            2 => Status::AlreadyReleased,
            3 => Status::TokensExhausted,
            4 => Status::RowIsLocked,
            _ => return Err(invalid_response()),
        };
        let token = u64::try_from(token).ok().and_then(|token| FencingToken::new(token).ok());
        let remaining = Duration::from_micros(u64::try_from(micros).unwrap_or(0));
        Ok(Outcome { status, token, remaining, ticket, was_resent })
    };
    match numbers.as_chunks() {
        (results, []) if results.len() == count => results.iter().map(outcome).collect(),
        _ => Err(invalid_response()),
    }
}

impl Event {
    fn as_str(self) -> &'static str {
        match self {
            Self::Turn => "turn",
            Self::Vacancy => "vacancy",
            Self::Loss => "loss",
            Self::Holder => "holder",
        }
    }
}
