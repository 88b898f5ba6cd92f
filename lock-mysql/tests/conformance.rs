//! The backend passes the whole suite on MariaDB, or on the server in `LOCK_TEST_MYSQLD`.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::SystemTime;

use lock_conformance::{Entry, Need, Service, Suite};
use lock_core::{Clock, LockName};
use lock_lab::{Data, Extra, ServerError, skip_heavy_cases};
use lock_matrix::{Deployment, Kind, Options, StoreSubject};
use lock_mysql::{MySqlConfig, TableStore};
use lock_record::Record;
use sqlx::{Connection, MySqlConnection, query, query_scalar};

const SUBJECT: StoreSubject<TableStore> = StoreSubject {
    kind: Kind::MySql,
    open: |url| MySqlConfig::from_url(&url.parse()?).map(TableStore::from),
    lacks: &[Need::Fifo, Need::PushedLoss, Need::PushedWakeup],
};

/// None of these may affect a lock.
const UNUSUAL_SETTINGS: [&str; 6] = [
    "--autocommit=0",
    "--character-set-server=latin1",
    "--default-storage-engine=MyISAM",
    "--default-time-zone=-09:30",
    "--sql-mode=ANSI,NO_BACKSLASH_ESCAPES,HIGH_NOT_PRECEDENCE",
    "--transaction-isolation=READ-UNCOMMITTED",
];

/// Whether a suite runs the cases that restart the server.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Restarts {
    Skipped,
    Tested,
}

fn main() -> ExitCode {
    let mut suites = vec![suite("mysql", &UNUSUAL_SETTINGS, Restarts::Skipped)];
    if Extra::enabled() {
        // A restart of MySQL takes longer than the usual TTLs of the suite.
        suites.push(suite(&Extra::MYSQL.tag("default settings"), &[], Restarts::Tested).with_time_scale(2.0));
    } else {
        skip_heavy_cases();
    }
    Suite::run_together(suites)
}

fn url(address: SocketAddr) -> String {
    format!("mysql://root@{address}/shop")
}

fn suite(name: &str, settings: &'static [&str], restarts: Restarts) -> Suite {
    SUBJECT.suite(name, move || start(settings, restarts)).with_parallelism(8)
}

async fn start(settings: &'static [&str], restarts: Restarts) -> Result<Service, ServerError> {
    let deployment = Deployment::start_with(Kind::MySql, Options { settings, ..Options::default() }).await?;
    let address = deployment.addresses()[0];
    let linked = deployment.clone();
    let service = SUBJECT
        .service(deployment.url().replace("/shop", "/missing"), move |route| linked.url_via("", route))
        .with_evict(move |name| evict(address, name))
        .with_look(move |name| entries(address, name));
    Ok(if restarts == Restarts::Tested {
        service.with_restart(move || deployment.restart(Data::Kept))
    } else {
        service
    })
}

async fn evict(address: SocketAddr, name: LockName) {
    let mut connection = MySqlConnection::connect(&url(address)).await.unwrap();
    query("SET autocommit = 1").execute(&mut connection).await.unwrap();
    let delete = query("DELETE FROM fencelock_records WHERE kind = 'lock' AND name = ?");
    delete.bind(name.as_str().as_bytes()).execute(&mut connection).await.unwrap();
}

async fn entries(address: SocketAddr, name: LockName) -> Vec<Entry> {
    let mut connection = MySqlConnection::connect(&url(address)).await.unwrap();
    let select = query_scalar::<_, Vec<u8>>("SELECT record FROM fencelock_records WHERE kind = 'lock' AND name = ?");
    let record = match select.bind(name.as_str().as_bytes()).fetch_one(&mut connection).await {
        Err(sqlx::Error::RowNotFound) => return Vec::new(),
        Err(error) if error.to_string().contains("doesn't exist") => return Vec::new(),
        text => Record::decode(str::from_utf8(&text.unwrap()).unwrap()).unwrap(),
    };
    let deadlines = record.holders.iter().map(|entry| entry.deadline).chain(record.waiters().map(|(_, end)| end));
    let remaining = deadlines.filter_map(|deadline| SystemTime::from(deadline).duration_since(Clock::wall()).ok());
    remaining.map(|remaining| Entry::new().with_remaining(remaining)).collect()
}
