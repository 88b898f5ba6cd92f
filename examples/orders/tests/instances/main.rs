//! Runs two instances of the service on real servers.
mod collector;
mod instance;
mod operating;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

use futures_util::future::join_all;
use lock_lab::{ETCD, POSTGRES, REDIS, Server, etcd, postgres, redis, run_tests_with, tests};
use sqlx::{PgPool, PgTransaction};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

use crate::instance::{Instance, Response, until};

/// The orders that both instances change concurrently.
const BUSY: [i64; 3] = [1, 2, 3];

/// The order of the request that is paused between its read and its write.
const PAUSED: i64 = 4;

const ITEM: i32 = 1;
const PRICE: i64 = 3;

fn main() -> ExitCode {
    let [on_redis, on_etcd] = tests![the_service_works_with_locks_on_redis, the_service_works_with_locks_on_etcd];
    let program = |locks| Some(if POSTGRES.reason_to_skip().is_some() { POSTGRES } else { locks });
    let [errors] = tests![errors_at_startup_are_readable_and_contain_no_password];
    let [operating] = tests![operating::a_collector_receives_the_spans_of_locks_and_the_probes_differ];
    run_tests_with([(program(REDIS), on_redis), (program(REDIS), operating), (program(ETCD), on_etcd), (None, errors)])
}

async fn the_service_works_with_locks_on_redis() {
    let server = Server::start(redis).await.unwrap();
    check_service(&format!("redis://{}", server.address())).await;
}

async fn the_service_works_with_locks_on_etcd() {
    let [server] = Server::start_together(|[client, peer]| etcd([client], [peer])).await.unwrap();
    check_service(&format!("etcd://{}", server.address())).await;
}

async fn errors_at_startup_are_readable_and_contain_no_password() {
    let config = include_str!("../../orders.toml").replace("redis://localhost", "nowhere:").replace(":9090", ":0");
    for (old, new, expected) in [
        ("3600", "\"hunter2\"", "Error: /dev/stdin:6: invalid type: string"),
        ("/postgres\"", "/postgres?sslpassword=hunter2\"", "Error: invalid lock URL: unknown scheme"),
    ] {
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", r#"printf %s "$1" | "$0" /dev/stdin 2>&1"#, env!("CARGO_BIN_EXE_order-service")]);
        let output = String::from_utf8(shell.arg(config.replace(old, new)).output().unwrap().stdout).unwrap();
        assert!(output.starts_with(expected) && !output.contains("hunter2"), "{output}");
    }
}

async fn check_service(locks: &str) {
    let server = Server::start(postgres).await.unwrap();
    let url = format!("postgres://postgres@{}/postgres", server.address());
    let database = PgPool::connect(&url).await.unwrap();
    let started = Instant::now();
    let a = Instance::start(&url, locks).await;
    until(async || a.metric("lock_leading").await == 1.0).await;
    let b = Instance::start(&url, locks).await;

    a_pause_loses_no_update_and_rejects_only_stale_requests(&database, &a, &b).await;

    until(async || [a.metric("lock_leading").await, b.metric("lock_leading").await] == [0.0, 1.0]).await;
    let revenue = number(&database, "SELECT sum(total)::bigint FROM orders").await;
    until(async || number(&database, "SELECT revenue FROM dashboard").await == revenue).await;
    until(async || number(&database, "SELECT max(revenue) FROM reports").await == revenue).await;
    // The first and the last period may be partial.
    let reports = number(&database, "SELECT count(*) FROM reports").await;
    assert!(reports <= started.elapsed().as_secs().cast_signed() + 2, "{reports} reports in {:?}", started.elapsed());
    assert_eq!(a.add(1, 99).await.status, 404);

    a_database_failure_before_the_commit_is_an_outage(&database, &a).await;

    a_shutdown_finishes_the_open_request(&database, &a).await;
    a_shutdown_does_not_wait_for_a_stalled_client_without_limit(&b).await;
    assert_eq!(fencelock::connect(locks).await.unwrap().list("").await.unwrap(), []);
}

async fn a_pause_loses_no_update_and_rejects_only_stale_requests(database: &PgPool, a: &Instance, b: &Instance) {
    // For each order, the totals in the responses.
    let totals = RefCell::new(BTreeSet::new());
    let unknown_outcomes = Cell::new(0);
    let has_resumed = Cell::new(false);
    let is_pausing = Cell::new(false);
    let add = async |instance: &Instance, order| {
        let began_before_resume = !has_resumed.get();
        let Response { status, body } = instance.add(order, ITEM).await;
        let was_paused = std::ptr::eq(instance, a) && began_before_resume && is_pausing.get();
        match status {
            200 => {
                let total: i64 = body.parse().unwrap();
                let is_new_total = totals.borrow_mut().insert((order, total));
                assert!(is_new_total, "lost update: {body}");
            }
            409 | 503 if was_paused => {}
            // PostgreSQL has ended the transaction in which the instance was paused.
            500 if was_paused => unknown_outcomes.set(unknown_outcomes.get() + 1),
            _ => panic!("a valid request for order {order} failed: {body}"),
        }
        status
    };
    let client = async |instance, order| {
        let mut requests_after_resume = 0;
        while requests_after_resume < 5 {
            if has_resumed.get() {
                requests_after_resume += 1;
            }
            add(instance, order).await;
            sleep(Duration::from_millis(100)).await;
        }
    };
    let clients = join_all([a, a, b, b].into_iter().flat_map(|instance| BUSY.map(|order| client(instance, order))));
    let pause = async {
        until(async || totals.borrow().len() >= 30).await;
        let barrier = block_requests_after_their_read(database).await;
        let overtake = async {
            // Each order's lock admits one request.
            until(async || blocked_requests(database).await == BUSY.len() + 1).await;
            is_pausing.set(true);
            a.server.stop().unwrap();
            barrier.commit().await.unwrap();
            // These wait until the leases of `a` have expired.
            join_all([PAUSED, PAUSED].into_iter().chain(BUSY).map(|order| add(b, order))).await;
            until(async || b.metric("lock_leading").await == 1.0).await;
            a.server.continue_().unwrap();
            has_resumed.set(true);
        };
        let (status, ()) = tokio::join!(add(a, PAUSED), overtake);
        assert_eq!(status, 409);
    };
    tokio::join!(clients, pause);

    let stored: Vec<(i64, i64)> = sqlx::query_as("SELECT id, total FROM orders").fetch_all(database).await.unwrap();
    assert!(stored.contains(&(PAUSED, 2 * PRICE)), "{stored:?}");
    let items: usize = stored.iter().map(|(_, total)| usize::try_from(total / PRICE).unwrap()).sum();
    let added = totals.borrow().len();
    assert!((added..=added + unknown_outcomes.get()).contains(&items), "{added} items were added: {stored:?}");
    assert!(a.metric("lock_losses_total").await >= 2.0);
    assert_eq!(b.metric("lock_losses_total").await, 0.0);
}

async fn a_shutdown_finishes_the_open_request(database: &PgPool, instance: &Instance) {
    let barrier = block_requests_after_their_read(database).await;
    let shut_down = async {
        until(async || blocked_requests(database).await == 1).await;
        instance.terminate();
        until(async || TcpStream::connect(instance.server.address()).await.is_err()).await;
        barrier.commit().await.unwrap();
    };
    let (response, ()) = tokio::join!(instance.add(1, ITEM), shut_down);
    assert_eq!(response.status, 200);
    let output = instance.output_at_exit().await;
    assert!(!output.contains("Error:") && !output.contains("panicked"), "{output}");
}

async fn a_shutdown_does_not_wait_for_a_stalled_client_without_limit(instance: &Instance) {
    let mut stalled = TcpStream::connect(instance.server.address()).await.unwrap();
    stalled.write_all(b"POST /orders/1/items/1 HTTP/1.1\r\n").await.unwrap();
    // The server accepts connections in order.
    assert_eq!(instance.add(1, ITEM).await.status, 200);
    instance.terminate();
    until(async || instance.metric("lock_leading").await == 0.0).await;
    let output = instance.output_at_exit().await;
    assert!(output.contains("did not finish within 10 s"), "{output}");
}

async fn a_database_failure_before_the_commit_is_an_outage(database: &PgPool, instance: &Instance) {
    let barrier = block_requests_after_their_read(database).await;
    let disconnect = async {
        until(async || blocked_requests(database).await == 1).await;
        let terminate = "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE wait_event = 'relation'";
        assert_eq!(number(database, terminate).await, 1);
    };
    let (response, ()) = tokio::join!(instance.add(1, ITEM), disconnect);
    assert_eq!(response.status, 503);
    barrier.commit().await.unwrap();
}

async fn block_requests_after_their_read(database: &PgPool) -> PgTransaction<'static> {
    let mut barrier = database.begin().await.unwrap();
    sqlx::query("LOCK prices").execute(&mut *barrier).await.unwrap();
    barrier
}

async fn blocked_requests(database: &PgPool) -> usize {
    number(database, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'relation'").await.try_into().unwrap()
}

async fn number(database: &PgPool, query: &'static str) -> i64 {
    sqlx::query_scalar(query).fetch_one(database).await.unwrap()
}
