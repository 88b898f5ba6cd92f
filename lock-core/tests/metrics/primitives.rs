//! What semaphores, sets of locks and elections record.
use std::future::pending;
use std::time::Duration;

use lock_core::{LockClient, TestLocks};
use metrics::set_default_local_recorder;
use metrics_exporter_prometheus::PrometheusBuilder;
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use crate::scrape::Scrape;

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn a_permit_counts_as_one_lock_under_the_semaphores_name() {
    let service = TestLocks::new();
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = set_default_local_recorder(&recorder);
    let get = |metric, label| Scrape::parse(&recorder.handle().render()).get(metric, label);
    let client = LockClient::builder(service.clone()).clock(service.clock().clone()).lock_name_labels(true);
    let semaphore = client.on_runtime(Handle::current()).build().semaphore("gpu", 2);
    let permits = [semaphore.acquire().await.unwrap(), semaphore.acquire().await.unwrap()];
    assert!(semaphore.try_acquire().await.unwrap().is_none());
    assert!(semaphore.try_acquire_for(SECOND * 10).await.unwrap().is_none());

    assert_eq!(
        ["acquired", "contended", "timeout"].map(|label| get("lock_acquisitions_total", label)),
        [2.0, 1.0, 1.0]
    );
    assert_eq!(get("lock_acquisitions_total", "gpu"), 4.0);
    assert_eq!(get("lock_releases_total", ""), 0.0);
    assert_eq!(get("lock_held", ""), 2.0);
    assert_eq!(get("lock_permits_held", "gpu"), 2.0);
    service.evict_permit("gpu", 0).await;
    sleep(SECOND).await;
    assert_eq!(get("lock_losses_total", "gone"), 1.0);
    assert_eq!(get("lock_permits_held", "gpu"), 1.0);
    drop(permits);
    assert_eq!(get("lock_permits_held", ""), 0.0);
    assert!(!recorder.handle().render().contains("gpu/"));
}

#[tokio::test(start_paused = true)]
async fn a_set_counts_once_and_each_of_its_locks_has_its_outcome() {
    let service = TestLocks::new();
    let _blocker = service.hold_elsewhere("c").await;
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = set_default_local_recorder(&recorder);
    let get = |metric, label| Scrape::parse(&recorder.handle().render()).get(metric, label);
    let client = service.client();
    let all = |names: [&str; 2]| client.all(names.map(|name| client.lock(name)));
    assert!(all(["a", "c"]).try_acquire().await.unwrap().is_none());
    timeout(SECOND, all(["a", "c"]).acquire()).await.unwrap_err();
    let _set = all(["a", "b"]).await.unwrap();

    for outcome in ["acquired", "contended", "cancelled"] {
        assert_eq!(get("lock_set_acquisitions_total", outcome), 1.0);
        assert_eq!(get("lock_acquisitions_total", outcome), 2.0);
    }
    assert_eq!(get("lock_held", ""), 2.0);
    assert_eq!(get("lock_releases_total", ""), 0.0);
}

#[tokio::test(start_paused = true)]
async fn only_the_leader_counts_as_leading() {
    let service = TestLocks::new();
    let incumbent = service.hold_elsewhere("leader").await;
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = set_default_local_recorder(&recorder);
    let gauges =
        || ["lock_leading", "lock_waiters"].map(|name| Scrape::parse(&recorder.handle().render()).get(name, ""));
    let election = service.client().election("leader");
    tokio::spawn(election.campaign(|_| pending::<()>()));
    sleep(SECOND).await;
    assert_eq!(gauges(), [0.0, 1.0]);
    drop(incumbent);
    sleep(SECOND).await;
    assert_eq!(gauges(), [1.0, 0.0]);
    election.resign();
    sleep(SECOND).await;
    assert_eq!(gauges(), [0.0, 0.0]);
}

#[tokio::test(start_paused = true)]
async fn skipped_periods_are_counted_by_reason() {
    let service = TestLocks::new();
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = set_default_local_recorder(&recorder);
    let skips = || {
        let scrape = Scrape::parse(&recorder.handle().render());
        ["recorded", "other_period", "held"].map(|reason| scrape.get("lock_periods_skipped_total", reason))
    };
    let lock = service.client().lock("job").wait(Duration::ZERO);
    let run = async |seconds| lock.run_once_per(SECOND * seconds, async |_| ()).await.unwrap();
    sleep(SECOND * 60).await;
    assert_eq!(run(60).await, Some(()));
    assert_eq!(skips(), [0.0, 0.0, 0.0]);
    assert_eq!(run(60).await, None);
    assert_eq!(skips(), [1.0, 0.0, 0.0]);
    assert_eq!(run(3600).await, None);
    assert_eq!(skips(), [1.0, 1.0, 0.0]);
    sleep(SECOND * 60).await;
    let _other = service.hold_elsewhere("job").await;
    assert_eq!(run(60).await, None);
    assert_eq!(skips(), [1.0, 1.0, 1.0]);
}

#[tokio::test(start_paused = true)]
async fn failures_in_the_loop_of_a_job_are_counted_by_cause() {
    let service = TestLocks::new();
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = set_default_local_recorder(&recorder);
    service.fail_next(lock_core::Op::ReadWatermark, lock_core::ErrorKind::Denied);
    tokio::spawn(service.client().lock("job").every(SECOND * 60).run_until_stopped(async |_| Err("failed")));
    sleep(SECOND * 90).await;
    let scrape = Scrape::parse(&recorder.handle().render());
    assert_eq!(["lock", "job"].map(|cause| scrape.get("lock_job_failures_total", cause)), [1.0, 2.0]);
}
