//! lock-redis.
use std::fmt::{Debug, Display};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use lock_core::{
    Backend, Claim, Error, FencingToken, Finding, Holder, LockName, LockUrl, OwnerId, Result, Secret, Settings, Tls,
    Watching,
};
use lock_redis::parts::{Connection, Keys, Script, Server, ServerRun, StoredGrant, Word};
use lock_redis::{RedisBackend, RedisConfig};
use redis::Value;
use static_assertions::assert_impl_all;

use super::send;

assert_impl_all!(RedisBackend: Backend, Debug, Send, Sync, Unpin);
const _: fn(RedisConfig) -> RedisBackend = RedisBackend::new;

assert_impl_all!(RedisConfig: Clone, Debug, Send, Sync, Unpin);
const _: u16 = RedisConfig::DEFAULT_PORT;

fn redis_config_new(host: impl Into<String>, port: u16) -> RedisConfig {
    RedisConfig::new(host, port)
}

fn redis_config_over_tls(host: impl Into<String>, port: u16, tls: Tls) -> RedisConfig {
    RedisConfig::over_tls(host, port, tls)
}

fn redis_config_at_socket(path: impl Into<PathBuf>) -> RedisConfig {
    RedisConfig::at_socket(path)
}

fn redis_config_address(this: &RedisConfig) -> impl Display + '_ {
    RedisConfig::address(this)
}

const _: fn(&LockUrl) -> Result<RedisConfig> = RedisConfig::from_url;
const _: fn(&mut Settings<'_>, bool) -> Result<Vec<RedisConfig>> = RedisConfig::at_hosts;

fn redis_config_with_user(this: RedisConfig, user: impl Into<String>) -> RedisConfig {
    RedisConfig::with_user(this, user)
}

const _: fn(RedisConfig, Secret) -> RedisConfig = RedisConfig::with_password;

fn redis_config_with_password_file(this: RedisConfig, file: impl Into<PathBuf>) -> RedisConfig {
    RedisConfig::with_password_file(this, file)
}

const _: fn(RedisConfig, u32) -> RedisConfig = RedisConfig::with_database;

fn redis_config_with_prefix(this: RedisConfig, prefix: impl Into<String>) -> RedisConfig {
    RedisConfig::with_prefix(this, prefix)
}

const _: fn(RedisConfig, bool) -> RedisConfig = RedisConfig::with_eviction_allowed;

assert_impl_all!(Connection: Debug, Send, Sync, Unpin);

async fn connection_run(
    this: &Arc<Connection>,
    script: &Script,
    keys: &[Word<'_>],
    args: &[Word<'_>],
    patience: Duration,
) -> Result<Value> {
    send(Connection::run(this, script, keys, args, patience)).await
}

async fn connection_server_run(this: &Arc<Connection>) -> Result<&ServerRun> {
    send(Connection::server_run(this)).await
}

async fn server_inspect(this: &Server, name: &LockName) -> Result<Option<StoredGrant>> {
    send(Server::inspect(this, name)).await
}

async fn server_list(this: &Server, beginning: &str) -> Result<Vec<(LockName, StoredGrant)>> {
    send(Server::list(this, beginning)).await
}

assert_impl_all!(Keys: Clone, Debug, Send, Sync, Unpin);

fn keys_lock<'a>(this: &'a Keys, name: &'a LockName) -> impl Display + Sync + 'a {
    Keys::lock(this, name)
}

fn keys_beside<'a>(this: &'a Keys, name: &'a LockName, word: &'a str) -> impl Display + Sync + 'a {
    Keys::beside(this, name, word)
}

async fn server_preflight(this: &Server, try_out: impl AsyncFnOnce(&Claim) -> Result<()>) -> Vec<Finding> {
    Server::preflight(this, try_out).await
}

const _: fn(Duration) -> u128 = lock_redis::parts::millis;
const _: fn(Duration) -> Duration = lock_redis::parts::patience;

assert_impl_all!(Script: Debug, Send, Sync, Unpin);
const _: fn(&'static str) -> Script = Script::new;

assert_impl_all!(Server: Debug, Send, Sync, Unpin);
const _: fn(RedisConfig) -> Server = Server::new;

fn server_address(this: &Server) -> impl Display + '_ {
    Server::address(this)
}

const _: fn(&Server) -> &Keys = Server::keys;

async fn server_connection(this: &Server) -> Result<Arc<Connection>> {
    send(Server::connection(this)).await
}

const _: fn(&Server) = Server::close;

fn unexpected(answer: &impl Debug) -> Error {
    lock_redis::parts::unexpected(answer)
}

assert_impl_all!(ServerRun: Clone, Debug, Send, Sync, Unpin);
const _: fn(ServerRun) -> String = |value| value.id;
const _: fn(&ServerRun) -> Duration = ServerRun::age;

assert_impl_all!(StoredGrant: Clone, Debug, Eq, Send, Sync, Unpin);
const _: fn(StoredGrant) -> Vec<u8> = |value| value.value;
const _: fn(StoredGrant) -> Option<Duration> = |value| value.left;
const _: fn(StoredGrant) = |StoredGrant { value: _, left: _ }| ();

fn stored_grant_new(value: impl Into<Vec<u8>>, left: Option<Duration>) -> StoredGrant {
    StoredGrant::new(value, left)
}

fn stored_grant_read(answer: &mut impl Iterator<Item = Value>) -> Option<StoredGrant> {
    StoredGrant::read(answer)
}

const _: fn(&StoredGrant) -> Option<FencingToken> = StoredGrant::token;
const _: fn(&StoredGrant, OwnerId) -> bool = StoredGrant::belongs_to;
const _: fn(&StoredGrant, LockName) -> Holder = StoredGrant::holder;

async fn server_watch(this: &Server, claim: &Claim, what: Watching) {
    send(Server::watch(this, claim, what)).await
}

const _: fn() -> Tls = lock_redis::Tls::new;
