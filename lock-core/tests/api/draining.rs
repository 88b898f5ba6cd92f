//! `drain`: a shutdown that waits for the holders. Under a paused clock.
use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use lock_core::{ErrorKind, LockClient, LockName, Op, Result, TestLocks};
use tokio::time::{Instant, sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);
const TTL: Duration = Duration::from_secs(30);
const HOUR: Duration = Duration::from_secs(3600);

type Waiter = fn(&LockClient) -> BoxFuture<'static, Result<()>>;

/// Each way to wait for the lock `busy`, or for the permit of the semaphore `gpu`.
const WAITERS: [Waiter; 7] = [
    |locks| locks.lock("busy").acquire().map(|result| result.map(drop)).boxed(),
    |locks| locks.lock("busy").shared().run(async |_| ()).boxed(),
    |locks| locks.semaphore("gpu", 1).run(async |_, _| ()).boxed(),
    |locks| locks.all([locks.lock("a"), locks.lock("busy")]).run(async |_| ()).boxed(),
    |locks| locks.election("busy").campaign(async |_| ()).map(|result| result.map(drop)).boxed(),
    |locks| locks.lock("busy").run_once_per(HOUR, async |_| ()).map(|result| result.map(drop)).boxed(),
    |locks| locks.lock("busy").every(HOUR).run_until_stopped(async |_| Ok::<_, String>(())).boxed(),
];

fn names<const N: usize>(names: [&str; N]) -> [LockName; N] {
    names.map(|name| LockName::new(name).unwrap())
}

async fn held_locks(service: &TestLocks) -> Vec<LockName> {
    service.client().list("").await.unwrap().into_iter().map(|holder| holder.name).collect()
}

async fn is_closed(locks: &LockClient) -> bool {
    locks.list("").await.is_err_and(|error| error.kind() == ErrorKind::Closed)
}

#[tokio::test(start_paused = true)]
async fn it_extends_and_waits_for_every_holder_and_then_closes() {
    let service = TestLocks::new();
    let locks = service.client();
    let start = Instant::now();
    drop(locks.lock("spawned").await.unwrap().spawn(|_| sleep(TTL * 3)));
    let running = tokio::spawn(locks.semaphore("gpu", 1).run(|_, _| sleep(TTL * 2)));
    let guard = locks.lock("plain").await.unwrap();
    let holder = async {
        sleep(TTL * 2).await;
        guard.extend(TTL).await.unwrap();
        assert!(locks.lock("plain").inspect().await.unwrap().is_some());
        guard.finish().await.unwrap();
    };
    let drain = || sleep(SECOND).then(|()| locks.drain(HOUR));
    let (first, second, ()) = tokio::join!(drain(), drain(), holder);
    assert!(first.is_empty() && second.is_empty());
    assert_eq!(start.elapsed().as_secs(), (TTL * 3).as_secs());
    running.await.unwrap().unwrap();
    assert!(is_closed(&locks).await && held_locks(&service).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn new_and_waiting_acquisitions_fail_immediately() {
    let service = TestLocks::new();
    let locks = service.client();
    let _others = (service.hold_elsewhere("busy").await, service.hold_permit_elsewhere("gpu", 1).await);
    let _guard = locks.lock("own").await.unwrap();
    let waiting = Vec::from_iter(WAITERS.iter().chain(&WAITERS).map(|waiter| tokio::spawn(waiter(&locks))));
    sleep(SECOND * 5).await;

    let start = Instant::now();
    assert!(locks.drain(HOUR).now_or_never().is_none());
    let mut results = Vec::from_iter(join_all(waiting).await.into_iter().map(Result::unwrap));
    results.extend(join_all(WAITERS.map(|waiter| waiter(&locks))).await);
    results.push(locks.lock("own").try_acquire().await.map(drop));
    for error in results.into_iter().map(Result::unwrap_err) {
        assert!(error.kind() == ErrorKind::Closed && error.to_string().contains("draining"), "{error}");
    }
    assert_eq!(start.elapsed(), Duration::ZERO);
    assert_eq!(locks.drain(SECOND).await, names(["own"]));
    assert_eq!(held_locks(&service).await, names(["busy", "gpu/permit/0", "own"]));
}

#[tokio::test(start_paused = true)]
async fn a_waiter_that_is_not_polled_does_not_delay_it() {
    for waiter in WAITERS {
        let service = TestLocks::new();
        let locks = service.client();
        let _others = (service.hold_elsewhere("busy").await, service.hold_permit_elsewhere("gpu", 1).await);
        let mut waiting = waiter(&locks);
        assert!(timeout(SECOND, &mut waiting).await.is_err());
        assert_eq!(locks.drain(SECOND).await, []);
        assert_eq!(waiting.await.unwrap_err().kind(), ErrorKind::Closed);
    }
}

#[tokio::test(start_paused = true)]
async fn a_grant_that_arrives_during_it_is_released() {
    let service = TestLocks::new();
    let locks = service.client();
    service.delay_next(Op::TryAcquire, SECOND * 2);
    let (acquired, unreleased) = tokio::join!(locks.lock("a").try_acquire(), sleep(SECOND).then(|()| locks.drain(TTL)));
    assert_eq!(acquired.unwrap_err().kind(), ErrorKind::Closed);
    assert!(unreleased.is_empty() && held_locks(&service).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn at_the_deadline_it_releases_nothing_that_is_in_use() {
    let service = TestLocks::new();
    let locks = service.client();
    let running = locks.lock("a").await.unwrap().spawn(|_| sleep(TTL * 3));
    let guard = locks.lock("b").await.unwrap();
    drop(locks.lock("c").await.unwrap());

    let start = Instant::now();
    assert_eq!(locks.drain(SECOND).await, names(["a", "b"]));
    assert_eq!(start.elapsed(), SECOND);
    sleep(TTL * 2).await;
    assert_eq!(held_locks(&service).await, names(["a", "b"]));
    assert_eq!(running.await.unwrap().loss, None);

    assert_eq!(locks.drain(Duration::ZERO).await, names(["b"]));
    assert_eq!(locks.close(SECOND).await, []);
    assert!(!guard.is_held());
}

#[tokio::test(start_paused = true)]
async fn it_keeps_a_lock_for_its_min_hold() {
    let service = TestLocks::new();
    let locks = service.client();
    let start = Instant::now();
    drop(locks.lock("a").min_hold(TTL * 2).await.unwrap());
    assert_eq!(locks.drain(TTL).await, names(["a"]));
    assert_eq!(locks.drain(Duration::MAX).await, []);
    assert_eq!(start.elapsed().as_secs(), (TTL * 2).as_secs());
}

#[tokio::test(start_paused = true)]
async fn it_reports_a_release_that_fails_and_ignores_a_lost_lock() {
    let service = TestLocks::new();
    let locks = service.client();
    let _lost = locks.lock("lost").max_hold(SECOND).await.unwrap();
    let rejected = locks.lock("rejected").await.unwrap();
    sleep(SECOND * 2).await;
    service.fail_next(Op::Release, ErrorKind::Denied);
    drop(rejected);
    assert_eq!(locks.drain(SECOND).await, names(["rejected"]));
    assert!(is_closed(&locks).await);
}

#[tokio::test(start_paused = true)]
async fn close_ends_it() {
    let locks = TestLocks::new().client();
    let _guard = locks.lock("a").await.unwrap();
    let start = Instant::now();
    let (drained, closed) = tokio::join!(locks.drain(HOUR), sleep(SECOND).then(|()| locks.close(TTL)));
    assert!(drained.is_empty() && closed.is_empty() && start.elapsed() == SECOND);
    assert_eq!(locks.drain(HOUR).await, []);
}

#[tokio::test(start_paused = true)]
async fn a_leader_leads_until_it_resigns() {
    let locks = TestLocks::new().client();
    let election = locks.election("leader");
    let campaign = tokio::spawn(election.campaign(|_| pending::<()>()));
    sleep(SECOND).await;
    assert_eq!(locks.drain(TTL * 2).await, names(["leader"]));
    assert!(election.is_leader());

    election.resign();
    assert_eq!(locks.drain(SECOND).await, []);
    assert_eq!(campaign.await.unwrap().unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn a_periodic_job_finishes_and_records_its_run() {
    for is_stopped in [false, true] {
        let service = TestLocks::new();
        let locks = service.client();
        let job = locks.lock("job").every(HOUR).record_on_success();
        let running = tokio::spawn(job.run_until_stopped(async |_| sleep(TTL * 2).map(Ok::<_, String>).await));
        sleep(SECOND).await;
        // The retry of the record has to work during the drain.
        service.fail_next(Op::RaiseWatermark, ErrorKind::Unavailable);
        if is_stopped {
            job.stop();
        }
        assert_eq!(locks.drain(HOUR).await, []);
        let result = running.await.unwrap().map_err(|error| error.kind());
        assert_eq!(result, if is_stopped { Ok(()) } else { Err(ErrorKind::Closed) });
        assert!(service.client().lock("job").last_period().await.unwrap().is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn the_loop_of_an_idle_job_ends_immediately() {
    let locks = TestLocks::new().client();
    let _guard = locks.lock("a").await.unwrap();
    let mut idle = pin!(locks.lock("job").every(HOUR).run_until_stopped(async |_| Ok::<_, String>(())));
    assert!(timeout(SECOND, &mut idle).await.is_err());
    assert_eq!(locks.drain(Duration::ZERO).await, names(["a"]));
    assert_eq!(timeout(SECOND, idle).await.unwrap().unwrap_err().kind(), ErrorKind::Closed);
}
