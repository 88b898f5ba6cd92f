//! The store of `docs/writing-a-backend.md` passes the newest suite.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

mod store;

use std::process::ExitCode;

use lock_conformance::{Case, Need, Service, Suite, cases};
use lock_lab::{Extra, POSTGRES, Server, postgres, psql};
use lock_record::RecordBackend;
use sqlx::postgres::PgPoolOptions;
use tokio::runtime::Runtime;

use crate::store::{SCHEMA, SqlStore};

fn main() -> ExitCode {
    if !Extra::enabled() {
        println!("skipped: run scripts/test --full slow");
        return ExitCode::SUCCESS;
    }
    let missing = [Need::Fifo, Need::PushedLoss, Need::PushedWakeup];
    let skips = cases().filter(|case| case.needs().iter().any(|need| missing.contains(need))).map(Case::name);
    let suite =
        Suite::starting(Extra::SLOW.tag("example"), || POSTGRES.reason_to_skip().map_or_else(|| Ok(start()), Err));
    suite.with_version(Suite::VERSION).with_processes(backend).with_parallelism(4).with_expected_skips(skips).run()
}

fn backend(url: &str) -> RecordBackend<SqlStore> {
    // Without these timers, a pool can be created outside a runtime.
    let pool = PgPoolOptions::new().idle_timeout(None).max_lifetime(None).connect_lazy(url).unwrap();
    RecordBackend::new(SqlStore(pool))
}

fn start() -> Service {
    let server = Runtime::new().unwrap().block_on(Server::start(postgres)).unwrap();
    assert!(psql(server.address()).args(["-c", SCHEMA]).status().unwrap().success());
    let url = |server: &Server| format!("postgres://postgres@{}/postgres?sslmode=disable", server.address());
    let address = url(&server);
    Service::new(move || backend(&url(&server))).with_address(address)
}
