//! The arguments and results of the procedures in `schema_v1.sql` and `execute_v2.sql`.
use std::time::Duration;

use crc::{CRC_32_ISO_HDLC, Crc};
use lock_core::internal::resend_limit;
use lock_core::{Claim, FencingToken, LockName, Mode, Result};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::bell;
use crate::error::{column, invalid_response};
use crate::statement::{RESEND_AFTER, Statement, micros, timeout_setting};

/// The number of stripes over which the names are spread. Each stripe is a row of `lock_stripes`.
const STRIPES: u32 = 1024;

/// The minimum delay before a request is resent, no matter how short its TTL is. Resending sooner would mostly add
/// load.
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
    Release { needs_tombstone: bool, rings_bell: bool },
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
    /// The lock's first holder differs from the holder that the observer last saw. The operation's `owner` names the
    /// holder that was last seen, and is empty if the observer saw a free lock.
    Holder,
}

pub(crate) struct Outcome {
    pub(crate) status: Status,
    pub(crate) token: Option<FencingToken>,
    pub(crate) remaining: Duration,
    /// The number that orders the claim in the queue, or 0 if the claim is not queued.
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
    /// The procedure has skipped an extension because another transaction had locked its row. The extension has to be
    /// sent again.
    RowIsLocked,
}

/// Returns the stripe of a name. The mapping is a part of the stored format: two clients that map a name to different
/// stripes have no mutual exclusion.
pub(crate) fn stripe(name: &LockName) -> i32 {
    static CRC: Crc<u32> = Crc::<u32>::new(&CRC_32_ISO_HDLC);
    (CRC.checksum(name.as_str().as_bytes()) % STRIPES).cast_signed()
}

impl Operation {
    pub(crate) fn new(name: &LockName, owner: String, action: Action) -> Self {
        Self { stripe: stripe(name), name: name.clone(), owner, is_shared: false, action }
    }

    pub(crate) fn of(claim: &Claim, action: Action) -> Self {
        if claim.is_health_check() {
            // Each check gets a new name. A repeated one would never add a row to `lock_stripes`, as new locks do, and
            // so could keep passing on a full disk.
            let name = LockName::new(format!("trial of {}", claim.owner)).expect("the name is valid");
            return Self::new(&name, claim.owner.to_string(), action);
        }
        Self { is_shared: claim.mode == Mode::Shared, ..Self::new(&claim.name, claim.owner.to_string(), action) }
    }

    pub(crate) fn is_acquire(&self) -> bool {
        matches!(self.action, Action::Acquire { .. })
    }

    pub(crate) fn is_extension(&self) -> bool {
        matches!(self.action, Action::Extend { .. })
    }

    /// Returns how long the response may be late before the operation is resent.
    pub(crate) fn resend_after(&self) -> Duration {
        match self.action {
            Action::Acquire { ttl, .. } | Action::Extend { ttl } => {
                resend_limit(ttl).clamp(MIN_RESEND_AFTER, RESEND_AFTER)
            }
            _ => RESEND_AFTER,
        }
    }

    fn rings_bell(&self) -> bool {
        matches!(self.action, Action::Release { rings_bell: true, .. })
    }

    fn creates_schema(&self) -> bool {
        matches!(self.action, Action::Acquire { .. } | Action::Release { needs_tombstone: true, .. })
    }

    /// Returns the outcome in a database without the schema, where every lock is free.
    pub(crate) fn outcome_without_schema(&self) -> Outcome {
        // For a free lock, the event of every watch has occurred, with one exception: an observer that has already seen
        // the lock free is still waiting for a change. Such an observer has an empty owner.
        let has_occurred = matches!(self.action, Action::Watch { .. }) && !self.owner.is_empty();
        let status = if has_occurred { Status::Succeeded } else { Status::Refused };
        Outcome { status, token: None, remaining: Duration::ZERO, ticket: 0, was_resent: false }
    }
}

/// Returns the procedure call that executes `operations`, with its parameters but without its SQL. The operations must
/// be sorted by stripe to prevent deadlocks. With `sweep`, the call also deletes expired rows. `timeout` limits each
/// wait for another transaction.
pub(crate) fn call(operations: &[Operation], sweep: bool, timeout: Duration) -> Statement {
    let resend_after = operations.iter().map(Operation::resend_after).min().unwrap_or(RESEND_AFTER);
    let creates_schema = operations.iter().any(Operation::creates_schema);
    let after = operations.iter().any(Operation::rings_bell).then(bell::ring);
    // The installer sets the SQL, which depends on the procedure that the schema has.
    Statement { resend_after, creates_schema, is_frequent: true, after, ..Statement::new("") }
        .bind(array(operations, |operation| operation.action.kind()), Type::TEXT_ARRAY)
        .bind(array(operations, |operation| operation.stripe), Type::INT4_ARRAY)
        .bind(array(operations, |operation| operation.name.as_str().as_bytes().to_vec()), Type::BYTEA_ARRAY)
        .bind(array(operations, |operation| operation.owner.clone()), Type::TEXT_ARRAY)
        .bind(array(operations, |operation| operation.is_shared), Type::BOOL_ARRAY)
        .bind(array(operations, |operation| operation.action.flag()), Type::BOOL_ARRAY)
        .bind(array(operations, |operation| operation.action.ttl_micros()), Type::INT8_ARRAY)
        .bind(array(operations, |operation| operation.action.token()), Type::INT8_ARRAY)
        .bind(array(operations, |operation| operation.action.about()), Type::BYTEA_ARRAY)
        .bind(sweep, Type::BOOL)
        .bind(timeout_setting(timeout), Type::TEXT)
}

/// Returns an array parameter, which has one element for each operation.
fn array<T>(operations: &[Operation], element: impl Fn(&Operation) -> T) -> Vec<T> {
    operations.iter().map(element).collect()
}

/// Decodes the response to a call of `count` operations. The response is one array, with four numbers for each
/// operation.
pub(crate) fn outcomes(rows: &[Row], count: usize, was_resent: bool) -> Result<Vec<Outcome>> {
    let numbers: Vec<i64> = column(rows.first(), 0)?;
    let (results, remainder) = numbers.as_chunks();
    if results.len() != count || !remainder.is_empty() {
        return Err(invalid_response());
    }
    results.iter().map(|result| parse_outcome(*result, was_resent)).collect()
}

pub(crate) fn parse_outcome(result: [i64; 4], was_resent: bool) -> Result<Outcome> {
    let [status, token, remaining_micros, ticket] = result;
    let status = match status {
        0 => Status::Refused,
        1 => Status::Succeeded,
        2 => Status::AlreadyReleased,
        3 => Status::TokensExhausted,
        4 => Status::RowIsLocked,
        _ => return Err(invalid_response()),
    };
    let remaining = Duration::from_micros(u64::try_from(remaining_micros).unwrap_or(0));
    Ok(Outcome { status, token: parse_token(token), remaining, ticket, was_resent })
}

/// Returns `None` for a number that is not a valid fencing token, such as 0.
pub(crate) fn parse_token(number: i64) -> Option<FencingToken> {
    let number = u64::try_from(number).ok()?;
    FencingToken::new(number).ok()
}

/// These methods return the procedure's arguments for an action. An argument that does not apply to the action is
/// false, zero or empty.
impl Action {
    fn kind(&self) -> &'static str {
        match self {
            Self::Acquire { .. } => "acquire",
            Self::Extend { .. } => "extend",
            Self::Release { .. } => "release",
            Self::ForceRelease { .. } => "force-release",
            Self::Watch { event, .. } => event.as_str(),
        }
    }

    /// Returns the action's element of the argument `_flags`, whose meaning depends on the action.
    fn flag(&self) -> bool {
        match *self {
            Self::Acquire { may_queue, .. } => may_queue,
            Self::Release { needs_tombstone, .. } => needs_tombstone,
            Self::Watch { is_listening, .. } => is_listening,
            Self::Extend { .. } | Self::ForceRelease { .. } => false,
        }
    }

    fn ttl_micros(&self) -> i64 {
        match self {
            Self::Acquire { ttl, .. } | Self::Extend { ttl } => micros(*ttl),
            _ => 0,
        }
    }

    fn token(&self) -> i64 {
        match self {
            Self::Acquire { above: Some(token), .. } | Self::ForceRelease { only: Some(token) } => token.as_i64(),
            _ => 0,
        }
    }

    fn about(&self) -> Vec<u8> {
        match self {
            Self::Acquire { about, .. } => about.as_bytes().to_vec(),
            _ => Vec::new(),
        }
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
