//! The backend passes the whole suite on a real server, directly and through PgBouncer.
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use lock_conformance::{Entry, Service, Suite};
use lock_core::LockName;
use lock_lab::{Data, Extra, PGBOUNCER, POSTGRES, Program, Server, link, pgbouncer, postgres, psql};
use lock_postgres::{PostgresBackend, PostgresConfig};
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio_postgres::{NoTls, Row};

/// The defaults under which a naive backend grants a lock twice, or loses it in a crash.
const UNSAFE_DEFAULTS: [&str; 4] =
    ["-c", "default_transaction_isolation=repeatable read", "-c", "synchronous_commit=off"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    Direct,
    Pooled,
    /// The schema lacks the second procedure, and the clients may not add it.
    FirstProcedure,
}

fn main() -> ExitCode {
    let mut suites = vec![suite("postgres", POSTGRES, || start(&UNSAFE_DEFAULTS, Access::Direct))];
    if Extra::enabled() {
        let serializable = ["-c", "default_transaction_isolation=serializable"];
        suites.push(suite(&Extra::POSTGRES.tag("default settings"), POSTGRES, || start(&[], Access::Direct)));
        suites.push(suite(&Extra::POSTGRES.tag("pgbouncer"), PGBOUNCER, move || start(&serializable, Access::Pooled)));
        suites.push(suite(&Extra::POSTGRES.tag("first procedure"), POSTGRES, || start(&[], Access::FirstProcedure)));
    }
    Suite::run_together(suites)
}

fn suite(name: &str, program: Program, start: impl Fn() -> Result<Service, String> + Send + Sync + 'static) -> Suite {
    Suite::starting(name, move || program.reason_to_skip().map_or_else(&start, Err))
        .with_processes(backend)
        .with_expected_skips([""; 0])
        .with_parallelism(16)
        .with_version(Suite::VERSION)
}

fn backend(url: &str) -> PostgresBackend {
    let config = PostgresConfig::from_url(&url.parse().expect("the URL is valid"));
    PostgresBackend::new(config.expect("the options are valid"))
}

fn start(args: &[&str], access: Access) -> Result<Service, String> {
    let is_pooled = access == Access::Pooled;
    let options = if access == Access::FirstProcedure { "?create_schema=false" } else { "" };
    let url = move |address: SocketAddr| format!("postgres://postgres@{address}{options}");
    let servers = Runtime::new().expect("failed to build a tokio runtime").block_on(async {
        let server = Server::start(|port| postgres(port).with_args(args)).await?;
        let pooler =
            if is_pooled { Some(Server::start(|port| pgbouncer(port, server.address())).await?) } else { None };
        Ok((server, pooler))
    });
    let servers = Arc::new(servers.map_err(|error: lock_lab::ServerError| error.to_string())?);
    let direct = servers.0.address();
    if access == Access::FirstProcedure {
        let schema = PostgresConfig::new([("unused", 1)], "unused").schema_sql(None);
        let created = psql(direct).args(["-c", &schema, "-c", "DROP PROCEDURE fencelock.lock_execute_v2"]).status();
        assert!(created.expect("failed to run psql").success());
    }
    let address = servers.1.as_ref().map_or(direct, Server::address);
    Ok(Service::new(move || backend(&url(address)))
        .with_address(url(address))
        .with_link(move || {
            let (address, set) = link(address);
            (backend(&url(address)), set)
        })
        .with_evict(move |name| async move {
            query(direct, "DELETE FROM fencelock.lock_claims WHERE name = $1 AND token IS NOT NULL", &name).await;
        })
        .with_look(move |name| async move {
            let sql = "SELECT date_part('epoch', expires_at - now()) FROM fencelock.lock_claims \
                       WHERE name = $1 AND ticket IS NOT NULL AND expires_at > now()";
            let entry = |row: &Row| Entry::new().with_remaining(Duration::from_secs_f64(row.get(0)));
            query(direct, sql, &name).await.iter().map(entry).collect()
        })
        .with_restart(move || {
            let servers = Arc::clone(&servers);
            async move { servers.0.restart(Data::Kept).await.expect("failed to restart the server") }
        }))
}

async fn query(address: SocketAddr, sql: &str, name: &LockName) -> Vec<Row> {
    let stream = TcpStream::connect(address).await.expect("failed to connect");
    let mut config = tokio_postgres::Config::new();
    config.user("postgres").options(r"-c default_transaction_isolation=read\ committed");
    let (client, connection) = config.connect_raw(stream, NoTls).await.expect("failed to authenticate");
    tokio::spawn(connection);
    client.query(sql, &[&name.as_str().as_bytes()]).await.expect("the statement failed")
}
