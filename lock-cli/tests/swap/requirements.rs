//! `require` against the settings of real servers.
use std::time::Duration;

use lock_config::LockConfig;
use lock_core::ErrorKind;
use lock_lab::{SentinelGroup, Server, postgres, postgres_standby, psql, redis};
use lock_matrix::{Deployment, Kind, Options, assert_fails, until};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::add_replica;
use crate::support::service::redis_command;
use crate::support::shell::Shell;

/// Runs a lockctl `command` with a configuration, and asserts its status and a part of its output.
async fn expect(command: &str, url: &str, require: &str, status: i32, part: &str) -> String {
    let config = json!({ "url": url, "require": require }).to_string();
    Shell::new().expect(&format!(r#"LOCK_CONFIG="$1" lockctl {command}"#), &config, status, part).await
}

async fn assert_met(url: &str, require: &str) {
    assert_eq!(expect("run job true", url, require, 0, "").await, "");
}

/// The library, `run` and doctor have to agree.
async fn assert_refused(url: &str, require: &str, cause: &str) {
    let message = format!("\"{require}\" is required, but {cause}");
    let config: LockConfig = serde_json::from_value(json!({ "url": url, "require": require })).unwrap();
    assert_fails(config.connect().await, ErrorKind::InvalidConfig, &message);
    expect("run job true", url, require, 78, &message).await;
    expect("doctor", url, require, 78, &message).await;
}

async fn start(kind: Kind, settings: &[&str]) -> Deployment {
    Deployment::start_with(kind, Options { settings, ..Options::default() }).await.unwrap()
}

pub(super) async fn postgres_without_fsync_is_refused() {
    let service = start(Kind::Postgres, &["--fsync=off"]).await;
    for require in ["exclusion:restart", "fencing:durable", "fencing:durable-clock-assisted"] {
        assert_refused(&service.url(), require, "fsync is off").await;
    }
    assert_met(&service.url(), "fencing:restart,order:fifo").await;

    let safe = start(Kind::Postgres, &[]).await;
    assert_met(&safe.url(), "exclusion:restart,fencing:durable").await;
    let migration = json!({ "url": safe.url(), "migrate_to": service.url(), "require": "exclusion:restart" });
    let connected = serde_json::from_value::<LockConfig>(migration).unwrap().connect().await;
    assert_fails(connected, ErrorKind::InvalidConfig, "but new service: fsync is off");
}

pub(super) async fn mysql_that_defers_its_flush_is_refused() {
    let service = start(Kind::MySql, &["--innodb-flush-log-at-trx-commit=2"]).await;
    assert_refused(&service.url(), "exclusion:restart", "innodb_flush_log_at_trx_commit is 2").await;
    assert_met(&service.url(), "fencing:restart").await;
}

pub(super) async fn a_directory_in_memory_lacks_durable_tokens() {
    let directory = tempfile::tempdir_in("/dev/shm").unwrap();
    let url = format!("file:{}/locks", directory.path().display());
    for require in ["fencing:restart", "fencing:durable"] {
        assert_refused(&url, require, "the directory is").await;
    }
    assert_met(&url, "exclusion:restart").await;
}

pub(super) async fn a_failover_needs_a_synchronous_standby() {
    let primary = Server::start(postgres).await.unwrap();
    let url = format!("postgres://postgres@{}/postgres", primary.address());
    let sql =
        |sql: &str| String::from_utf8(psql(primary.address()).args(["-Atc", sql]).output().unwrap().stdout).unwrap();
    let has_standby = |state: &str| sql("SELECT sync_state FROM pg_stat_replication").trim() == state;
    assert_refused(&url, "exclusion:failover", "no standby is connected").await;

    let _standby = Server::start(|port| postgres_standby(port, primary.address())).await.unwrap();
    until(async || has_standby("async")).await;
    assert_refused(&url, "exclusion:failover", "asynchronous standbys: 1 of 1").await;

    sql("ALTER SYSTEM SET synchronous_standby_names = 'standby'");
    sql("SELECT pg_reload_conf()");
    until(async || has_standby("sync")).await;
    assert_met(&url, "exclusion:failover").await;

    sql("ALTER TABLE fencelock.lock_claims SET UNLOGGED");
    assert_refused(&url, "exclusion:failover", "a lock table is unlogged").await;
}

pub(super) async fn a_replica_that_only_the_sentinels_know_gets_a_warning() {
    let group = SentinelGroup::start(Duration::from_secs(600), |setup, _| setup).await.unwrap();
    assert_met(&format!("{}?replicas=2", group.url()), "exclusion:failover").await;
    group.servers()[2].kill().unwrap();
    group.wait_until(0, "INFO replication", |info| info.contains("connected_slaves:1")).await;
    let url = format!("{}?replicas=1", group.url());
    expect("run job true", &url, "exclusion:failover", 0, "may not hold: the sentinels know 2 replicas").await;
}

pub(super) async fn a_failover_needs_confirmations_from_every_redis_replica() {
    let primary = Server::start(redis).await.unwrap();
    let url = |options: &str| format!("redis://{}?{options}", primary.address());
    let _first = add_replica(&primary, 1).await;
    assert_refused(&url("lock_delay=30s"), "exclusion:failover", "on redis, a failover can produce two").await;
    assert_met(&url("replicas=1"), "exclusion:failover").await;

    // A backup that waits for its snapshot does not count as a replica.
    redis_command(&primary, "CONFIG SET repl-diskless-sync-delay 600").await;
    let mut backup = TcpStream::connect(primary.address()).await.unwrap();
    backup.write_all(b"REPLCONF capa eof\r\n").await.unwrap();
    backup.read_exact(&mut [0; "+OK\r\n".len()]).await.unwrap();
    backup.write_all(b"SYNC\r\n").await.unwrap();
    until(async || redis_command(&primary, "INFO replication").await.contains("connected_slaves:2")).await;
    assert_met(&url("replicas=1"), "exclusion:failover").await;
    drop(backup);

    let _second = add_replica(&primary, 2).await;
    assert_refused(&url("replicas=1"), "exclusion:failover", "replicas=1 does not cover all 2").await;
    assert_met(&url("replicas=2"), "exclusion:failover").await;
}

/// A single server is not refused, since it has no replica that could lag or take over.
pub(super) async fn a_single_server_gets_a_warning(kind: Kind) {
    let warning = "\"fencing:consensus\" is required, and may not hold";
    let single = Deployment::start(kind).await;
    expect("doctor", &single.url(), "fencing:consensus", 1, warning).await;
    expect("run job true", &single.url(), "fencing:consensus", 0, if kind == Kind::Etcd { warning } else { "" }).await;
    drop(single);

    let cluster = Deployment::start_with(kind, Options { is_large: true, ..Options::default() }).await.unwrap();
    let mut access = cluster.access.clone();
    access.ports.truncate(1);
    let config = json!({ "url": cluster.url_for(access), "require": "fencing:consensus" }).to_string();
    let (status, output) = Shell::new().run(r#"LOCK_CONFIG="$1" lockctl doctor"#, &config).await;
    assert!(status <= 1 && !output.contains("is required"), "{output}");
}
