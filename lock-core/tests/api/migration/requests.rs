//! What the migration's backend sends to each service, and how it combines their responses.
use std::sync::atomic::Ordering;

use lock_core::{Attempt, Backend, Claim, ErrorKind, FencingToken, LockClient, Op, Place, Timeouts};

use super::services::{Services, Side, TTL, acquire, name, waiter};
use super::spy::{Spy, migrate};
use crate::scripted::locked;

#[tokio::test(start_paused = true)]
async fn each_service_receives_only_its_own_tokens_and_places() {
    let (backend, services) = migrate(Default::default());
    let mut trial = Claim::on_trial();
    trial.above = FencingToken::new(100).ok();
    trial.try_out(&services[0].locks).await.unwrap();
    for _ in 0..2 {
        let mut claim = waiter();
        acquire(&backend, &mut claim).await;
        backend.release(&claim).await.unwrap();
    }
    for (service, first) in services.iter().zip([102, 1]) {
        let [first, second] = [first, first + 1].map(|token| FencingToken::new(token).ok());
        let [granted, extended] = ["granted", "extended"].map(|place| Some(Place::new(place)));
        let claims = locked(&service.claims);
        let received = Vec::from_iter(claims.iter().map(|claim| (claim.token, claim.above, &claim.place)));
        // Each claim is acquired, confirmed and released.
        assert_eq!(received[..3], [(None, None, &None), (first, None, &granted), (first, None, &extended)]);
        assert_eq!(received[3..], [(None, first, &None), (second, first, &granted), (second, first, &extended)]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_acquire_has_no_effect_only_if_the_claim_cannot_be_on_the_new_service() {
    for (kind, is_unsure, is_queued, has_no_effect) in [
        (ErrorKind::Denied, false, false, true),
        (ErrorKind::Unavailable, false, false, false),
        (ErrorKind::Denied, true, false, false),
        (ErrorKind::Denied, false, true, false),
    ] {
        let services = Services::new().await;
        let backend = services.backend();
        let _outsider = services.new.hold_elsewhere("a").await;
        let mut claim = waiter();
        claim.unsure = is_unsure;
        if is_queued {
            acquire(&backend, &mut claim).await;
        }
        services.new.fail_next(Op::TryAcquire, kind);
        let error = backend.try_acquire(&claim).await.unwrap_err();
        assert_eq!(error.had_no_effect(), has_no_effect, "{kind}, {claim:?}");
        // After an error with a possible effect, releasing the claim is left to the caller.
        assert_eq!(services.held().await, [!has_no_effect, true], "{kind}, {claim:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn two_failures_are_retryable_or_have_an_effect_if_either_does() {
    use ErrorKind::{Denied, Unavailable, Unexpected};

    for (old, new, kind, has_no_effect) in [
        (Denied, Denied, Denied, true),
        (Denied, Unavailable, Unavailable, false),
        (Unavailable, Denied, Unavailable, false),
        (Unexpected, Denied, Denied, false),
    ] {
        let services = Services::new().await;
        services.old.fail_next(Op::Release, old);
        services.new.fail_next(Op::Release, new);
        let error = services.backend().release(&waiter()).await.unwrap_err();
        assert_eq!((error.kind(), error.had_no_effect()), (kind, has_no_effect), "{old}, {new}");
    }
}

#[tokio::test(start_paused = true)]
async fn it_is_a_deadlock_only_if_the_holder_on_the_new_service_waits_on_the_old_one() {
    let services = Services::new().await;
    let backend = services.backend();
    let swapped = waiter();
    services.new.try_acquire(&swapped).await.unwrap();
    let mut claim = waiter();
    acquire(&backend, &mut claim).await;
    services.old.try_acquire(&waiter()).await.unwrap();
    assert!(matches!(backend.try_acquire(&claim).await, Ok(Attempt::Contended(_))));

    services.old.try_acquire(&swapped).await.unwrap();
    let error = backend.try_acquire(&claim).await.unwrap_err();
    assert!(error.is_retryable() && error.to_string().starts_with("deadlock"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn reading_a_watermark_writes_only_a_copy_that_is_behind() {
    for (stored, writes) in [([5, 7], [1, 0]), ([7, 5], [0, 1]), ([7, 7], [0, 0])] {
        let services = Services::new().await;
        let sides = Side::BOTH.map(|side| services.side(side));
        for (service, value) in sides.iter().zip(stored) {
            service.raise_watermark(&name("job"), value).await.unwrap();
        }
        assert_eq!(services.backend().raise_watermark(&name("job"), 0).await.unwrap(), 7);
        assert_eq!(sides.map(|service| service.calls(Op::RaiseWatermark) - 1), writes);
        for service in sides {
            assert_eq!(service.raise_watermark(&name("job"), 0).await.unwrap(), 7);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejection_counts_as_a_response_and_an_outage_does_not() {
    let (backend, [_, new]) = migrate(["old:1", "new:1"].map(|address| Spy { address, ..Spy::default() }));
    for (kind, unresponsive, addresses) in [
        (ErrorKind::Unavailable, Some("new service"), vec!["new:1"]),
        (ErrorKind::Denied, None, vec!["old:1", "new:1"]),
    ] {
        new.locks.fail_next(Op::ReadWatermark, kind);
        backend.raise_watermark(&name("job"), 0).await.unwrap_err();
        assert_eq!(backend.unresponsive_service(), unresponsive);
        assert_eq!(backend.server_addresses(), addresses);
    }
}

#[tokio::test(start_paused = true)]
async fn the_timeouts_and_a_close_reach_both_services() {
    let (backend, services) = migrate(Default::default());
    let mut timeouts = Timeouts::default();
    timeouts.op_timeout = TTL;
    backend.set_timeouts(timeouts);
    backend.close().await;
    for service in services {
        assert_eq!(*locked(&service.timeouts), timeouts);
        assert!(service.is_closed.load(Ordering::Relaxed));
    }
}

#[tokio::test(start_paused = true)]
async fn either_service_can_need_a_connection_but_independent_watches_need_both() {
    for (flags, needs_connection, has_independent_watches) in [
        ([false, false], false, false),
        ([true, false], true, false),
        ([false, true], true, false),
        ([true, true], true, true),
    ] {
        let spy = |flag| Spy { needs_connection: flag, has_independent_watches: flag, ..Spy::default() };
        let (backend, _) = migrate(flags.map(spy));
        assert_eq!(backend.needs_connection(), needs_connection, "{flags:?}");
        assert_eq!(backend.has_independent_watches(), has_independent_watches, "{flags:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_listing_reads_each_service_once_whatever_the_size_of_its_pages() {
    let (backend, [old, new]) = migrate([Spy::default(), Spy { has_small_pages: true, ..Spy::default() }]);
    for (service, names) in [(&old, ["b", "c", "e"]), (&new, ["a", "c", "d"])] {
        for lock in names {
            service.try_acquire(&Claim::new(name(lock), TTL)).await.unwrap();
        }
    }
    let listed = LockClient::new(backend).list("").await.unwrap();
    assert_eq!(Vec::from_iter(listed.iter().map(|holder| holder.name.as_str())), ["a", "b", "c", "d", "e"]);
    assert_eq!([old, new].map(|service| service.locks.calls(Op::List)), [1, 4]);
}
