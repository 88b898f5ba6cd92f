//! lock-lab.
use std::fmt::Debug;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use lock_lab::{Extra, Port, Program, RedisCluster, SentinelGroup, Server, ServerError, Setup, WallClocks};
use static_assertions::assert_impl_all;

use super::send;

assert_impl_all!(Extra: Clone, Copy, Debug, Eq, Send, Sync, Unpin);
const _: Extra = Extra::BROWSER;
const _: Extra = Extra::INTEROP;
const _: Extra = Extra::MIGRATION;
const _: Extra = Extra::POSTGRES;
const _: Extra = Extra::RELEASES;
const _: Extra = Extra::S3;
const _: Extra = Extra::SLOW;
const _: Extra = Extra::TOPOLOGIES;
const _: fn() -> bool = Extra::enabled;
const _: fn(Extra, &str) -> String = Extra::tag;

fn extra_tests<T>(
    this: Extra,
    tests: impl IntoIterator<Item = (&'static str, T)>,
) -> impl Iterator<Item = (&'static str, T)> {
    Extra::tests(this, tests)
}

const _: Program = lock_lab::PGBOUNCER;

const _: Program = lock_lab::POSTGRES;

const _: fn(Port, SocketAddr) -> Setup = lock_lab::pgbouncer;

const _: fn(Port) -> Setup = lock_lab::postgres;

const _: fn(Port, SocketAddr) -> Setup = lock_lab::postgres_standby;

const _: fn(SocketAddr) -> Command = lock_lab::psql;

assert_impl_all!(RedisCluster: Debug, Send, Sync, Unpin);

async fn redis_cluster_start(
    primaries: usize,
    replicas: usize,
    customize: impl Fn(Setup, usize) -> Setup,
) -> Result<RedisCluster, ServerError> {
    RedisCluster::start(primaries, replicas, customize).await
}

const _: fn(&RedisCluster) -> &[Server] = RedisCluster::servers;
const _: fn(&RedisCluster) -> String = RedisCluster::url;

fn redis_cluster_url_via(this: &RedisCluster, relay: impl FnMut(SocketAddr) -> SocketAddr) -> String {
    RedisCluster::url_via(this, relay)
}

async fn redis_cluster_command(this: &RedisCluster, node: usize, command: &str) -> std::io::Result<String> {
    send(RedisCluster::command(this, node, command)).await
}

async fn redis_cluster_wait_until(this: &RedisCluster, node: usize, command: &str, is_expected: impl Fn(&str) -> bool) {
    RedisCluster::wait_until(this, node, command, is_expected).await
}

async fn redis_cluster_wait_for_primary(this: &RedisCluster, node: usize, replicas: usize) {
    send(RedisCluster::wait_for_primary(this, node, replicas)).await
}

async fn redis_cluster_begin_migration(this: &RedisCluster, slot: u16, from: usize, to: usize) {
    send(RedisCluster::begin_migration(this, slot, from, to)).await
}

async fn redis_cluster_move_keys(this: &RedisCluster, slot: u16, from: usize, to: usize) {
    send(RedisCluster::move_keys(this, slot, from, to)).await
}

async fn redis_cluster_finish_migration(this: &RedisCluster, slot: u16, from: usize, to: usize) {
    send(RedisCluster::finish_migration(this, slot, from, to)).await
}

const _: Program = lock_lab::SEAWEEDFS;

const _: fn([Port; 8]) -> Setup = lock_lab::seaweedfs;

assert_impl_all!(SentinelGroup: Debug, Send, Sync, Unpin);

async fn sentinel_group_start(
    down_after: Duration,
    customize: impl Fn(Setup, usize) -> Setup,
) -> Result<SentinelGroup, ServerError> {
    SentinelGroup::start(down_after, customize).await
}

const _: fn(&SentinelGroup) -> &[Server] = SentinelGroup::servers;
const _: fn(&SentinelGroup) -> String = SentinelGroup::url;
const _: fn(&SentinelGroup, &[SocketAddr]) -> String = SentinelGroup::url_via;

async fn sentinel_group_command(this: &SentinelGroup, server: usize, command: &str) -> std::io::Result<String> {
    send(SentinelGroup::command(this, server, command)).await
}

async fn sentinel_group_wait_until(
    this: &SentinelGroup,
    server: usize,
    command: &str,
    is_expected: impl Fn(&str) -> bool,
) {
    SentinelGroup::wait_until(this, server, command, is_expected).await
}

async fn sentinel_group_wait_for_replicas(this: &SentinelGroup, primary: usize, count: usize) {
    send(SentinelGroup::wait_for_replicas(this, primary, count)).await
}

async fn sentinel_group_begin_failover(this: &SentinelGroup, old: usize) {
    send(SentinelGroup::begin_failover(this, old)).await
}

async fn sentinel_group_wait_for_failover(this: &SentinelGroup, old: usize) -> usize {
    send(SentinelGroup::wait_for_failover(this, old)).await
}

const _: fn(Port, SocketAddr) -> Setup = lock_lab::redis_sentinel;

async fn wait_for_tls(address: SocketAddr) {
    send(lock_lab::wait_for_tls(address)).await
}

const _: Program = lock_lab::TWEMPROXY;

const _: fn([Port; 2], &[SocketAddr]) -> Setup = lock_lab::twemproxy;

assert_impl_all!(WallClocks: Debug, Send, Sync, Unpin);
const _: fn(usize) -> std::io::Result<WallClocks> = WallClocks::new;
const _: fn(&WallClocks, Setup, usize) -> Setup = WallClocks::for_server;
const _: fn(&WallClocks, usize) -> [(&'static str, PathBuf); 2] = WallClocks::variables;
const _: fn(&WallClocks, usize, i64) -> std::io::Result<()> = WallClocks::set_offset;
