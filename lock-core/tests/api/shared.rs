//! Shared locks within one client, under a paused clock. The invariants between clients are in the conformance suite.

use std::time::Duration;

use lock_core::{
    Attempt, Backend, Capabilities, Claim, ErrorKind, Extension, Holder, Lock, LockClient, LockGuard, LockName,
    MemoryBackend, Mode, Op, Release, Result, TestLocks, async_trait,
};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

/// Lets all other tasks run, for less than any polling interval.
async fn settle() {
    sleep(Duration::from_millis(1)).await;
}

async fn start(lock: Lock) -> JoinHandle<Result<LockGuard>> {
    let task = tokio::spawn(lock.acquire());
    settle().await;
    task
}

/// A wrapper from before shared locks. It forwards the capabilities of a backend that has them.
#[derive(Debug)]
struct OldWrapper {
    inner: MemoryBackend,
    can_share: bool,
}

#[async_trait]
impl Backend for OldWrapper {
    fn capabilities(&self) -> Capabilities {
        let mut capabilities = self.inner.capabilities();
        capabilities.can_share = self.can_share;
        capabilities
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        assert_eq!(claim.mode, Mode::Exclusive);
        self.inner.try_acquire(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        self.inner.extend(claim).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        assert_eq!(claim.mode, Mode::Exclusive);
        self.inner.release(claim).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        self.inner.inspect(name).await
    }
}

#[tokio::test]
async fn a_backend_or_wrapper_that_does_not_know_shared_claims_is_unsupported() {
    for (can_share, token_offset) in [(false, 0), (true, 0), (true, 100)] {
        let backend = OldWrapper { inner: MemoryBackend::new(), can_share };
        let client = LockClient::builder(backend).token_offset(token_offset).build();
        let lock = client.lock("a");
        let error = lock.clone().shared().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unsupported);
        assert!(error.to_string().contains("does not support shared locks"), "{error}");
        let set = client.all([client.lock("a"), client.lock("b").shared()]);
        assert_eq!(set.await.unwrap_err().kind(), ErrorKind::Unsupported);
        let guard = lock.acquire().await.unwrap();
        assert_eq!(lock.holders().await.unwrap()[0].token, Some(guard.token()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_try_sends_no_request_only_if_this_client_conflicts_with_it() {
    let locks = TestLocks::new();
    let writer = locks.client().lock("a");
    let reader = writer.clone().shared();
    let readers = [reader.acquire().await.unwrap(), reader.try_acquire().await.unwrap().unwrap()];
    assert!(readers[0].mode() == Mode::Shared && readers[0].owner() != readers[1].owner());
    for guard in readers {
        assert!(writer.try_acquire().await.unwrap().is_none());
        guard.finish().await.unwrap();
    }
    let guard = writer.try_acquire().await.unwrap().unwrap();
    assert!(guard.mode() == Mode::Exclusive && reader.try_acquire().await.unwrap().is_none());
    assert_eq!(locks.calls(Op::TryAcquire), 3);
}

#[tokio::test(start_paused = true)]
async fn the_tasks_of_a_client_are_served_in_order_without_polling() {
    let locks = TestLocks::new();
    let writer = locks.client().lock("a");
    let reader = writer.clone().shared();
    let mut held = vec![reader.acquire().await.unwrap()];
    let mut groups = Vec::new();
    for (lock, count) in [(&writer, 1), (&reader, 40), (&writer, 1), (&writer, 1), (&reader, 2)] {
        let mut group = Vec::new();
        for _ in 0..count {
            group.push(start(lock.clone()).await);
        }
        groups.push(group);
    }
    while !groups.is_empty() {
        assert!(!groups.iter().flatten().any(JoinHandle::is_finished));
        held.clear();
        settle().await;
        for task in groups.remove(0) {
            assert!(task.is_finished());
            held.push(task.await.unwrap().unwrap());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_writer_behind_local_readers_blocks_those_of_other_clients() {
    let locks = TestLocks::new();
    let lock = locks.client().lock("a");
    let _reader = lock.clone().shared().await.unwrap();
    let writer = start(lock.clone()).await;
    let readers = [start(locks.client().lock("a").shared()).await, start(lock.shared()).await];
    assert!(!readers.iter().any(JoinHandle::is_finished));
    writer.abort();
    settle().await;
    assert!(readers.iter().all(JoinHandle::is_finished));
}

#[tokio::test(start_paused = true)]
async fn a_bounded_number_of_waiting_readers_send_requests() {
    let locks = TestLocks::new();
    let writer = locks.hold_elsewhere("a").await;
    let reader = locks.client().lock("a").shared();
    let readers = Vec::from_iter((0..1000).map(|_| tokio::spawn(reader.acquire())));
    settle().await;
    assert_eq!(locks.calls(Op::TryAcquire), 16);
    drop(writer);
    settle().await;
    assert!(readers.iter().all(JoinHandle::is_finished));
}

#[tokio::test(start_paused = true)]
async fn a_slow_request_of_one_reader_does_not_delay_the_next() {
    let locks = TestLocks::new();
    let reader = locks.client().lock("a").shared();
    locks.delay_next(Op::TryAcquire, SECOND);
    let slow = start(reader.clone()).await;
    let started = Instant::now();
    let fast = reader.acquire().await.unwrap();
    assert_eq!(started.elapsed(), Duration::ZERO);
    // The lower token arrives later, which is no regression.
    assert!(slow.await.unwrap().unwrap().token() < fast.token());
}

#[tokio::test(start_paused = true)]
async fn a_timeout_names_its_cause() {
    let locks = TestLocks::new();
    let writer = locks.client().lock("a").wait(SECOND);
    let reader = writer.clone().shared();
    let assert_times_out = async |lock: &Lock, cause: &str| {
        let error = lock.acquire().await.unwrap_err();
        assert!(error.kind() == ErrorKind::Timeout && error.to_string().ends_with(cause), "{error}");
    };
    let guard = writer.acquire().await.unwrap();
    assert_times_out(&reader, "this or another task of the client holds it; locks are not re-entrant").await;
    guard.finish().await.unwrap();

    let elsewhere = locks.hold_shared_elsewhere("a").await;
    assert_times_out(&writer, "another client holds it").await;
    let _guard = reader.acquire().await.unwrap();
    drop(elsewhere);
    assert_times_out(&writer, "this client holds it in shared mode, which cannot be upgraded").await;
    let _waiting = start(locks.client().lock("a")).await;
    assert_times_out(&reader, "a writer holds it or is waiting for it").await;
}

#[tokio::test(start_paused = true)]
async fn a_force_release_is_noticed_by_the_affected_local_readers_without_a_watch() {
    let locks = TestLocks::new();
    locks.hang(Op::Watch);
    let lock = locks.client().lock("a").shared();
    let readers = [lock.acquire().await.unwrap(), lock.acquire().await.unwrap(), lock.acquire().await.unwrap()];
    for (only, expected) in [(Some(readers[1].token()), [true, false, true]), (None, [false; 3])] {
        lock.force_release(only).await.unwrap();
        settle().await;
        assert_eq!(readers.each_ref().map(LockGuard::is_held), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_name_in_a_set_is_exclusive_unless_all_its_locks_are_shared() {
    let client = TestLocks::new().client();
    let exclusive = || client.lock("a");
    let shared = || client.lock("a").shared();
    for (locks, mode) in [
        ([shared(), shared(), shared()], Mode::Shared),
        ([exclusive(), shared(), shared()], Mode::Exclusive),
        ([shared(), exclusive(), shared()], Mode::Exclusive),
    ] {
        let set = client.all(locks).await.unwrap();
        assert_eq!(Vec::from_iter(set.iter().map(|lease| lease.mode())), [mode]);
        set.finish().await.unwrap();
    }
}
