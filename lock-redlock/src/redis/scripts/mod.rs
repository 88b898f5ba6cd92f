//! The arguments and the results of the Lua scripts.
use std::sync::Arc;
use std::time::Duration;

use lock_core::Result;
use lock_core::internal::Lazy;
use lock_redis::parts::{
    Connection, KEEP_DATA_LUA, Keys, PRIMARY_LUA, READERS_LUA, Script, StoredGrant, Word, millis,
    patience as stall_timeout_for, unexpected,
};
use redis::Value;

use crate::instance::{Answer, NO_PROPOSAL, Request};
use crate::rules::{Action, FENCE_AHEAD, Grant, TOKEN_WINDOW};

static ACQUIRE: Lazy<Script> = Lazy::new(|| Script::new(with_prelude(&[include_str!("acquire.lua")])));
static RELEASE: Lazy<Script> = Lazy::new(|| Script::eager(with_prelude(&[include_str!("release.lua")])));
static RELEASE_KEEPING_DATA: Lazy<Script> =
    Lazy::new(|| Script::eager(with_prelude(&[KEEP_DATA_LUA, include_str!("release.lua")])));
static READER: Lazy<Script> = Lazy::new(|| Script::eager(with_prelude(&[READERS_LUA, include_str!("reader.lua")])));

const WINDOW_MICROS: u128 = TOKEN_WINDOW.as_micros();
const FENCE_AHEAD_MICROS: u128 = FENCE_AHEAD.as_micros();

/// The number of hexadecimal digits in an owner ID.
const OWNER_DIGITS: usize = 32;

/// Returns the source of a script: the parts that all scripts start with, followed by `files`.
fn with_prelude(files: &[&str]) -> &'static str {
    let mut parts = vec![PRIMARY_LUA, include_str!("record.lua")];
    parts.extend(files);
    parts.concat().leak()
}

/// The arguments of `release.lua` that depend on the action.
struct Removal {
    /// The Lua pattern that the lock's value must match to be deleted.
    pattern: String,
    ended: EndedGrant,
    /// The highest token of a proposal that may still be in flight.
    proposed: u64,
}

/// The grant that a removal ends, so that it can no longer be restored.
enum EndedGrant {
    /// Only a proposal is withdrawn.
    None,
    WithToken(u64),
    /// Whichever grant the server stores.
    Stored,
}

impl EndedGrant {
    fn as_argument(&self) -> Word<'_> {
        match self {
            Self::None => &0,
            Self::WithToken(token) => token,
            Self::Stored => &"",
        }
    }
}

/// Runs the script for `request`. After a release, the fence is kept for `retention`. For `proposed`, see
/// `Instance::end`.
pub(super) async fn run(
    connection: &Arc<Connection>,
    keys: &Keys,
    request: &Request,
    proposed: u64,
    retention: Duration,
) -> Result<Answer> {
    let keys: [Word<'_>; 2] = [&keys.lock(&request.name), &keys.beside(&request.name, "fence")];
    let retention_ms = millis(retention);
    let stall_timeout = stall_timeout_for(request.ttl);
    let removal = match request.action {
        Action::Acquire(grant) | Action::Restore(grant) | Action::Extend(grant) => {
            let Grant { owner, token } = grant;
            let ttl_ms = millis(request.ttl);
            // The script infers the action from the number of its arguments.
            let args: &[Word<'_>] = match request.action {
                Action::Extend(_) => &[&retention_ms, &owner, &token, &ttl_ms],
                Action::Restore(_) => &[&retention_ms, &owner, &token, &ttl_ms, &request.about],
                _ => &[&retention_ms, &owner, &token, &ttl_ms, &request.about, &WINDOW_MICROS],
            };
            return parse_acquire(connection.run(&ACQUIRE, &keys, args, stall_timeout).await?);
        }
        Action::Withdraw(Grant { owner, token }) => {
            Removal { pattern: format!("^{owner} {token} "), ended: EndedGrant::None, proposed: token }
        }
        Action::End(Grant { owner, token }) => {
            Removal { pattern: format!("^{owner} "), ended: EndedGrant::WithToken(token), proposed }
        }
        Action::TakeAway(Some(token)) => {
            let any_owner = "%x".repeat(OWNER_DIGITS);
            Removal {
                pattern: format!("^{any_owner} {token} "),
                ended: EndedGrant::WithToken(token),
                proposed: NO_PROPOSAL,
            }
        }
        Action::TakeAway(None) => Removal { pattern: String::new(), ended: EndedGrant::Stored, proposed: NO_PROPOSAL },
    };

    let args: [Word<'_>; 5] =
        [&retention_ms, &removal.pattern, removal.ended.as_argument(), &removal.proposed, &FENCE_AHEAD_MICROS];
    let script = match request.action {
        Action::TakeAway(None) if connection.keeps_foreign_data() => &RELEASE_KEEPING_DATA,
        _ => &RELEASE,
    };
    parse_release(connection.run(script, &keys, &args, stall_timeout).await?)
}

/// Like [`run`], for a reader. For `stamp`, see `Instance::ask_shared`.
pub(super) async fn run_shared(
    connection: &Arc<Connection>,
    keys: &Keys,
    request: &Request,
    stamp: u64,
    retention: Duration,
) -> Result<Answer> {
    let (action, owner, token): (&str, Word<'_>, u64) = match &request.action {
        Action::Acquire(grant) => ("acquire", &grant.owner, grant.token),
        Action::Extend(grant) => ("extend", &grant.owner, grant.token),
        Action::Restore(grant) => ("restore", &grant.owner, grant.token),
        Action::Withdraw(grant) => ("withdraw", &grant.owner, grant.token),
        Action::End(grant) => ("end", &grant.owner, grant.token),
        Action::TakeAway(Some(token)) => ("force-release", &"", *token),
        Action::TakeAway(None) => return run(connection, keys, request, NO_PROPOSAL, retention).await,
    };

    let lock = keys.lock(&request.name);
    let fence = keys.beside(&request.name, "fence");
    let readers = keys.beside(&request.name, "readers");
    let intent = keys.beside(&request.name, "writer");
    let args: [Word<'_>; 9] = [
        &millis(retention),
        &action,
        owner,
        &token,
        &stamp,
        &millis(request.ttl),
        &request.about,
        &WINDOW_MICROS,
        &FENCE_AHEAD_MICROS,
    ];
    let response =
        connection.run(&READER, &[&lock, &fence, &readers, &intent], &args, stall_timeout_for(request.ttl)).await?;
    if request.action.ends_grant() { parse_release(response) } else { parse_acquire(response) }
}

fn parse_acquire(response: Value) -> Result<Answer> {
    let values = match response {
        Value::Int(ttl) => return Ok(Answer::Yes(Duration::from_millis(ttl.try_into().unwrap_or_default()))),
        Value::Array(values) => values,
        other => return Err(unexpected(&other)),
    };
    if let [Value::BulkString(reason), Value::BulkString(number)] = &values[..] {
        let number = std::str::from_utf8(number).ok().and_then(|number| number.parse().ok());
        return match (&reason[..], number) {
            (b"below", Some(fence)) => Ok(Answer::Below(fence)),
            (b"time", Some(time)) => Ok(Answer::OffTime(time)),
            _ => Err(unexpected(&values)),
        };
    }
    Ok(Answer::No(StoredGrant::read(&mut values.into_iter())))
}

fn parse_release(response: Value) -> Result<Answer> {
    match response {
        Value::Int(1) => Ok(Answer::Yes(Duration::ZERO)),
        Value::Int(0) => Ok(Answer::No(None)),
        other => Err(unexpected(&other)),
    }
}
