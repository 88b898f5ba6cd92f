//! The arguments and the results of the Lua scripts.
use std::sync::Arc;
use std::time::Duration;

use lock_core::Result;
use lock_core::internal::Lazy;
use lock_redis::parts::{
    Connection, KEEP_DATA_LUA, Keys, PRIMARY_LUA, READERS_LUA, Script, StoredGrant, Word, millis, patience, unexpected,
};
use redis::Value;

use crate::instance::{Answer, Request};
use crate::rules::{Action, FENCE_AHEAD, Grant, TOKEN_WINDOW};

static ACQUIRE: Lazy<Script> = Lazy::new(|| Script::new(with_prelude(&[include_str!("acquire.lua")])));
static RELEASE: Lazy<Script> = Lazy::new(|| Script::eager(with_prelude(&[include_str!("release.lua")])));
static RELEASE_KEEPING_DATA: Lazy<Script> =
    Lazy::new(|| Script::eager(with_prelude(&[KEEP_DATA_LUA, include_str!("release.lua")])));
static READER: Lazy<Script> = Lazy::new(|| Script::eager(with_prelude(&[READERS_LUA, include_str!("reader.lua")])));

fn with_prelude(files: &[&str]) -> &'static str {
    [&[PRIMARY_LUA, include_str!("record.lua")], files].concat().concat().leak()
}

/// Runs the script for `request`. The fence outlives a release by `retention`. For `proposed`, see `Instance::end`.
pub(super) async fn run(
    connection: &Arc<Connection>,
    keys: &Keys,
    request: &Request,
    proposed: u64,
    retention: Duration,
) -> Result<Answer> {
    let keys: [Word<'_>; 2] = [&keys.lock(&request.name), &keys.beside(&request.name, "fence")];
    let retention = millis(retention);
    let stall_timeout = patience(request.ttl);
    let (pattern, granted, proposed) = match request.action {
        Action::Acquire(grant) | Action::Restore(grant) | Action::Extend(grant) => {
            let window = TOKEN_WINDOW.as_micros();
            let args: [Word<'_>; 6] =
                [&retention, &grant.owner, &grant.token, &millis(request.ttl), &request.about, &window];
            let args = match request.action {
                Action::Extend(_) => &args[..4],
                Action::Restore(_) => &args[..5],
                _ => &args,
            };
            return parse_acquire(connection.run(&ACQUIRE, &keys, args, stall_timeout).await?);
        }
        Action::Withdraw(Grant { owner, token }) => (format!("^{owner} {token} "), Some(0), token),
        Action::End(Grant { owner, token }) => (format!("^{owner} "), Some(token), proposed),
        Action::TakeAway(Some(token)) => (format!("^{} {token} ", "%x".repeat(32)), Some(token), 0),
        Action::TakeAway(None) => (String::new(), None, 0),
    };
    let granted = granted.as_ref().map_or(&"" as Word<'_>, |token| token);
    let args: [Word<'_>; 5] = [&retention, &pattern, granted, &proposed, &FENCE_AHEAD.as_micros()];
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
        Action::TakeAway(None) => return run(connection, keys, request, 0, retention).await,
    };
    let name = &request.name;
    let [fence, readers, intent] = ["fence", "readers", "writer"].map(|word| keys.beside(name, word));
    let keys: [Word<'_>; 4] = [&keys.lock(name), &fence, &readers, &intent];
    let (window, ahead) = (TOKEN_WINDOW.as_micros(), FENCE_AHEAD.as_micros());
    let args: [Word<'_>; 9] =
        [&millis(retention), &action, owner, &token, &stamp, &millis(request.ttl), &request.about, &window, &ahead];
    let response = connection.run(&READER, &keys, &args, patience(request.ttl)).await?;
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
