use std::net::SocketAddr;
use std::time::Duration;

use lock_core::{Attempt, Backend, Claim, Error, Finding, LockClient};
use lock_lab::{Relay, Server, USUAL_TTL, postgres, postgres_standby, psql, soon};
use lock_postgres::{PostgresBackend, PostgresConfig};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

pub(crate) async fn start(args: &[&str]) -> Server {
    Server::start(|port| postgres(port).with_args(args)).await.unwrap()
}

/// Starts a standby that streams through the returned relay.
pub(crate) async fn start_standby(primary: &Server) -> (Server, Relay) {
    let replication = Relay::to(primary.address()).await.unwrap();
    let standby = Server::start(|port| postgres_standby(port, replication.address())).await.unwrap();
    until(primary, "SELECT count(*) = 1 FROM pg_stat_replication WHERE replay_lsn >= pg_current_wal_flush_lsn()").await;
    (standby, replication)
}

pub(crate) fn url(address: SocketAddr, options: &str) -> String {
    format!("postgres://postgres@{address}/postgres{options}")
}

pub(crate) fn config(url: &str) -> PostgresConfig {
    PostgresConfig::from_url(&url.parse().unwrap()).unwrap()
}

pub(crate) fn open(url: &str) -> PostgresBackend {
    PostgresBackend::new(config(url))
}

pub(crate) fn client(url: &str) -> LockClient {
    LockClient::new(open(url))
}

pub(crate) fn claim(name: &str) -> Claim {
    Claim::new(name.parse().unwrap(), USUAL_TTL)
}

/// Acquires and releases a lock with a new client.
pub(crate) async fn try_lock(url: &str) -> Result<(), Error> {
    Claim::on_trial().try_out(&open(url)).await
}

pub(crate) async fn is_held(backend: &PostgresBackend, name: &str) -> bool {
    matches!(backend.try_acquire(&claim(name)).await.unwrap(), Attempt::Contended(_))
}

pub(crate) async fn finding(url: &str, check: &str) -> Finding {
    let findings = open(url).preflight(USUAL_TTL).await;
    findings.iter().find(|finding| finding.check == check).unwrap_or_else(|| panic!("{findings:#?}")).clone()
}

/// Executes SQL as the superuser, and returns its output.
pub(crate) async fn sql(server: &Server, sql: &str) -> String {
    let mut command = psql(server.address());
    command.args(["-c", sql]);
    let output = spawn_blocking(move || command.output()).await.unwrap().unwrap();
    assert!(output.status.success(), "{sql}: {output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

pub(crate) async fn until(server: &Server, condition: &str) {
    soon(async {
        while sql(server, condition).await != "t" {
            sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}
