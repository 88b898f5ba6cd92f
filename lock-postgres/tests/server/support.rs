use std::net::SocketAddr;

use lock_core::{Attempt, Backend, Claim, Error, Finding, Level, LockClient};
use lock_lab::{Relay, Server, USUAL_TTL, postgres, postgres_standby, psql};
use lock_postgres::{PostgresBackend, PostgresConfig};
use tokio::net::TcpStream;
use tokio::task::spawn_blocking;
use tokio_postgres::{Client, NoTls};

/// Counts the server processes of the clients under test.
pub(crate) const PROCESSES: &str = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'fencelock'";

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

pub(crate) async fn assert_finds(url: &str, check: &str, level: Level, text: &str) {
    let finding = finding(url, check).await;
    assert!(finding.level == level && finding.found.contains(text), "{finding:?}");
}

/// Returns the part of the schema's SQL that precedes the line `end`, with its grants for `app`, and the rest.
pub(crate) fn split_schema(url: &str, end: &str) -> (String, String) {
    let script = config(url).schema_sql(Some("app"));
    let (older, rest) = script.split_at(script.find(&format!("\n{end}")).unwrap());
    let is_defined = |word: &str| !word.starts_with("lock_") || older.contains(word);
    let grants = rest.lines().filter(|line| line.starts_with("GRANT") && line.split([' ', '.', ',']).all(is_defined));
    (format!("{older}{}", String::from_iter(grants)), rest.to_owned())
}

/// Opens a session of the superuser that has executed `sql`.
pub(crate) async fn session(server: &Server, sql: &str) -> Client {
    let stream = TcpStream::connect(server.address()).await.unwrap();
    let (client, connection) = tokio_postgres::Config::new().user("postgres").connect_raw(stream, NoTls).await.unwrap();
    tokio::spawn(connection);
    client.batch_execute(sql).await.unwrap();
    client
}

/// Changes a setting, and waits until new sessions have it. Existing ones get it before their next statement.
pub(crate) async fn set(server: &Server, name: &str, value: &str) {
    sql(server, &format!("ALTER SYSTEM SET {name} = '{value}'")).await;
    sql(server, "SELECT pg_reload_conf()").await;
    until(server, &format!("SELECT current_setting('{name}') = '{value}'")).await;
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
    lock_matrix::until(async || sql(server, condition).await == "t").await;
}
