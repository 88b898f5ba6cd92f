//! A change of a count wakes the task that waits for it.
use std::pin::pin;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::join_all;

use crate::keeper::registry::Registry;
use crate::keeper::release_limit::ReleaseLimit;
use crate::keeper::takeovers::Takeovers;

#[test]
fn a_client_is_holding_from_its_first_hold_until_its_last_has_ended() {
    let registry = Arc::<Registry>::default();
    let mut holding = pin!(registry.wait_until_holding());
    assert!(holding.as_mut().now_or_never().is_none());
    let first = registry.count_hold();
    assert!(holding.now_or_never().is_some());
    let second = registry.count_hold();
    drop(first);
    assert!(registry.is_holding());
    drop(second);
    assert!(!registry.is_holding());
}

#[tokio::test(start_paused = true)]
async fn the_end_of_the_takeovers_completes_with_the_last_one() {
    let takeovers = Takeovers::default();
    let mut running = vec![takeovers.count(), takeovers.count()];
    let mut end = pin!(takeovers.end());
    while !running.is_empty() {
        assert!(end.as_mut().now_or_never().is_none());
        running.pop();
    }
    assert!(end.now_or_never().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_release_at_the_limit_starts_as_soon_as_another_has_ended() {
    let limit = ReleaseLimit::default();
    let mut permits = join_all((0..1024).map(|_| limit.acquire())).await;
    tokio::task::yield_now().await;
    let mut next = pin!(limit.acquire());
    assert!(next.as_mut().now_or_never().is_none());
    permits.pop();
    assert!(next.now_or_never().is_some());
}
