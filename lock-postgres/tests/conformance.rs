//! The backend passes the whole suite on a real server, directly and through PgBouncer.
use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;

use lock_conformance::{Entry, Service, Suite};
use lock_core::LockName;
use lock_lab::{Data, Extra, Server, ServerError, pgbouncer, psql, skip_heavy_cases};
use lock_matrix::{Deployment, Kind, Options, Subject};
use lock_postgres::{PostgresBackend, PostgresConfig};
use tokio::net::TcpStream;
use tokio_postgres::{NoTls, Row};

const SUBJECT: Subject<PostgresBackend> = Subject {
    kind: Kind::Postgres,
    open: |url| PostgresConfig::from_url(&url.parse()?).map(PostgresBackend::new),
    lacks: &[],
};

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
    let mut suites = vec![suite("postgres", &UNSAFE_DEFAULTS, Access::Direct)];
    if Extra::enabled() {
        let serializable = &["-c", "default_transaction_isolation=serializable"];
        suites.push(suite(&Extra::POSTGRES.tag("default settings"), &[], Access::Direct));
        suites.push(suite(&Extra::POSTGRES.tag("pgbouncer"), serializable, Access::Pooled));
        suites.push(suite(&Extra::POSTGRES.tag("first procedure"), &[], Access::FirstProcedure));
    } else {
        skip_heavy_cases();
    }
    Suite::run_together(suites)
}

fn suite(name: &str, settings: &'static [&str], access: Access) -> Suite {
    // Two cores can run about 16 cases, which the four suites of the full tier have to share.
    let parallelism = if Extra::enabled() { 4 } else { 16 };
    SUBJECT.suite(name, move || start(settings, access)).with_parallelism(parallelism)
}

async fn start(settings: &[&str], access: Access) -> Result<Service, ServerError> {
    let deployment = Deployment::start_with(Kind::Postgres, Options { settings, ..Options::default() }).await?;
    let direct = deployment.addresses()[0];
    let service = match access {
        Access::Direct => SUBJECT.service(&deployment, ""),
        Access::Pooled => {
            let pooler = Server::start(|port| pgbouncer(port, direct)).await?;
            let url = |address| format!("postgres://postgres@{address}");
            SUBJECT.service_at(url(pooler.address()), move |route| url(route(pooler.address())))
        }
        Access::FirstProcedure => {
            let schema = PostgresConfig::new([("unused", 1)], "unused").schema_sql(None);
            let created = psql(direct).args(["-c", &schema, "-c", "DROP PROCEDURE fencelock.lock_execute_v2"]).status();
            assert!(created.expect("failed to run psql").success());
            SUBJECT.service(&deployment, "create_schema=false")
        }
    };
    Ok(service
        .with_evict(move |name| async move {
            query(direct, "DELETE FROM fencelock.lock_claims WHERE name = $1 AND token IS NOT NULL", &name).await;
        })
        .with_look(move |name| async move {
            let sql = "SELECT date_part('epoch', expires_at - now()) FROM fencelock.lock_claims \
                       WHERE name = $1 AND ticket IS NOT NULL AND expires_at > now()";
            let entry = |row: &Row| Entry::new().with_remaining(Duration::from_secs_f64(row.get(0)));
            query(direct, sql, &name).await.iter().map(entry).collect()
        })
        .with_restart(move || deployment.restart(Data::Kept)))
}

async fn query(address: SocketAddr, sql: &str, name: &LockName) -> Vec<Row> {
    let stream = TcpStream::connect(address).await.expect("failed to connect");
    let mut config = tokio_postgres::Config::new();
    config.user("postgres").options(r"-c default_transaction_isolation=read\ committed");
    let (client, connection) = config.connect_raw(stream, NoTls).await.expect("failed to authenticate");
    tokio::spawn(connection);
    client.query(sql, &[&name.as_str().as_bytes()]).await.expect("the statement failed")
}
