//! Where the blocking methods may be called. In real time.
use std::sync::mpsc;
use std::time::Duration;

use lock_core::{ErrorKind, LockClient, LockGuard, MemoryBackend, Release};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::{LocalSet, block_in_place, coop, spawn_blocking};

const WAIT: Duration = Duration::from_secs(30);

fn current_thread_runtime() -> Runtime {
    Builder::new_current_thread().enable_time().build().expect("a runtime")
}

fn multi_thread_runtime() -> Runtime {
    Builder::new_multi_thread().worker_threads(1).enable_time().build().expect("a runtime")
}

fn runtimes() -> [Runtime; 2] {
    [current_thread_runtime(), multi_thread_runtime()]
}

fn client() -> LockClient {
    LockClient::new(MemoryBackend::new())
}

fn use_every_blocking_method(locks: &LockClient) -> lock_core::Result<()> {
    let lock = locks.lock("a");
    let guard = lock.acquire_blocking()?;
    assert!(lock.try_acquire_blocking()?.is_none());
    assert!(lock.try_acquire_for_blocking(Duration::from_millis(10))?.is_none());
    assert_eq!(guard.release_blocking()?, Release::Released);
    let nested = lock.run_blocking(|_| locks.lock("b").acquire_blocking())?;
    nested?.finish_blocking()?;
    assert_eq!(locks.close_blocking(WAIT)?, []);
    Ok(())
}

async fn assert_refused() {
    let locks = client();
    let lock = locks.lock("a");
    let guard = locks.lock("b").await.expect("the lock is free");
    let results = [
        lock.acquire_blocking().map(drop),
        lock.try_acquire_blocking().map(drop),
        lock.try_acquire_for_blocking(WAIT).map(drop),
        lock.run_blocking(|_| panic!("the body must not run")),
        guard.release_blocking().map(drop),
        locks.close_blocking(WAIT).map(drop),
    ];
    assert_eq!(results.map(|result| result.map_err(|error| error.kind())), [Err(ErrorKind::Unsupported); 6]);
    assert!(guard.is_held());
    assert_eq!(guard.finish_blocking().map_err(|error| error.kind()), Err(ErrorKind::Unsupported));
}

#[test]
fn blocking_works_in_spawn_blocking() {
    for runtime in runtimes() {
        let on_runtime = LockClient::builder(MemoryBackend::new()).on_runtime(runtime.handle().clone()).build();
        for locks in [client(), on_runtime] {
            let job = runtime.spawn_blocking(move || use_every_blocking_method(&locks));
            runtime.block_on(job).unwrap().unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn blocking_works_in_block_in_place_and_is_refused_after_it() {
    let test = || async {
        let locks = LockClient::builder(MemoryBackend::new()).on_runtime(Handle::current()).build();
        block_in_place(|| use_every_blocking_method(&locks)).unwrap();
        assert_eq!(client().lock("a").acquire_blocking().unwrap_err().kind(), ErrorKind::Unsupported);
    };
    test().await;
    tokio::spawn(test()).await.unwrap();
}

#[test]
fn blocking_is_refused_in_async_code() {
    for runtime in runtimes() {
        runtime.block_on(async {
            assert_refused().await;
            coop::unconstrained(assert_refused()).await;
            tokio::spawn(assert_refused()).await.unwrap();
            tokio::spawn(coop::unconstrained(assert_refused())).await.unwrap();
            LocalSet::new().run_until(async { tokio::task::spawn_local(assert_refused()).await }).await.unwrap();
            spawn_blocking(|| Handle::current().block_on(assert_refused())).await.unwrap();
        });
    }
}

#[test]
fn blocking_is_refused_on_a_thread_that_has_entered_the_runtime_it_must_drive() {
    let runtime = current_thread_runtime();
    let _entered = runtime.enter();
    let lock = LockClient::builder(MemoryBackend::new()).on_runtime(Handle::current()).build().lock("a");
    assert_eq!(lock.try_acquire_blocking().unwrap_err().kind(), ErrorKind::Unsupported);
}

#[tokio::test]
async fn a_refused_call_leaves_the_task_its_budget() {
    let lock = client().lock("a");
    for _ in 0..1000 {
        lock.acquire_blocking().unwrap_err();
    }
    assert!(coop::has_budget_remaining());
}

#[test]
fn a_destructor_that_releases_does_not_hang_the_shutdown_of_the_clients_runtime() {
    struct Job {
        guard: LockGuard,
        dropped: mpsc::Sender<lock_core::Result<Release>>,
    }

    impl Drop for Job {
        fn drop(&mut self) {
            self.dropped.send(self.guard.release_blocking()).expect("the test is waiting");
        }
    }

    // With many tasks, some are dropped before their keepers.
    let runtime = multi_thread_runtime();
    let locks = LockClient::builder(MemoryBackend::new()).on_runtime(runtime.handle().clone()).build();
    let (sender, dropped) = mpsc::channel();
    for number in 0..20 {
        let guard = runtime.block_on(locks.lock(number.to_string()).acquire()).unwrap();
        let job = Job { guard, dropped: sender.clone() };
        runtime.spawn(async move {
            let _job = job;
            std::future::pending::<()>().await;
        });
    }
    runtime.shutdown_background();
    for _ in 0..20 {
        let error = dropped.recv_timeout(WAIT).unwrap().unwrap_err();
        assert_eq!(error.to_string(), "cannot block in a runtime that is shutting down");
    }
}

#[test]
fn run_blocking_reports_a_loss_and_releases_after_a_panic() {
    let lock = client().lock("a");
    let runtime = Builder::new_current_thread().build().unwrap();
    let lost = lock.run_blocking(|_| runtime.block_on(lock.force_release(None)));
    assert_eq!(lost.unwrap_err().kind(), ErrorKind::Lost);

    let panicking = std::thread::spawn({
        let lock = lock.clone();
        move || lock.run_blocking(|_| panic!("in the body"))
    });
    assert_eq!(panicking.join().unwrap_err().downcast_ref(), Some(&"in the body"));
    assert!(lock.try_acquire_for_blocking(WAIT).unwrap().is_some());
}

#[test]
fn a_timeout_of_zero_fails_the_check() {
    let builder = || LockClient::builder(MemoryBackend::new());
    for builder in [builder().op_timeout(Duration::ZERO), builder().connect_timeout(Duration::ZERO)] {
        assert_eq!(builder.check().unwrap_err().kind(), ErrorKind::InvalidConfig);
    }
}
