//! Where the body of `spawn` runs, and what happens if that runtime shuts down. In real time.
use std::future::pending;
use std::sync::Mutex;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread;
use std::time::Duration;

use futures_executor::block_on;
use futures_util::FutureExt;
use lock_core::{
    Attempt, Backend, Capabilities, Claim, ErrorKind, Extension, Holder, LockClient, LockGuard, LockName, LossReason,
    MemoryBackend, Release, Result, async_trait,
};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

const LONG: Duration = Duration::from_secs(20);

#[test]
fn without_a_runtime_the_body_outlives_its_caller_on_a_thread() {
    let memory = MemoryBackend::new();
    let locks = LockClient::new(memory.clone());
    let other = LockClient::new(memory).lock("a");
    let (proceed, may_proceed) = oneshot::channel();
    drop(locks.lock("a").acquire_blocking().unwrap().spawn(|_| may_proceed));
    assert_eq!(locks.drain_blocking(Duration::from_millis(50)).unwrap().len(), 1);
    assert!(other.try_acquire_blocking().unwrap().is_none());
    proceed.send(()).unwrap();
    assert_eq!(locks.drain_blocking(LONG).unwrap(), []);

    let running = other.try_acquire_blocking().unwrap().unwrap().spawn(async |_| Handle::try_current().is_err());
    assert!(block_on(running).unwrap().value);
}

/// A backend that passes a guard to `spawn` in a call, as a credentials provider could. It reports whether the body
/// runs in a runtime, which could only be that of the client.
#[derive(Debug)]
struct Spawner {
    memory: MemoryBackend,
    guards: Mutex<Option<[LockGuard; 2]>>,
    has_runtime: Sender<bool>,
}

#[async_trait]
impl Backend for Spawner {
    fn capabilities(&self) -> Capabilities {
        self.memory.capabilities()
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        let [first, second] = self.guards.lock().unwrap().take().unwrap();
        let has_runtime = self.has_runtime.clone();
        let body = async move |_| has_runtime.send(Handle::try_current().is_ok());
        drop(first.spawn(body.clone()));
        tokio::task::spawn_blocking(|| drop(second.spawn(body))).await.unwrap();
        self.memory.try_acquire(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        self.memory.extend(claim).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        self.memory.release(claim).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        self.memory.inspect(name).await
    }
}

#[test]
fn the_body_never_runs_on_the_thread_of_a_client() {
    let other = LockClient::new(MemoryBackend::new());
    let guards = Mutex::new(Some(["a", "b"].map(|name| other.lock(name).acquire_blocking().unwrap())));
    let (has_runtime, reports) = mpsc::channel();
    let locks = LockClient::new(Spawner { memory: MemoryBackend::new(), guards, has_runtime });
    let _guard = locks.lock("c").acquire_blocking().unwrap();
    assert_eq!([(); 2].map(|()| reports.recv_timeout(LONG).unwrap()), [false; 2]);
}

#[test]
fn a_runtime_that_shuts_down_leaves_the_lock_to_expire() {
    for has_started in [false, true] {
        let memory = MemoryBackend::new();
        let locks = LockClient::new(memory.clone());
        let guard = locks.lock("a").ttl(Duration::from_secs(1)).acquire_blocking().unwrap();
        let lease = guard.lease();
        let runtime = Builder::new_current_thread().build().unwrap();
        let running = {
            let _context = runtime.enter();
            guard.spawn(|_| pending::<()>())
        };
        if has_started {
            runtime.block_on(tokio::task::yield_now());
        }
        drop(runtime);

        let error = block_on(running).unwrap_err();
        assert!(error.kind() == ErrorKind::Lost && error.loss_reason() == Some(LossReason::Abandoned), "{error}");
        let _next = LockClient::new(memory).lock("a").wait(LONG).acquire_blocking().unwrap();
        // A released lease has no loss.
        assert_eq!(lease.lost().now_or_never(), Some(LossReason::Expired));
    }
}

/// One worker cancels the task of a database connection, while another is still polling the body that waits for it.
#[test]
fn a_body_that_the_shutdown_makes_return_leaves_the_lock_to_expire() {
    let memory = MemoryBackend::new();
    let locks = LockClient::new(memory.clone());
    let guard = locks.lock("a").ttl(Duration::from_secs(1)).acquire_blocking().unwrap();
    let lease = guard.lease();
    let runtime = Builder::new_multi_thread().worker_threads(2).build().unwrap();
    let (connection, response) = mpsc::channel::<()>();
    runtime.spawn(pending::<()>().map(|()| drop(connection)));
    let (committing, is_committing) = mpsc::channel();
    let running = {
        let _context = runtime.enter();
        guard.spawn(async move |_| {
            committing.send(()).unwrap();
            // The check for a shutdown must not depend on the task's budget.
            while tokio::task::coop::consume_budget().now_or_never().is_some() {}
            response.recv_timeout(LONG)
        })
    };
    is_committing.recv_timeout(LONG).unwrap();
    drop(runtime);

    assert_eq!(block_on(running).unwrap().value, Err(RecvTimeoutError::Disconnected));
    let _next = LockClient::new(memory).lock("a").wait(LONG).acquire_blocking().unwrap();
    assert_eq!(lease.lost().now_or_never(), Some(LossReason::Expired));
}

#[test]
fn a_value_survives_a_runtime_that_shuts_down_during_the_release() {
    let locks = LockClient::new(MemoryBackend::new());
    let guard = locks.lock("a").min_hold(Duration::from_millis(200)).acquire_blocking().unwrap();
    let runtime = Builder::new_current_thread().build().unwrap();
    let (returning, has_returned) = oneshot::channel();
    let running = {
        let _context = runtime.enter();
        guard.spawn(async |_| returning.send(()).map(|()| thread::current().id()))
    };
    runtime.block_on(has_returned).unwrap();
    drop(runtime);
    assert_eq!(block_on(running).unwrap().value, Ok(thread::current().id()));
}
