//! A waiter whose acquire follows the release of its client's holder, without waiting for the response. Under a paused
//! clock.
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use lock_core::{
    Attempt, Backend, Capabilities, Claim, Clock, Error, ErrorKind, Extension, Holder, Lock, LockClient,
    LockClientBuilder, LockName, MemoryBackend, Release, Result, async_trait,
};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

const ROUND_TRIP: Duration = Duration::from_millis(100);

/// A service that runs each call immediately, and responds after a round trip.
#[derive(Debug)]
struct Distant {
    memory: MemoryBackend,
    can_pipeline: bool,
    fails_next_release: AtomicBool,
}

impl Distant {
    fn new() -> Self {
        let memory = MemoryBackend::with_clock(Clock::tokio());
        Self { memory, can_pipeline: true, fails_next_release: AtomicBool::new(false) }
    }

    fn builder(self) -> LockClientBuilder {
        LockClient::builder(self).clock(Clock::tokio()).on_runtime(Handle::current())
    }
}

async fn delayed<T>(response: T) -> T {
    sleep(ROUND_TRIP).await;
    response
}

#[async_trait]
impl Backend for Distant {
    fn wrapped_backend(&self) -> Option<&dyn Backend> {
        Some(&self.memory)
    }

    fn capabilities(&self) -> Capabilities {
        self.memory.capabilities()
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        delayed(self.memory.try_acquire(claim).await).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        delayed(self.memory.extend(claim).await).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        if self.fails_next_release.swap(false, Ordering::Relaxed) {
            return delayed(Err(Error::new(ErrorKind::Unavailable, "the request was lost"))).await;
        }
        delayed(self.memory.release(claim).await).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        self.memory.inspect(name).await
    }

    fn can_pipeline_hand_off(&self) -> bool {
        self.can_pipeline
    }
}

/// Passes the lock from task to task, and returns the round trips of each hand-off.
async fn hand_offs(lock: &Lock, count: usize) -> Vec<u128> {
    let mut round_trips = Vec::new();
    let mut holder = lock.acquire().await.unwrap();
    for _ in 0..count {
        let mut waiter = Box::pin(lock.acquire());
        assert!(waiter.as_mut().now_or_never().is_none());
        sleep(ROUND_TRIP).await;
        let token = holder.token();
        let released_at = Instant::now();
        drop(holder);
        holder = waiter.await.unwrap();
        assert!(holder.token() > token);
        round_trips.push(released_at.elapsed().as_millis() / ROUND_TRIP.as_millis());
    }
    round_trips
}

#[tokio::test(start_paused = true)]
async fn a_hand_off_takes_one_round_trip_but_every_eighth_leaves_a_gap() {
    let lock = Distant::new().builder().namespace("shop").unwrap().build().lock("a");
    assert_eq!(hand_offs(&lock, 16).await, [1, 1, 1, 1, 1, 1, 1, 2].repeat(2));
}

#[tokio::test(start_paused = true)]
async fn a_waiter_waits_for_the_response_unless_the_backend_keeps_the_order() {
    let lock = Distant { can_pipeline: false, ..Distant::new() }.builder().build().lock("a");
    assert_eq!(hand_offs(&lock, 2).await, [2, 2]);
}

#[tokio::test(start_paused = true)]
async fn after_a_failed_release_the_waiter_is_refused_until_the_retry() {
    let lock = Distant { fails_next_release: AtomicBool::new(true), ..Distant::new() }.builder().build().lock("a");
    let round_trips = hand_offs(&lock, 2).await;
    assert!(matches!(round_trips[..], [2..=3, 1]), "{round_trips:?}");
}

#[tokio::test(start_paused = true)]
async fn a_waiter_that_is_cancelled_during_a_hand_off_passes_the_lock_on() {
    let lock = Distant::new().builder().build().lock("a");
    let holder = lock.acquire().await.unwrap();
    let mut cancelled = Box::pin(lock.acquire());
    let mut next = Box::pin(lock.acquire());
    assert!(cancelled.as_mut().now_or_never().is_none() && next.as_mut().now_or_never().is_none());
    drop(holder);
    sleep(ROUND_TRIP / 2).await;
    drop(cancelled);
    let cancelled_at = Instant::now();
    next.await.unwrap().finish().await.unwrap();
    assert!(cancelled_at.elapsed() < ROUND_TRIP * 5, "{:?}", cancelled_at.elapsed());
}

#[tokio::test(start_paused = true)]
async fn no_hand_off_starts_before_the_minimum_hold_has_ended() {
    let lock = Distant::new().builder().build().lock("a");
    let started = Instant::now();
    drop(lock.clone().min_hold(ROUND_TRIP * 50).acquire().await.unwrap());
    let _next = lock.acquire().await.unwrap();
    assert!(started.elapsed() >= ROUND_TRIP * 50);
}
