//! Extensions that are slow, cancelled or numerous. Under a paused clock.

use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::{stop_margin, tolerated_outage, ttl_for_outage};
use lock_core::unstable::with_stop_margin;
use lock_core::{ErrorKind, LockClient, LockGuard, Op, Release, TestLocks};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};

const TTL: Duration = Duration::from_secs(30);

/// Makes the service apply each extension immediately, but delay its response by `latency`.
fn delay_extensions(locks: &TestLocks, latency: Duration) {
    for _ in 0..10_000 {
        locks.delay_next(Op::Extend, latency);
    }
}

async fn cancel_extensions(guard: &LockGuard, number: usize) {
    for _ in 0..number {
        assert!(timeout(Duration::from_millis(1), guard.extend(TTL)).await.is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_response_that_still_counts_is_awaited() {
    for (ttl, latency) in [(1000, 260), (1000, 400), (1000, 490), (400, 110), (30_000, 5_100), (30_000, 14_900)] {
        let locks = TestLocks::new();
        delay_extensions(&locks, Duration::from_millis(latency));
        let guard = locks.client().lock("a").ttl(Duration::from_millis(ttl)).acquire().await.unwrap();
        sleep(TTL * 10).await;
        assert!(guard.is_held(), "a TTL of {ttl} ms, extensions that take {latency} ms: {guard:?}");
        let most = TTL.as_millis() as u64 * 10 / (ttl / 5);
        assert!(locks.calls(Op::Extend) <= most, "{} extensions, {latency} ms each", locks.calls(Op::Extend));
    }
}

#[tokio::test(start_paused = true)]
async fn a_queued_extension_fails_at_the_loss_and_does_not_wait_for_the_release() {
    let locks = TestLocks::new();
    let guard = locks.client().lock("a").ttl(TTL).acquire().await.unwrap();
    locks.hang(Op::Extend);
    locks.hang(Op::Release);
    // From now on, an automatic extension is always in flight.
    sleep(TTL / 10 * 9).await;
    let expiry = Instant::now() + guard.remaining();
    assert_eq!(guard.extend(TTL).await.unwrap_err().kind(), ErrorKind::Lost);
    assert_eq!(Instant::now(), expiry);
}

#[tokio::test(start_paused = true)]
async fn extensions_whose_callers_are_gone_are_not_sent() {
    let locks = TestLocks::new();
    let guard = locks.client().lock("a").ttl(TTL).acquire().await.unwrap();
    delay_extensions(&locks, Duration::from_millis(400));
    cancel_extensions(&guard, 100).await;
    sleep(Duration::from_secs(5)).await;
    assert_eq!(locks.calls(Op::Extend), 1, "the one that was sent immediately");
    assert!(guard.is_held());
}

#[tokio::test(start_paused = true)]
async fn release_and_drop_overtake_extensions() {
    for by_release in [true, false] {
        let locks = TestLocks::new();
        let guard = Arc::new(locks.client().lock("a").ttl(TTL).acquire().await.unwrap());
        locks.hang(Op::Extend);
        cancel_extensions(&guard, 10).await;
        let start = Instant::now();
        if by_release {
            // Callers that wait for an extension get an error, and do not delay the release.
            let waiting = [(); 10].map(|()| {
                let guard = Arc::clone(&guard);
                tokio::spawn(async move { guard.extend(TTL).await })
            });
            tokio::task::yield_now().await;
            assert_eq!(guard.release().await.unwrap(), Release::Released);
            for extension in waiting {
                assert_eq!(extension.await.unwrap().unwrap_err().kind(), ErrorKind::Lost);
            }
        } else {
            drop(guard);
        }
        drop(locks.client().lock("a").acquire().await.unwrap());
        assert!(start.elapsed() <= Duration::from_millis(500), "{:?}", start.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn min_hold_lasts_however_long_extensions_take() {
    let min_hold = TTL * 10;
    for latency in [490, 510, 5_100, 14_900] {
        let locks = TestLocks::new();
        delay_extensions(&locks, Duration::from_millis(latency));
        let start = Instant::now();
        drop(locks.client().lock("tick").ttl(TTL).min_hold(min_hold).acquire().await.unwrap());
        drop(locks.client().lock("tick").acquire().await.unwrap());
        // The release may wait for an extension that is in flight.
        let expected = min_hold..=min_hold + Duration::from_millis(latency);
        assert!(expected.contains(&start.elapsed()), "extensions take {latency} ms: {:?}", start.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_release_returns_even_if_an_extension_follows_during_min_hold() {
    let locks = TestLocks::new();
    let guard = Arc::new(locks.client().lock("tick").ttl(TTL).min_hold(TTL * 2).acquire().await.unwrap());
    let extending = tokio::spawn({
        let guard = Arc::clone(&guard);
        async move { guard.extend(TTL).await }
    });
    let start = Instant::now();
    let (released, again) = tokio::join!(guard.release(), guard.release());
    assert_eq!((released.unwrap(), again.unwrap()), (Release::Released, Release::Released));
    assert_eq!(start.elapsed(), TTL * 2);
    // The extension has completed, whether it came before or after the release.
    assert!(extending.is_finished());
}

/// Each outage begins with an extension that is due, after several others with their random delays.
#[tokio::test(start_paused = true)]
async fn every_holder_survives_a_tolerated_outage() {
    let ttls = [2, 10, 24, 30, 64, 600].map(Duration::from_secs);
    for (ttl, stops_early) in ttls.into_iter().flat_map(|ttl| [(ttl, false), (ttl, true)]) {
        let outage = tolerated_outage(ttl);
        assert!(outage > ttl / 2 && ttl_for_outage(outage) == ttl, "{outage:?} of {ttl:?}");
        let locks = TestLocks::new();
        let builder = LockClient::builder(locks.clone()).clock(locks.clock().clone()).on_runtime(Handle::current());
        let builder = if stops_early { with_stop_margin(builder) } else { builder };
        let margin = if stops_early { stop_margin(ttl) } else { Duration::ZERO };
        let guard = builder.build().lock("a").ttl(ttl).acquire().await.unwrap();
        let step = ttl / 1000;
        let mut least = ttl;
        for _ in 0..30 {
            let before = locks.calls(Op::Extend);
            for _ in 0..1000 {
                locks.fail_next(Op::Extend, ErrorKind::Unavailable);
            }
            while locks.calls(Op::Extend) == before {
                sleep(step).await;
            }
            sleep(outage - step).await;
            locks.heal();
            while guard.remaining() < ttl * 9 / 10 {
                least = least.min(guard.remaining());
                assert!(least > margin, "{least:?} of {ttl:?}");
                sleep(step).await;
            }
        }
        // `tolerated_outage` is not needlessly cautious.
        assert!(least < margin + ttl / 10, "{least:?} of {ttl:?}");
    }
}
