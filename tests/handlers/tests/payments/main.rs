//! The README's handler keeps the data correct in real axum servers, with default settings and without a fence.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

mod database;
mod instance;
mod traffic;

use std::process::ExitCode;
use std::time::Duration;

use lock_matrix::{Deployment, Kind, Options, Tests};

use crate::database::{Database, Tally};
use crate::instance::{Instance, Pattern, Payment};

const README: Pattern = ["spawn", "drain"];

const SHORT: i32 = 240;
const LONG: i32 = 20_000;

/// A long run is split into this many tests, so that each ends well within the timeout of a test.
const PARTS: i32 = 4;

const SLOW: Payment = Payment { order: 0, request: 1, has_key: true, commit_millis: 3000 };

fn main() -> ExitCode {
    use Kind::{Etcd, Postgres, Redis};

    let mut tests = Tests::default();
    tests.on_each(no_update_is_lost_or_applied_twice).in_ci(&[Redis]);
    for part in 1..=PARTS {
        tests.on_each_with(no_update_is_lost_in_a_long_run, part).only(&[Redis, Etcd, Postgres]);
    }
    tests.on_servers(no_update_is_lost_far_from_the_lock_service);
    tests.on_each(run_and_close_lose_updates).only(&[Redis]).in_ci(&[Redis]);
    tests.on_each(a_retry_during_a_commit_needs_spawn).only(&[Redis]).in_ci(&[Redis]);
    tests.on_each(a_shutdown_during_a_commit_needs_drain).only(&[Redis]).in_ci(&[Redis]);
    tests.run()
}

async fn no_update_is_lost_or_applied_twice(kind: Kind) {
    assert_correct(Deployment::start(kind).await, SHORT).await;
}

async fn no_update_is_lost_in_a_long_run(kind: Kind, _part: i32) {
    assert_correct(Deployment::start(kind).await, LONG / PARTS).await;
}

async fn no_update_is_lost_far_from_the_lock_service(kind: Kind) {
    let options = Options { round_trip: Some(Duration::from_millis(70)), ..Options::default() };
    assert_correct(Deployment::start_with(kind, options).await.unwrap(), SHORT).await;
}

async fn assert_correct(service: Deployment, requests: i32) {
    let database = Database::start().await;
    let events = traffic::run(&service.url(), &database, README, requests).await;
    println!("{events:?}");
    assert_eq!(database.tally().await, Tally { applied: requests.into(), applied_twice: 0, lost_updates: 0 });
    assert!(events.applied_after_disconnect.get() > 0, "no caller has disconnected from a running body");
    assert_eq!(fencelock::connect(&service.url()).await.unwrap().list("").await.unwrap(), []);
}

async fn run_and_close_lose_updates(kind: Kind) {
    let service = Deployment::start(kind).await;
    let database = Database::start().await;
    let events = traffic::run(&service.url(), &database, ["run", "close"], SHORT).await;
    let tally = database.tally().await;
    println!("{events:?}, {tally:?}");
    assert!(tally.lost_updates > 0, "{tally:?}");
}

/// With `run`, the retry checks its idempotency key before the first attempt has committed.
async fn a_retry_during_a_commit_needs_spawn(kind: Kind) {
    let service = Deployment::start(kind).await;
    for (pattern, response, applied_twice) in [(README, "already paid", 0), (["run", "drain"], "paid", 1)] {
        let database = Database::start().await;
        let server = Instance::start(&service.url(), &database.url, pattern).await;
        disconnect_during_commit(&server, &database).await;
        let retry = Payment { commit_millis: 0, ..SLOW };
        assert_eq!(retry.send(server.address()).await.unwrap(), response);
        assert_eq!(database.tally().await.applied_twice, applied_twice, "{pattern:?}");
        server.terminate().await;
    }
}

/// The server's graceful shutdown does not wait for a body whose caller has disconnected.
async fn a_shutdown_during_a_commit_needs_drain(kind: Kind) {
    let service = Deployment::start(kind).await;
    for (pattern, lost_updates) in [(README, 0), (["spawn", "close"], 1)] {
        let database = Database::start().await;
        let old = Instance::start(&service.url(), &database.url, pattern).await;
        let new = Instance::start(&service.url(), &database.url, pattern).await;
        disconnect_during_commit(&old, &database).await;
        let next = Payment { request: 2, commit_millis: 0, ..SLOW };
        let ((), response) = tokio::join!(old.terminate(), next.send(new.address()));
        assert_eq!(response.unwrap(), "paid");
        assert_eq!(database.tally().await, Tally { applied: 2, applied_twice: 0, lost_updates }, "{pattern:?}");
    }
}

async fn disconnect_during_commit(server: &Instance, database: &Database) {
    tokio::select! {
        response = SLOW.send(server.address()) => panic!("the commit was not delayed: {response:?}"),
        () = database.commit_starts(SLOW.request) => {}
    }
}
