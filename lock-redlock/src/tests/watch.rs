//! Which servers a client watches, and when it wakes.
use lock_core::{Backend, Mode, Place, Watching};
use tokio::time::timeout;

use super::stub::{Call, ROUND_TRIP, Stub, backend, three};
use super::{MAX_TTL, claim, grant, name, timed};

#[tokio::test(start_paused = true)]
async fn only_a_queued_waiter_watches_the_queues_server_alone() {
    for (what, place, watched) in [
        (Watching::Turn, Some("queued"), 1),
        (Watching::Turn, Some("queued intent"), 1),
        (Watching::Turn, Some(" intent"), 3),
        (Watching::Turn, None, 3),
        (Watching::Grant, Some("queued"), 3),
    ] {
        let servers = three(Stub::new);
        let mut claim = claim();
        claim.place = place.map(Place::new);
        backend(&servers).watch(&claim, what).await;
        assert_eq!(Vec::from_iter(servers.iter().flat_map(Stub::calls)), vec![Call::Watch; watched], "{place:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_waiting_writer_is_delayed_and_only_after_it_has_missed_a_release() {
    fastrand::seed(1);
    for (may_queue, mode, is_delayed) in
        [(true, Mode::Exclusive, true), (false, Mode::Exclusive, false), (true, Mode::Shared, false)]
    {
        let backend = backend(&three(Stub::new));
        let mut claim = claim();
        claim.may_queue = may_queue;
        claim.mode = mode;
        let ((), first) = timed(backend.watch(&claim, Watching::Turn)).await;
        let ((), second) = timed(backend.watch(&claim, Watching::Turn)).await;
        assert_eq!((first, second > ROUND_TRIP), (ROUND_TRIP, is_delayed), "{may_queue}, {mode:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_observer_is_woken_only_by_the_release_of_a_holder() {
    let backend = backend(&three(Stub::new));
    let ((), elapsed) = timed(backend.watch_holder(&name(), Some(&grant(1, 5).holder(name())))).await;
    assert_eq!(elapsed, ROUND_TRIP);
    timeout(MAX_TTL, backend.watch_holder(&name(), None)).await.unwrap_err();
}
