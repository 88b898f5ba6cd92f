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
    assert_eq!(set.release_blocking().unwrap(), Release::Released);
    assert!(matches!(observer.next_blocking(), Ok(Some(Leader::Nobody))));
    set.finish_blocking().unwrap();
    assert!(multi.run_blocking(|leases| leases.is_held()).unwrap());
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
    assert_eq!([(); 2].map(|()| lock.run_once_per_blocking(period, drop).unwrap()), [Some(()), None]);
}

#[tokio::test]
async fn blocking_is_refused_in_async_code() {
    let client = LockClient::new(MemoryBackend::new());
    let errors = [
        client.semaphore("gpu", 1).acquire_blocking().unwrap_err(),
        client.all([client.lock("a")]).run_blocking(drop).unwrap_err(),
        client.lock("a").observe().next_blocking().unwrap_err(),
    ];
    assert_eq!(errors.map(|error| error.kind()), [ErrorKind::Unsupported; 3]);
}
