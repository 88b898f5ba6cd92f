//! What each metric counts.
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{ErrorKind, LockClient, Op, TestLocks};
use metrics::set_default_local_recorder;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusRecorder};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use crate::scrape::Scrape;

const SECOND: Duration = Duration::from_secs(1);

fn scrape(recorder: &PrometheusRecorder) -> Scrape {
    Scrape::parse(&recorder.handle().render())
}

/// Returns a client that records to the returned recorder.
fn recorded(service: &TestLocks) -> (LockClient, PrometheusRecorder) {
    let recorder = PrometheusBuilder::new().build_recorder();
    (metrics::with_local_recorder(&recorder, || service.client()), recorder)
}

#[tokio::test(start_paused = true)]
async fn every_series_starts_at_zero_and_is_documented() {
    let (_locks, recorder) = recorded(&TestLocks::new());
    let page = include_str!("../../../docs/reference/monitoring.md");
    let text = recorder.handle().render();
    let names = Vec::from_iter(text.lines().filter_map(|line| line.strip_prefix("# HELP ")?.split(' ').next()));
    assert_eq!(names.len(), 14, "{text}");
    for name in names {
        let row = page.lines().find(|line| line.starts_with(&format!("| `{name}` |"))).expect(name);
        for series in text.lines().filter(|line| line.starts_with(&format!("{name}{{")) && !line.contains("quantile")) {
            let first_label_value = series.split('"').nth(1).unwrap();
            assert!(row.contains(&format!("`{first_label_value}`")), "{series}");
        }
    }
    assert!(scrape(&recorder).0.values().all(|value| *value == 0.0), "{text}");
}

#[tokio::test(start_paused = true)]
async fn each_acquisition_has_one_outcome() {
    let service = TestLocks::new();
    let (locks, recorder) = recorded(&service);
    let lock = locks.lock("a");
    let _guard = lock.acquire().await.unwrap();
    assert!(lock.try_acquire().await.unwrap().is_none());
    assert!(lock.try_acquire_for(SECOND * 2).await.unwrap().is_none());
    timeout(SECOND, lock.acquire()).await.unwrap_err();
    for kind in [ErrorKind::Unavailable, ErrorKind::Denied] {
        service.fail_next(Op::TryAcquire, kind);
        locks.lock("b").try_acquire().await.unwrap_err();
    }

    let scraped = scrape(&recorder);
    for outcome in ["acquired", "contended", "timeout", "cancelled", "unavailable", "error"] {
        assert_eq!(scraped.get("lock_acquisitions_total", outcome), 1.0, "{outcome}");
    }
    assert_eq!(scraped.get("lock_wait_duration_seconds_count", ""), 6.0);
    assert_eq!(scraped.get("lock_wait_duration_seconds_sum", ""), 3.0);
    assert_eq!(scraped.get("lock_backend_errors_total", "acquire"), 2.0);
    assert_eq!(scraped.get("lock_backend_request_duration_seconds_count", "acquire"), 3.0);
    assert_eq!(scraped.get("lock_waiters", ""), 0.0);
}

#[tokio::test(start_paused = true)]
async fn extensions_releases_and_their_latency_are_counted() {
    let service = TestLocks::new();
    service.hang(Op::Watch);
    let (locks, recorder) = recorded(&service);
    let lock = locks.lock("a").auto_extend(false);
    let guard = lock.acquire().await.unwrap();
    service.delay_next(Op::Extend, SECOND * 2);
    guard.extend(guard.ttl()).await.unwrap();
    service.lose_reply(Op::Extend);
    guard.extend(guard.ttl()).await.unwrap_err();
    // The retry is not counted again.
    service.fail_next(Op::Release, ErrorKind::Unavailable);
    drop(guard);
    sleep(SECOND).await;

    let guard = lock.acquire().await.unwrap();
    service.evict("a").await;
    guard.extend(guard.ttl()).await.unwrap_err();
    let guard = lock.acquire().await.unwrap();
    service.evict("a").await;
    guard.finish().await.unwrap_err();
    lock.run(|_| async {}).await.unwrap();

    let scraped = scrape(&recorder);
    assert_eq!(["extended", "lost", "failed"].map(|outcome| scraped.get("lock_extensions_total", outcome)), [1.0; 3]);
    assert_eq!(["released", "not_held", "failed"].map(|outcome| scraped.get("lock_releases_total", outcome)), [1.0; 3]);
    assert_eq!(scraped.get("lock_losses_total", "gone"), 2.0);
    assert_eq!(["extend", "release"].map(|operation| scraped.get("lock_backend_errors_total", operation)), [1.0; 2]);
    assert_eq!(scraped.get("lock_backend_request_duration_seconds_sum", "extend"), 2.0);
    assert_eq!(scraped.get("lock_hold_duration_seconds_count", ""), 4.0);
    assert_eq!(scraped.get("lock_hold_duration_seconds_sum", ""), 2.0);
}

#[tokio::test(start_paused = true)]
async fn each_loss_is_counted_once_with_its_reason() {
    let service = TestLocks::new();
    let (locks, recorder) = recorded(&service);
    let expired = locks.lock("a").auto_extend(false).await.unwrap();
    let limited = locks.lock("b").max_hold(SECOND).await.unwrap();
    let gone = locks.lock("c").await.unwrap();
    let closed = locks.lock("d").await.unwrap();
    service.evict("c").await;
    sleep(SECOND * 60).await;
    locks.close(SECOND).await;
    for guard in [expired, limited, gone, closed] {
        guard.finish().await.unwrap_err();
    }

    let scraped = scrape(&recorder);
    let reasons = ["expired", "max_hold", "gone", "closed", "abandoned"];
    assert_eq!(reasons.map(|reason| scraped.get("lock_losses_total", reason)), [1.0, 1.0, 1.0, 1.0, 0.0]);
    assert_eq!(["lock_releases_total", "lock_held"].map(|metric| scraped.get(metric, "")), [0.0; 2]);
}

#[tokio::test(start_paused = true)]
async fn the_gauges_cover_all_clients_of_the_process() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = set_default_local_recorder(&recorder);
    let gauges = || {
        let scraped = scrape(&recorder);
        ["lock_held", "lock_waiters", "lock_oldest_held_age_seconds"].map(|metric| scraped.get(metric, "").round())
    };
    let service = TestLocks::new();
    let older = service.client().lock("a").await.unwrap();
    sleep(SECOND * 100).await;
    let locks = service.client();
    let newer = locks.lock("b").await.unwrap();
    let waiter = tokio::spawn(locks.lock("b").acquire());
    sleep(SECOND * 20).await;
    assert_eq!(gauges(), [2.0, 1.0, 120.0]);
    drop(older);
    assert_eq!(gauges(), [1.0, 1.0, 20.0]);
    drop(newer);
    drop(waiter.await.unwrap());
    assert_eq!(gauges(), [0.0; 3]);
}

#[tokio::test(start_paused = true)]
async fn lock_names_are_labels_only_on_request() {
    for enabled in [false, true] {
        let recorder = PrometheusBuilder::new().build_recorder();
        let _recording = set_default_local_recorder(&recorder);
        let service = TestLocks::new();
        let builder = LockClient::builder(service.clone()).clock(service.clock().clone()).on_runtime(Handle::current());
        let builder = if enabled { builder.lock_name_labels(true) } else { builder };
        let locks = builder.build();
        let _first = locks.lock("first").await.unwrap();
        sleep(SECOND * 10).await;
        let _second = locks.lock("second").await.unwrap();
        sleep(SECOND * 5).await;

        let scraped = scrape(&recorder);
        assert!(scraped.0.keys().all(|series| series.contains("lock=") == enabled), "{scraped:#?}");
        if enabled {
            let ages = ["first", "second"].map(|name| scraped.get("lock_oldest_held_age_seconds", name).round());
            assert_eq!(ages, [15.0, 5.0]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn each_call_in_an_outage_is_sent_or_counts_as_shed() {
    let service = TestLocks::new();
    let (locks, recorder) = recorded(&service);
    service.hang(Op::TryAcquire);
    service.hang(Op::Release);
    join_all((0..1000).map(|number| locks.lock(number.to_string()).wait(SECOND).acquire())).await;
    let shed = scrape(&recorder).get("lock_requests_shed_total", "acquire");
    assert!(shed > 700.0, "{shed}");
    assert_eq!(shed + service.calls(Op::TryAcquire) as f64, 1000.0);
    sleep(SECOND * 60).await;
    assert!(scrape(&recorder).get("lock_requests_shed_total", "release") > 0.0);
}

#[tokio::test(start_paused = true)]
async fn a_health_check_is_not_counted() {
    let service = TestLocks::new();
    let (locks, recorder) = recorded(&service);
    let before = scrape(&recorder).0;
    locks.check_health(SECOND).await.unwrap();
    service.fail_next(Op::TryAcquire, ErrorKind::Unavailable);
    locks.check_health(SECOND).await.unwrap_err();
    assert_eq!(scrape(&recorder).0, before);
}
