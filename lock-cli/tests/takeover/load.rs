//! Default settings, many locks, and a round trip of 70 ms.
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{Clock, LockClient, LockGuard};
use lock_matrix::{Deployment, Kind, Options};
use serde_json::json;

use super::connect;
use crate::support::{TEST_TIMEOUT, within};

const LOCKS: usize = 100;

/// The default TTL.
const DELAY: Duration = Duration::from_secs(30);

async fn acquire_all(locks: &LockClient) -> Vec<LockGuard> {
    join_all((0..LOCKS).map(async |number| locks.lock(format!("job/{number}")).await.unwrap())).await
}

pub(super) async fn many_distant_locks_are_handed_over_and_taken_over(kind: Kind) {
    let options = Options { round_trip: Some(Duration::from_millis(70)), ..Options::default() };
    let service = Deployment::start_with(kind, options).await.unwrap();
    let config = json!({ "url": service.url(), "takeover_delay": DELAY.as_secs() });
    let first = connect(config.clone()).await;
    let second = connect(config).await;
    let guards = acquire_all(&first).await;

    // A delayed acquisition would exceed this limit.
    let releases = join_all(guards.into_iter().map(async |guard| guard.finish().await.unwrap()));
    let (held, _) = within(DELAY, async { tokio::join!(acquire_all(&second), releases) }).await;

    let started = Clock::system().now();
    let takeovers = held.iter().map(async |old| {
        let lock = first.lock(old.name().as_str());
        lock.force_release(None).await.unwrap();
        let guard = lock.await.unwrap();
        assert!(!old.is_held() && Clock::system().now() >= started + DELAY);
        guard.finish().await.unwrap();
    });
    within(DELAY + TEST_TIMEOUT, join_all(takeovers)).await;
}
