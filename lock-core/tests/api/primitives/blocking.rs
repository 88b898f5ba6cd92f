//! The blocking forms, in real time and without a runtime.
use std::thread;
use std::time::Duration;

use lock_core::{Clock, ErrorKind, Leader, LockClient, MemoryBackend, Release};

const SHORT: Duration = Duration::from_millis(20);

#[test]
fn permits_are_acquired_without_a_runtime() {
    let semaphore = LockClient::new(MemoryBackend::new()).semaphore("gpu", 1);
    let permit = semaphore.acquire_blocking().unwrap();
    assert!(semaphore.try_acquire_blocking().unwrap().is_none());
    assert!(semaphore.try_acquire_for_blocking(SHORT * 50).unwrap().is_none());
    let token = permit.token();
    let waiting = thread::spawn(move || semaphore.run_blocking(|slot, lease| (slot, lease.token() > token)));
    permit.finish_blocking().unwrap();
    assert_eq!(waiting.join().unwrap().unwrap(), (0, true));
}

#[test]
fn sets_and_observers_work_without_a_runtime() {
    let client = LockClient::new(MemoryBackend::new());
    let multi = client.all([client.lock("a"), client.lock("b")]);
    let set = multi.acquire_blocking().unwrap();
    assert!(multi.try_acquire_blocking().unwrap().is_none());
    assert!(multi.try_acquire_for_blocking(SHORT).unwrap().is_none());
    let mut observer = client.lock("b").observe();
    assert!(matches!(observer.next_blocking(), Ok(Some(Leader::Is(_)))));
    set.extend_blocking(Duration::from_secs(3600)).unwrap();
    assert!(set.remaining() > Duration::from_secs(60));
    assert_eq!(set.release_blocking().unwrap(), Release::Released);
    assert!(matches!(observer.next_blocking(), Ok(Some(Leader::Nobody))));
    set.finish_blocking().unwrap();
    assert!(multi.run_blocking(|leases| leases.is_held()).unwrap());
}

#[test]
fn finishing_a_permit_or_a_set_reports_a_loss() {
    let client = LockClient::new(MemoryBackend::new());
    let semaphore = client.semaphore("gpu", 1);
    let permit = semaphore.acquire_blocking().unwrap();
    semaphore.slot(0).force_release_blocking(None).unwrap();
    assert_eq!(permit.finish_blocking().unwrap_err().kind(), ErrorKind::Lost);

    let set = client.all([client.lock("a"), client.lock("b")]).acquire_blocking().unwrap();
    client.lock("b").force_release_blocking(None).unwrap();
    assert_eq!(set.finish_blocking().unwrap_err().kind(), ErrorKind::Lost);
}

#[test]
fn periodic_jobs_work_without_a_runtime() {
    let period = Duration::from_secs(3600);
    // The clock starts on a period's boundary.
    let client = LockClient::builder(MemoryBackend::new()).clock(Clock::tokio()).build();
    let lock = client.lock("a").wait(SHORT * 10);
    let guard = lock.acquire_blocking().unwrap();
    assert_eq!(lock.run_once_per_blocking(period, drop).unwrap(), None);
    guard.finish_blocking().unwrap();
    assert_eq!(lock.succeed_once_per_blocking(period, |_| Err::<(), ()>(())).unwrap(), Some(Err(())));
    assert_eq!(lock.run_once_per_blocking(period, drop).unwrap(), Some(()));
    assert_eq!(lock.run_once_per_blocking(period, drop).unwrap(), None);
}

#[test]
fn the_loop_of_a_periodic_job_works_without_a_runtime() {
    let client = LockClient::builder(MemoryBackend::new()).clock(Clock::tokio()).build();
    let lock = client.lock("a");
    let job = lock.clone().every(Duration::from_secs(3600));
    assert_eq!(job.run_once_blocking(|_| Err::<(), _>("failed")).unwrap(), Err("failed"));
    assert!(lock.last_period_blocking().unwrap().is_some());
    lock.reset_period_blocking().unwrap();
    assert_eq!(lock.last_period_blocking().unwrap(), None);

    let job = job.record_on_success();
    let mut results = vec![Ok(()), Err("failed")];
    let work = |_| {
        let result = results.pop().unwrap();
        if result.is_ok() {
            job.stop();
        }
        result
    };
    job.run_until_stopped_blocking(work).unwrap();
    assert!(results.is_empty() && lock.last_period_blocking().unwrap().is_some());
}

#[test]
fn locks_are_inspected_and_force_released_without_a_runtime() {
    let client = LockClient::new(MemoryBackend::new());
    let lock = client.lock("a");
    let guard = lock.acquire_blocking().unwrap();
    guard.extend_blocking(Duration::from_secs(3600)).unwrap();
    assert!(guard.remaining() > Duration::from_secs(60));
    let inspected = Vec::from_iter(lock.inspect_blocking().unwrap());
    for holders in [inspected, lock.holders_blocking().unwrap(), client.list_blocking("").unwrap()] {
        assert_eq!(Vec::from_iter(holders.iter().map(|holder| holder.token)), [Some(guard.token())]);
    }
    assert_eq!(lock.waiters_blocking().unwrap(), []);
    assert!(client.preflight_blocking().unwrap().is_empty());
    assert_eq!(lock.force_release_blocking(Some(guard.token())).unwrap(), Release::Released);
    assert_eq!(guard.finish_blocking().unwrap_err().kind(), ErrorKind::Lost);
}

#[test]
fn a_blocking_leader_campaigns_again_after_a_loss_and_sees_a_resignation() {
    let client = LockClient::new(MemoryBackend::new());
    let election = client.election("leader");
    let last_term = election.campaign_blocking(|lease| {
        let is_first_term = lease.token().as_u64() == 1;
        if is_first_term {
            client.lock("leader").force_release_blocking(None).unwrap();
        } else {
            election.resign();
        }
        while lease.is_held() && !election.has_resigned() {
            thread::yield_now();
        }
        lease.token().as_u64()
    });
    assert_eq!(last_term.unwrap(), Some(2));
    assert_eq!(client.list_blocking("").unwrap(), []);
    assert_eq!(election.campaign_blocking(drop).unwrap(), None);
}

#[tokio::test]
async fn blocking_is_refused_in_async_code() {
    let client = LockClient::new(MemoryBackend::new());
    let errors = [
        client.semaphore("gpu", 1).acquire_blocking().unwrap_err(),
        client.all([client.lock("a")]).run_blocking(drop).unwrap_err(),
        client.lock("a").observe().next_blocking().unwrap_err(),
        client.election("a").campaign_blocking(drop).unwrap_err(),
        client.lock("a").every(SHORT).run_until_stopped_blocking(|_| Ok::<(), &str>(())).unwrap_err(),
        client.list_blocking("").unwrap_err(),
    ];
    assert_eq!(errors.map(|error| error.kind()), [ErrorKind::Unsupported; 6]);
}
