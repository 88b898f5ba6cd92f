//! The async API on an executor other than tokio.
use std::convert::Infallible;
use std::future::pending;
use std::thread;
use std::time::Duration;

use futures_executor::block_on;
use futures_util::future::join;
use lock_config::LockConfig;
use lock_core::{ErrorKind, Leader, LockClient, LossReason};
use lock_matrix::{Deployment, Kind, Options};
use serde_json::json;
use tokio::sync::oneshot;
use tokio::time::timeout;

const SHORT_WAIT: Duration = Duration::from_secs(1);

pub(super) async fn the_async_api_needs_no_tokio_runtime(kind: Kind, round_trip: Option<Duration>) {
    let deployment = Deployment::start_with(kind, Options { round_trip, ..Options::default() }).await.unwrap();
    let url = deployment.url();
    let (finished, result) = oneshot::channel();
    // Unlike a thread of `spawn_blocking`, this one cannot reach the test's runtime.
    thread::spawn(move || {
        block_on(async {
            let locks = lock_config::connect(&url).await.unwrap();
            use_locks(&locks).await;
            use_primitives(&locks).await;
            assert_eq!(locks.close(Duration::from_secs(30)).await, []);
            take_over(&url).await;
        });
        finished.send(()).unwrap();
    });
    timeout(Duration::from_secs(120), result).await.unwrap().expect("the thread has not panicked");
}

async fn use_locks(locks: &LockClient) {
    let lock = locks.lock("a").ttl(Duration::from_secs(9));
    let guard = lock.acquire().await.unwrap();
    guard.extend(guard.ttl()).await.unwrap();
    assert_eq!(locks.lock("a").wait(SHORT_WAIT).acquire().await.unwrap_err().kind(), ErrorKind::Timeout);
    assert_eq!(locks.list("a").await.unwrap().len(), 1);
    assert!(matches!(lock.observe().next().await, Some(Leader::Is(_))));

    lock.force_release(None).await.unwrap();
    assert_eq!(guard.lost().await, LossReason::Gone);

    let hung = locks.lock("b").max_hold(SHORT_WAIT).run(|_lease| pending::<()>());
    assert_eq!(hung.await.unwrap_err().kind(), ErrorKind::Lost);
}

async fn use_primitives(locks: &LockClient) {
    let permit = locks.semaphore("gpu", 1).acquire().await.unwrap();
    assert!(locks.semaphore("gpu", 1).try_acquire_for(SHORT_WAIT).await.unwrap().is_none());
    permit.finish().await.unwrap();

    let set = locks.all([locks.lock("c"), locks.lock("d").shared()]).acquire().await.unwrap();
    assert!(locks.all([locks.lock("bb"), locks.lock("c")]).try_acquire_for(SHORT_WAIT).await.unwrap().is_none());
    set.finish().await.unwrap();

    assert_eq!(locks.election("leader").campaign(|_lease| async { "led" }).await.unwrap(), Some("led"));

    // The second run shows that the loop has slept until a later period.
    let job = locks.lock("job").every(Duration::from_secs(2));
    let (ran, mut runs) = tokio::sync::mpsc::unbounded_channel();
    let job_loop = job.run_until_stopped(async move |_lease| {
        ran.send(()).unwrap();
        Ok::<_, Infallible>(())
    });
    let stop_after_two_runs = async {
        runs.recv().await.unwrap();
        runs.recv().await.unwrap();
        job.stop();
    };
    let (ended, ()) = join(job_loop, stop_after_two_runs).await;
    ended.unwrap();
}

async fn take_over(url: &str) {
    let config: LockConfig = serde_json::from_value(json!({ "url": url, "takeover_delay": "5s" })).unwrap();
    let locks = config.connect().await.unwrap();
    let first = locks.lock("e").acquire().await.unwrap();
    locks.lock("e").force_release(None).await.unwrap();
    let second = locks.lock("e").acquire().await.unwrap();
    assert!(!first.is_held());
    second.finish().await.unwrap();
}
