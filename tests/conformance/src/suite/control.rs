//! The control lock, which shows whether the machine or the service was slow during an attempt.
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use lock_core::{Attempt, Backend, Claim, LockName};
use tokio::runtime::Builder;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::Service;
use crate::trial::instance::Instance;
use crate::trial::random_name;

/// The time between two cycles. A stall that is long enough to expire the shortest lease cannot fit between them.
const INTERVAL: Duration = Duration::from_millis(100);

/// How long the control's backend may take to release its lock and to close.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(15);

/// Keeps acquiring and releasing a lock that no case uses, until it is dropped.
///
/// It has a dedicated thread and its own backend instance, on a healthy network. The faults that a case injects, and a
/// backend's reaction to them, therefore do not delay it. All cases that run concurrently share one control.
pub(super) struct Control {
    cycles: watch::Receiver<Vec<Cycle>>,
    /// Dropping the sender stops the thread.
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

struct Cycle {
    ended: Instant,
    /// The duration of its two calls, plus the delay of the timer before them.
    duration: Duration,
}

impl Control {
    pub(super) fn start(service: Arc<Service>, ttl: Duration) -> Self {
        let (sender, cycles) = watch::channel(Vec::new());
        let (stop, stopped) = oneshot::channel();
        let thread = thread::spawn(move || {
            let runtime = Builder::new_current_thread().enable_all().build().expect("failed to build a tokio runtime");
            runtime.block_on(run(&service, ttl, &sender, stopped));
            runtime.shutdown_background();
        });
        Self { cycles, running: Some((stop, thread)) }
    }

    /// Returns the duration of the slowest cycle since `start`, including the cycle in progress. Waits for that cycle
    /// for at most `limit`.
    pub(super) async fn slowest_since(&self, start: Instant, limit: Duration) -> Duration {
        let now = Instant::now();
        let mut cycles = self.cycles.clone();
        let has_caught_up = |cycles: &Vec<Cycle>| cycles.last().is_some_and(|cycle| cycle.ended >= now);
        if timeout(limit, cycles.wait_for(has_caught_up)).await.is_err() {
            return limit;
        }
        let cycles = cycles.borrow();
        cycles.iter().filter(|cycle| cycle.ended >= start).map(|cycle| cycle.duration).max().unwrap_or_default()
    }
}

impl Drop for Control {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            // If the backend panics, the cases report that.
            let _ = thread.join();
        }
    }
}

async fn run(service: &Service, ttl: Duration, cycles: &watch::Sender<Vec<Cycle>>, stopped: oneshot::Receiver<()>) {
    let mut lock = ControlLock::new(service, ttl);
    tokio::select! {
        () = lock.measure(cycles) => {}
        _ = stopped => {}
    }
    let _ = timeout(CLOSE_TIMEOUT, lock.close()).await;
}

/// Returns how long a new client takes to connect, and to acquire and release a lock. Waits for at most `limit`.
pub(super) async fn time_new_client(service: &Service, ttl: Duration, limit: Duration) -> Duration {
    let mut lock = ControlLock::new(service, ttl);
    let start = Instant::now();
    let _ = timeout(limit, lock.acquire_and_release()).await;
    let took = start.elapsed();
    let _ = timeout(CLOSE_TIMEOUT, lock.close()).await;
    took
}

struct ControlLock {
    backend: Instance,
    name: LockName,
    ttl: Duration,
    /// The claim of the cycle in progress.
    unreleased: Option<Claim>,
}

impl ControlLock {
    fn new(service: &Service, ttl: Duration) -> Self {
        Self { backend: (service.open)(Duration::ZERO), name: random_name(), ttl, unreleased: None }
    }

    async fn measure(&mut self, cycles: &watch::Sender<Vec<Cycle>>) {
        // The first cycle also connects, and may create a schema.
        self.acquire_and_release().await;
        loop {
            let due = Instant::now() + INTERVAL;
            sleep(INTERVAL).await;
            self.acquire_and_release().await;
            let cycle = Cycle { ended: Instant::now(), duration: due.elapsed() };
            cycles.send_modify(|cycles| cycles.push(cycle));
        }
    }

    /// Ignores the results: an error that arrives quickly is no evidence of a slow machine.
    async fn acquire_and_release(&mut self) {
        let claim = self.unreleased.insert(Claim::new(self.name.clone(), self.ttl));
        match self.backend.try_acquire(claim).await {
            Ok(Attempt::Granted(grant)) => {
                claim.token = Some(grant.token);
                claim.place = grant.place;
            }
            Ok(Attempt::Contended(contention)) => claim.place = contention.place,
            Err(_) => claim.unsure = true,
        }
        let _ = self.backend.release(claim).await;
        self.unreleased = None;
    }

    async fn close(self) {
        if let Some(mut claim) = self.unreleased {
            claim.unsure = true;
            let _ = self.backend.release(&claim).await;
        }
        self.backend.close().await;
    }
}
