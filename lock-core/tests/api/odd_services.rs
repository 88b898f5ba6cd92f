//! How the core handles unusual responses from a service. Under a paused clock.

use std::sync::atomic::Ordering;
use std::time::Duration;

use lock_core::{Attempt, Clock, Contention, Error, ErrorKind, Extension, LeaseState, LossReason, Op, Release};
use tokio::time::{Instant, sleep, sleep_until};

use crate::scripted::*;

#[tokio::test(start_paused = true)]
async fn a_granted_ttl_below_the_requested_one_shortens_the_lease() {
    let (service, client) = Scripted::default().client();
    service.will_attempt(Ok(grant(1, TTL / 2)));
    let guard = client.lock("a").ttl(TTL).auto_extend(false).acquire().await.unwrap();
    assert_eq!(guard.ttl(), TTL / 2);
    let start = Instant::now();
    guard.lost().await;
    assert_eq!(start.elapsed(), TTL / 2 - TTL / 2 / 500 - Duration::from_millis(2));
}

#[tokio::test(start_paused = true)]
async fn a_grant_below_the_shortest_ttl_can_be_extended_by_the_same() {
    let (service, client) = Scripted::default().client();
    let shortest = client.capabilities().ttl_min;
    service.will_attempt(Ok(grant(1, shortest / 2)));
    let guard = client.lock("a").ttl(TTL).auto_extend(false).acquire().await.unwrap();
    assert_eq!(guard.extend(shortest / 3).await.unwrap_err().kind(), ErrorKind::InvalidConfig);
    guard.extend(guard.ttl()).await.unwrap();
    assert_eq!(guard.ttl(), shortest);
}

#[tokio::test(start_paused = true)]
async fn a_granted_ttl_above_the_requested_one_is_reported_and_used() {
    let (service, client) = Scripted::default().client();
    service.will_attempt(Ok(grant(1, TTL * 2)));
    let guard = client.lock("a").ttl(TTL).auto_extend(false).acquire().await.unwrap();
    assert_eq!(guard.ttl(), TTL * 2);
    assert!(guard.remaining() > TTL);
}

#[tokio::test(start_paused = true)]
async fn an_extension_that_reports_less_does_not_take_back_what_was_promised() {
    let (service, client) = Scripted::default().client();
    let guard = client.lock("a").ttl(TTL).auto_extend(false).acquire().await.unwrap();
    service.will_extend(Ok(Extension::extended(TTL / 10)));
    guard.extend(TTL).await.unwrap();
    assert!(guard.remaining() > TTL / 2);
    assert_eq!(guard.ttl(), TTL / 10);
    assert_eq!(guard.extend(TTL / 5).await.unwrap_err().kind(), ErrorKind::InvalidConfig);
    guard.extend(guard.ttl()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn where_the_ttl_is_fixed_a_longer_one_is_refused() {
    let (service, client) = Scripted { ttl_is_fixed: true, ..Scripted::default() }.client();
    let guard = client.lock("a").ttl(TTL).acquire().await.unwrap();
    assert_eq!(guard.extend(TTL * 2).await.unwrap_err().kind(), ErrorKind::Unsupported);
    assert!(service.claims(Op::Extend).is_empty());
    guard.extend(TTL).await.unwrap();
}

/// After a late response ZooKeeper grants only the rest of the session, and the next time all of it.
#[tokio::test(start_paused = true)]
async fn where_the_ttl_is_fixed_the_granted_one_can_be_requested() {
    let (service, client) = Scripted { ttl_is_fixed: true, ..Scripted::default() }.client();
    let whole_session = TTL + Duration::from_millis(3);
    let rest_of_session = TTL - Duration::from_millis(3);
    let guard = client.lock("a").ttl(TTL).auto_extend(false).acquire().await.unwrap();
    for granted in [whole_session, rest_of_session] {
        service.will_extend(Ok(Extension::extended(granted)));
        guard.extend(guard.ttl()).await.unwrap();
    }
    assert_eq!(guard.ttl(), rest_of_session);
    guard.extend(whole_session).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_backend_that_panics_costs_the_lock_and_not_the_client() {
    let (service, client) = Scripted::default().client();
    service.will_panic_in_extend();
    let guard = client.lock("a").ttl(TTL).acquire().await.unwrap();
    let start = Instant::now();
    assert_eq!(guard.lost().await, LossReason::Abandoned);
    assert!(start.elapsed() < TTL / 2);
    assert_eq!(guard.state(), LeaseState::Lost);
    assert_eq!(guard.release().await.unwrap(), Release::NotHeld);
    assert!(client.lock("a").acquire().await.unwrap().is_held());
}

#[tokio::test(start_paused = true)]
async fn what_no_backend_promises_by_default_is_unsupported() {
    let (_, client) = Scripted::default().client();
    assert_eq!(client.list("").await.unwrap_err().kind(), ErrorKind::Unsupported);
    assert_eq!(client.lock("a").force_release(None).await.unwrap_err().kind(), ErrorKind::Unsupported);
    assert!(client.preflight().await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn failed_manual_extensions_do_not_delay_the_regular_ones() {
    let (service, client) = Scripted::default().client();
    let guard = client.lock("a").ttl(TTL).acquire().await.unwrap();
    for _ in 0..100 {
        sleep(Duration::from_secs(1)).await;
        assert!(guard.is_held());
        locked(&service.extensions).clear();
        service.will_extend(Err(Error::new(ErrorKind::Denied, "too long")));
        // If the lease's own extension comes first, it is refused instead, and retried.
        let _ = guard.extend(TTL * 2).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_service_that_grants_nothing_more_is_no_busy_loop() {
    let (service, client) = Scripted::default().client();
    let guard = client.lock("a").ttl(TTL).acquire().await.unwrap();
    for _ in 0..10_000 {
        service.will_extend(Ok(Extension::extended(Duration::ZERO)));
    }
    guard.lost().await;
    assert!(service.claims(Op::Extend).len() <= 3000, "{}", service.claims(Op::Extend).len());
}

#[tokio::test(start_paused = true)]
async fn a_release_that_panicked_is_not_taken_for_one_that_succeeded() {
    let (service, client) = Scripted::default().client();
    service.will_panic_in_release();
    let guard = client.lock("a").ttl(TTL).acquire().await.unwrap();
    assert_eq!(guard.release().await.unwrap_err().kind(), ErrorKind::Closed);
}

#[tokio::test(start_paused = true)]
async fn clean_up_goes_on_for_as_long_as_the_grant_may_live() {
    let (service, client) = Scripted::default().client();
    service.will_attempt(Ok(grant(1, TTL * 20)));
    let guard = client.lock("a").ttl(TTL).acquire().await.unwrap();
    for _ in 0..100 {
        service.will_release(no_response());
    }
    drop(guard);
    sleep(TTL * 5).await;
    assert_eq!(service.claims(Op::Release).len(), 101, "the last one succeeded");
}

#[tokio::test(start_paused = true)]
async fn a_grant_that_belongs_to_a_session_is_released_however_long_it_takes() {
    let (service, client) = Scripted { grants_belong_to_a_session: true, ..Scripted::default() }.client();
    for _ in 0..200 {
        service.will_release(no_response());
    }
    drop(client.lock("a").ttl(TTL).acquire().await.unwrap());
    sleep(TTL * 10).await;
    assert_eq!(service.claims(Op::Release).len(), 201, "the last one succeeded");
}

#[tokio::test(start_paused = true)]
async fn a_refused_extension_does_not_spoil_the_next_ones() {
    let (service, client) = Scripted::default().client();
    let guard = client.lock("a").ttl(TTL).acquire().await.unwrap();
    service.will_extend(Err(Error::new(ErrorKind::Denied, "too long")));
    assert_eq!(guard.extend(TTL * 2).await.unwrap_err().kind(), ErrorKind::Denied);
    sleep(TTL).await;
    assert_eq!(service.claims(Op::Extend)[1].ttl, TTL);
}

#[tokio::test(start_paused = true)]
async fn what_the_service_says_is_left_of_a_grant_is_waited_for() {
    let (service, client) = Scripted::default().client();
    let left = Duration::from_millis(70);
    service.will_attempt(Ok(Attempt::Contended(Contention::new().with_retry_after(left))));
    let start = Instant::now();
    let _guard = client.lock("a").ttl(TTL).acquire().await.unwrap();
    assert!((left..left * 2).contains(&start.elapsed()), "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_watch_made_during_an_outage_is_made_again_after_it() {
    let (service, client) = Scripted::default().client();
    // A waiter.
    service.watches_hang.store(true, Ordering::Relaxed);
    service.will_attempt(no_response());
    for _ in 0..3 {
        service.will_attempt(Ok(Attempt::Contended(Contention::new())));
    }
    let waiter = tokio::spawn({
        let lock = client.lock("a").ttl(TTL);
        async move { lock.acquire().await }
    });
    sleep(Duration::from_millis(100)).await;
    service.watches_hang.store(false, Ordering::Relaxed);
    while service.claims(Op::TryAcquire).len() < 2 {
        sleep(Duration::from_millis(1)).await;
    }
    sleep(Duration::from_millis(1)).await;
    service.hints.notify_waiters();
    sleep(Duration::from_millis(1)).await;
    assert_eq!(service.claims(Op::TryAcquire).len(), 3, "the hint was missed");
    let guard = waiter.await.unwrap().unwrap();

    // The holder.
    service.watches_hang.store(true, Ordering::Relaxed);
    service.hints.notify_waiters();
    service.will_extend(no_response());
    let extensions = service.claims(Op::Extend).len();
    while service.claims(Op::Extend).len() < extensions + 2 {
        sleep(Duration::from_millis(1)).await;
    }
    service.watches_hang.store(false, Ordering::Relaxed);
    service.will_extend(no_response());
    sleep(TTL).await;
    service.will_extend(Ok(Extension::Lost));
    let start = Instant::now();
    service.hints.notify_waiters();
    assert_eq!(guard.lost().await, LossReason::Gone);
    assert!(start.elapsed() < Duration::from_millis(100), "{:?}", start.elapsed());
}

/// A service that restarts breaks the watches, is briefly unavailable, and may have lost the lock.
#[tokio::test(start_paused = true)]
async fn a_failed_check_after_a_hint_is_retried_soon_whatever_the_ttl() {
    let (service, client) = Scripted::default().client();
    let guard = client.lock("a").ttl(100 * TTL).acquire().await.unwrap();
    sleep(Duration::from_millis(200)).await;
    // The next watch can't be armed.
    service.watches_hang.store(true, Ordering::Relaxed);
    service.will_extend(no_response());
    service.will_extend(Ok(Extension::Lost));
    let start = Instant::now();
    service.hints.notify_waiters();
    assert_eq!(guard.lost().await, LossReason::Gone);
    assert!(start.elapsed() <= Duration::from_secs(2), "{:?}", start.elapsed());
}

/// Proxies close long-lived connections at intervals, which breaks their watches.
#[tokio::test(start_paused = true)]
async fn watches_that_break_now_and_then_do_not_increase_the_backoff() {
    let (service, client) = Scripted::default().client();
    let guard = client.lock("a").ttl(1000 * TTL).acquire().await.unwrap();
    for _ in 0..20 {
        sleep(Duration::from_secs(20)).await;
        service.hints.notify_waiters();
    }
    sleep(Duration::from_millis(200)).await;
    service.will_extend(Ok(Extension::Lost));
    let start = Instant::now();
    service.hints.notify_waiters();
    assert_eq!(guard.lost().await, LossReason::Gone);
    assert!(start.elapsed() < Duration::from_millis(100), "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn after_a_panic_of_the_backend_a_claim_is_released_at_its_deadline() {
    let (service, client) = Scripted { grants_belong_to_a_session: true, ..Scripted::default() }.client();
    service.will_panic_in_extend();
    let guard = client.lock("a").acquire().await.unwrap();
    let start = Instant::now();
    assert_eq!(guard.lost().await, LossReason::Abandoned);
    sleep_until(start + TTL * 99 / 100).await;
    assert!(service.claims(Op::Release).is_empty());
    sleep_until(start + TTL).await;
    let releases = service.claims(Op::Release);
    assert!(matches!(&releases[..], [claim] if claim.owner == guard.owner() && claim.unsure), "{releases:?}");
}

#[tokio::test(start_paused = true)]
async fn close_reports_a_lock_that_a_panicked_extension_may_have_prolonged() {
    let (service, client) = Scripted::default().client();
    service.will_panic_in_extend();
    service.will_panic_in_release();
    let guard = client.lock("a").acquire().await.unwrap();
    guard.extend(TTL * 10).await.unwrap_err();
    sleep(TTL * 5).await;
    assert_eq!(client.close(TTL).await, ["a".parse().unwrap()]);
}

#[tokio::test(start_paused = true)]
async fn close_reports_a_lock_that_may_last_longer_than_its_extension_has_confirmed() {
    let (service, client) = Scripted::default().client();
    service.will_extend(Ok(Extension::extended(TTL)));
    service.will_release(Err(Error::new(ErrorKind::Denied, "denied")));
    let guard = client.lock("a").acquire().await.unwrap();
    guard.extend(TTL * 10).await.unwrap();
    guard.release().await.unwrap_err();
    sleep(TTL * 5).await;
    assert_eq!(client.close(TTL).await, ["a".parse().unwrap()]);
}

#[tokio::test(start_paused = true)]
async fn a_waiter_does_not_wait_for_the_release_of_a_grant_that_came_too_late() {
    let (service, client) = Scripted { grants_belong_to_a_session: true, ..Scripted::default() }.client();
    service.will_attempt(Ok(grant(1, Duration::ZERO)));
    for _ in 0..100 {
        service.will_release(no_response());
    }
    assert!(client.lock("a").wait(Duration::from_secs(1)).await.unwrap().is_held());
}

#[tokio::test(start_paused = true)]
async fn close_reports_a_lock_until_the_last_of_its_unreleased_grants_has_expired() {
    let (service, client) = Scripted::default().client();
    for ttl in [TTL, TTL / 10] {
        service.will_release(Err(Error::new(ErrorKind::Denied, "denied")));
        client.lock("a").ttl(ttl).acquire().await.unwrap().release().await.unwrap_err();
    }
    sleep(TTL / 2).await;
    assert_eq!(client.close(TTL).await, ["a".parse().unwrap()]);
}

#[tokio::test(start_paused = true)]
async fn an_extension_that_has_not_started_does_not_follow_the_release() {
    let clock = Clock::tokio();
    let service = Scripted { extension_may_block: true, grants_belong_to_a_session: true, ..Scripted::default() };
    let (service, client) = service.client_with(clock.clone());
    // The keeper then waits to retry the release, which gives other tasks a turn.
    service.will_release(no_response());
    let guard = client.lock("a").acquire().await.unwrap();
    // Between two checks of the clock, so that the hint is the first thing that the keeper notices.
    sleep(Duration::from_millis(1050)).await;
    clock.jump(TTL);
    service.hints.notify_waiters();
    sleep(Duration::from_secs(1)).await;
    assert!(!guard.is_held());
    let requests = Vec::from_iter(locked(&service.requests).iter().map(|request| request.op));
    assert_eq!(requests, [Op::TryAcquire, Op::Release, Op::Release]);
}

#[tokio::test(start_paused = true)]
async fn a_wait_that_ends_during_its_first_request_reports_the_error_of_the_previous_waiter() {
    let (service, client) = Scripted { latency: Duration::from_millis(400), ..Scripted::default() }.client();
    service.will_attempt(Err(Error::new(ErrorKind::Unavailable, "starting").without_effect().with_retry_after(TTL)));
    let wait = |millis| client.lock("a").wait(Duration::from_millis(millis)).acquire();
    let (first, second) = tokio::join!(wait(2000), wait(2200));
    assert_eq!(service.claims(Op::TryAcquire).len(), 2);
    for error in [first.unwrap_err(), second.unwrap_err()] {
        assert!(error.to_string().ends_with("starting") && error.retry_after() == Some(TTL), "{error}");
    }
}
