//! Checks a new user's ACL, before that user replaces one that works.
use futures_util::future::join_all;
use lock_core::{ErrorKind, OwnerId, Result};

use crate::config::{RedisConfig, Role};
use crate::connection::handshake::Wire;
use crate::error::classify;
use crate::error::response::ErrorResponse;

/// Fails if the server denies a command that a holder needs. No command has an effect, since the key does not exist.
///
/// A server applies the ACL before it redirects a command or refuses a write on a replica, so any other error response
/// shows that the command is allowed.
pub(super) async fn check(wire: Wire, config: &RedisConfig, is_for_redlock: bool) -> Result<Wire> {
    let key = &format!("{}{}", config.prefix, OwnerId::random());
    let unknown_hash = &"0".repeat(40);
    let for_locks: [&[&str]; 7] = [
        &["EVAL", "return 1", "1", key],
        &["EVALSHA", unknown_hash, "1", key],
        &["MGET", key],
        &["PTTL", key],
        &["SET", key, "", "XX", "PX", "1"],
        &["PEXPIRE", key, "1"],
        &["DEL", key],
    ];
    let mut commands = Vec::from(for_locks);
    if !config.is_proxied {
        commands.push(&["TIME"]);
    }
    if is_for_redlock || config.lock_delay.is_some() {
        commands.push(&["INFO", "server"]);
    }
    if config.replicas > 0 {
        commands.push(&["WAIT", "0", "1"]);
    }
    if config.role().is_in_cluster() {
        commands.push(&["CLUSTER", "SLOTS"]);
    }
    if config.role() == Role::Sentinel {
        commands = vec![&["SENTINEL", "MASTER", ""], &["SENTINEL", "GET-MASTER-ADDR-BY-NAME", ""]];
    }

    let mut requests = Vec::new();
    for command in commands {
        let mut redis = wire.redis.clone();
        requests.push(async move { redis::Cmd::new().arg(command).exec_async(&mut redis).await });
    }
    for error in join_all(requests).await.into_iter().filter_map(Result::err) {
        if ErrorResponse::parse(&error).is_none_or(|response| response.to_error().kind() == ErrorKind::Denied) {
            return Err(classify(error));
        }
    }
    Ok(wire)
}
