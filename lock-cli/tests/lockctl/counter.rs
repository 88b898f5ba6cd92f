//! Processes that increment a counter under a file lock.
use std::time::Duration;

use crate::support::Locks;
use crate::support::counter::{PROCESSES, ROUNDS, count};

#[tokio::test]
#[ignore = "takes long: scripts/test --full slow"]
async fn a_counter_comes_out_right() {
    count(&Locks::new(), "30s", |_| false).await.assert_exclusive(PROCESSES * ROUNDS);
}

#[tokio::test]
async fn killed_holders_cost_their_ttl_and_nothing_else() {
    let count = count(&Locks::new(), "1s", |run| run % 10 == 9).await;
    count.assert_exclusive(PROCESSES * ROUNDS * 9 / 10);
    let worst = count.recovery_times.iter().max().unwrap();
    assert!(count.recovery_times.len() >= PROCESSES * ROUNDS / 10 - 1, "{:?}", count.recovery_times);
    assert!(*worst <= Duration::from_secs(2), "{worst:?}");
}
