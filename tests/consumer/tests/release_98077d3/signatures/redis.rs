//! lock-redis.
use std::fmt::Debug;
use std::path::PathBuf;
use std::time::Duration;

use lock_core::{Address, CredentialsProvider, Secret, Tls};
use lock_redis::{RedisConfig, SentinelConfig};
use static_assertions::assert_impl_all;

const _: fn(SentinelConfig) -> RedisConfig = RedisConfig::via_sentinel;

fn redis_config_in_cluster<A: Into<Address>>(seeds: impl IntoIterator<Item = A>) -> RedisConfig {
    RedisConfig::in_cluster(seeds)
}

fn redis_config_in_cluster_over_tls<A: Into<Address>>(seeds: impl IntoIterator<Item = A>, tls: Tls) -> RedisConfig {
    RedisConfig::in_cluster_over_tls(seeds, tls)
}

const _: fn(RedisConfig, CredentialsProvider) -> RedisConfig = RedisConfig::with_credentials;
const _: fn(RedisConfig, u32) -> RedisConfig = RedisConfig::with_replicas;
const _: fn(RedisConfig, Duration) -> RedisConfig = RedisConfig::with_replica_timeout;
const _: fn(RedisConfig, bool) -> RedisConfig = RedisConfig::with_resp2;
const _: fn(RedisConfig, bool) -> RedisConfig = RedisConfig::with_proxy;

assert_impl_all!(SentinelConfig: Clone, Debug, Send, Sync, Unpin);
const _: u16 = SentinelConfig::DEFAULT_PORT;

fn sentinel_config_new<A: Into<Address>>(
    sentinels: impl IntoIterator<Item = A>,
    service: impl Into<String>,
) -> SentinelConfig {
    SentinelConfig::new(sentinels, service)
}

const _: fn(SentinelConfig, Tls) -> SentinelConfig = SentinelConfig::with_tls;

fn sentinel_config_with_user(this: SentinelConfig, user: impl Into<String>) -> SentinelConfig {
    SentinelConfig::with_user(this, user)
}

const _: fn(SentinelConfig, Secret) -> SentinelConfig = SentinelConfig::with_password;

fn sentinel_config_with_password_file(this: SentinelConfig, file: impl Into<PathBuf>) -> SentinelConfig {
    SentinelConfig::with_password_file(this, file)
}

const _: fn(SentinelConfig, CredentialsProvider) -> SentinelConfig = SentinelConfig::with_credentials;
