//! Sends each command separately, to name those that are denied or missing. No probe writes a key.
use std::sync::Arc;

use futures_util::future::join_all;
use lock_core::{Error, ErrorKind, Finding, LockName, Result};

use crate::connection::{Connection, STALL_TIMEOUT};
use crate::error::response::ErrorResponse;
use crate::error::{RequestError, redis_source};
use crate::queue::Queues;

const TIME_IN_SCRIPTS: &str = "TIME in scripts";

/// The length of a script's SHA-1 hash in hexadecimal digits.
const HASH_DIGITS: usize = 40;

/// A command and its arguments.
type Probe<'a> = (&'static str, &'a [&'a str]);

/// Why a command has failed.
#[derive(Debug, PartialEq, Eq)]
enum Cause {
    /// The user may send the command, but not for these keys.
    KeyDenied,
    Denied,
    ForbiddenInScripts,
    Missing,
    /// The command has failed for a reason unrelated to permissions. The string is the error's message.
    NotChecked(String),
}

impl Cause {
    fn of(command: &str, error: &Error) -> Self {
        match error.kind() {
            ErrorKind::Denied if denies_a_key(error) => Self::KeyDenied,
            ErrorKind::Denied => Self::Denied,
            ErrorKind::Unsupported if command == TIME_IN_SCRIPTS => Self::ForbiddenInScripts,
            ErrorKind::Unsupported => Self::Missing,
            _ => Self::NotChecked(error.to_string()),
        }
    }
}

/// The commands that have failed with the same cause.
#[derive(Debug)]
struct Group {
    cause: Cause,
    commands: Vec<&'static str>,
}

impl Group {
    fn describe(&self) -> String {
        let commands = self.commands.join(", ");
        match &self.cause {
            Cause::KeyDenied => "the user's ACL denies the keys".to_owned(),
            Cause::Denied => format!("{commands} denied"),
            Cause::ForbiddenInScripts => format!("{commands} forbidden"),
            Cause::Missing => format!("{commands} missing"),
            Cause::NotChecked(error) => format!("{commands} not checked ({error})"),
        }
    }
}

/// The commands that have failed, grouped by cause.
#[derive(Debug, Default)]
pub(crate) struct Failures {
    groups: Vec<Group>,
}

impl Failures {
    /// Adds `command` if its `result` is an error.
    fn record(&mut self, command: &'static str, result: Result<()>) {
        let Err(error) = result else { return };
        let cause = Cause::of(command, &error);
        match self.groups.iter_mut().find(|group| group.cause == cause) {
            Some(group) => group.commands.push(command),
            None => self.groups.push(Group { cause, commands: vec![command] }),
        }
    }

    /// Returns `None` if no command has failed.
    fn describe(&self) -> Option<String> {
        if self.groups.is_empty() {
            return None;
        }
        let descriptions: Vec<String> = self.groups.iter().map(Group::describe).collect();
        Some(descriptions.join("; "))
    }

    /// Returns the advice for these failures. Denied keys and unrelated errors have fixed advice. For a denied or
    /// missing command, the advice is `command_remedy`.
    fn remedy<'a>(&self, command_remedy: &'a str) -> &'a str {
        if self.groups.iter().any(|group| group.cause == Cause::KeyDenied) {
            return "allow the keys of the prefix in the user's ACL, or set prefix=";
        }
        let is_rejected = self.groups.iter().any(|group| !matches!(group.cause, Cause::NotChecked(_)));
        if is_rejected { command_remedy } else { "resolve the error, and run the check again" }
    }

    pub(crate) fn add_to(self, error: Error) -> Error {
        match self.describe() {
            Some(failures) => error.in_context(failures),
            None => error,
        }
    }

    pub(crate) fn into_finding(self) -> Finding {
        let Some(found) = self.describe() else {
            return Finding::good("commands", "every key and script command for exclusive locks is allowed");
        };
        let consequence = "operations that send these commands can fail, such as inspect, list or reloading a script";
        Finding::warning(
            "commands",
            found,
            consequence,
            self.remedy("enable the commands, and grant them in the user's ACL"),
        )
    }
}

/// Probes the commands that the client sends. It skips `INFO`, the commands of the handshake, and the commands that
/// [`notification`] and [`queue`] probe. `key` must not exist.
///
/// Permissions and renamed commands apply equally inside and outside a script, so the probes need no script. The
/// exception is `TIME`, which a hosted service might forbid only inside scripts.
pub(crate) async fn commands(connection: &Arc<Connection>, key: &str) -> Failures {
    let unknown_hash = "0".repeat(HASH_DIGITS);
    let scan_args: &[&str] = if connection.config().uses_resp2() {
        &["0", "MATCH", key, "COUNT", "1"]
    } else {
        &["0", "MATCH", key, "COUNT", "1", "TYPE", "string"]
    };
    let sent_to_proxies: &[Probe<'_>] =
        &[("EVAL", &["return 1", "1", key]), ("EVALSHA", &[&unknown_hash, "1", key]), ("PING", &[])];
    // These commands are not probed behind a proxy, where the client uses them only within scripts.
    let others: &[Probe<'_>] = &[
        ("GET", &[key]),
        ("MGET", &[key]),
        ("SET", &[key, "", "XX", "PX", "1"]),
        ("DEL", &[key]),
        ("PEXPIRE", &[key, "1"]),
        ("PTTL", &[key]),
        ("SCAN", scan_args),
        ("TIME", &[]),
    ];
    let mut probes = sent_to_proxies.to_vec();
    if !connection.config().is_proxied {
        probes.extend(others);
    }

    let mut failures = send_all(connection, &probes).await;
    if failures.groups.is_empty() {
        let time = send(connection, "EVAL", &["return redis.call('TIME')", "1", key]).await;
        failures.record(TIME_IN_SCRIPTS, time);
    }
    failures
}

/// Probes the commands that notify waiters of a release.
pub(crate) async fn notification(connection: &Arc<Connection>, channel: &str) -> Finding {
    let prefix = &connection.config().prefix;
    let consequence = "a waiter may notice a release only at its next retry, up to 2 s later";
    if connection.config().is_proxied {
        return Finding::note("notification", "waiters poll, because a proxy does not forward SUBSCRIBE", consequence);
    }
    let subscribe = connection.subscribe(channel).await;
    let message = [channel, ""];
    let (publish, unsubscribe) = tokio::join!(send(connection, "PUBLISH", &message), connection.unsubscribe(channel));

    let mut failures = Failures::default();
    failures.record("SUBSCRIBE", subscribe);
    failures.record("PUBLISH", publish);
    failures.record("UNSUBSCRIBE", unsubscribe);
    match failures.describe() {
        None => Finding::good("notification", "releases can be published to waiters"),
        Some(found) => Finding::warning(
            "notification",
            found,
            consequence,
            failures.remedy(&format!(
                "allow publish and subscribe on channels with the prefix {prefix:?} in the user's ACL"
            )),
        ),
    }
}

/// Probes the keys, the commands and the channels of the queue of waiters. `name` must be a lock that no client uses.
pub(crate) async fn queue(connection: &Arc<Connection>, queues: &Queues, name: &LockName) -> Finding {
    let channels = queues.channels(connection, name);
    let queue = connection.keys.queue(name).to_string();
    let turn = connection.keys.turn(name).to_string();
    let probes: [Probe<'_>; 6] = [
        ("ZADD", &[&queue, "XX", "0", ""]),
        ("ZREM", &[&queue, ""]),
        ("ZRANGE", &[&queue, "0", "0"]),
        ("ZRANGEBYSCORE", &[&queue, "0", "0"]),
        ("DEL", &[&turn]),
        ("PUBLISH", &[&channels.own, ""]),
    ];
    let subscribe = connection.subscribe(&channels.alarm).await;
    let _ = connection.unsubscribe(&channels.alarm).await;
    let mut failures = send_all(connection, &probes).await;
    failures.record("SUBSCRIBE", subscribe);
    match failures.describe() {
        None => Finding::good("queue", "waiters can queue, and a release calls only the next one"),
        Some(found) => Finding::note(
            "queue",
            format!("waiters cannot use the queue's keys or channels: {found}"),
            "every release wakes all waiters, and some can starve; mutual exclusion is not affected",
        ),
    }
}

fn denies_a_key(error: &Error) -> bool {
    redis_source(error).and_then(ErrorResponse::parse).is_some_and(ErrorResponse::denies_a_key)
}

async fn send_all(connection: &Arc<Connection>, probes: &[Probe<'_>]) -> Failures {
    let results = join_all(probes.iter().map(|(command, args)| send(connection, command, args))).await;
    let mut failures = Failures::default();
    for ((command, _), result) in probes.iter().zip(results) {
        failures.record(command, result);
    }
    failures
}

async fn send(connection: &Arc<Connection>, command: &str, args: &[&str]) -> Result<()> {
    match connection.send(redis::cmd(command).arg(args), STALL_TIMEOUT).await {
        // The probe of EVALSHA uses an unknown hash, so NOSCRIPT shows that the command is allowed.
        Err(RequestError::Redis(error)) if error.code() == Some("NOSCRIPT") => Ok(()),
        result => result.map(drop).map_err(Error::from),
    }
}
