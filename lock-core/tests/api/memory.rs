//! What the memory backend costs, and what it can hold.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use lock_core::{Attempt, Backend, Claim, Clock, LockClient, LockName, MemoryBackend, Watching};
use nix::time::{ClockId, clock_gettime};
use tokio::runtime::Handle;

const TTL: Duration = Duration::from_secs(3600);

fn claim(name: impl Into<String>) -> Claim {
    Claim::new(LockName::new(name).unwrap(), TTL)
}

async fn assert_granted(memory: &MemoryBackend, claim: &Claim) {
    assert!(matches!(memory.try_acquire(claim).await.unwrap(), Attempt::Granted(_)));
}

/// Returns the CPU time of 1000 acquires and releases: the lowest of several measurements.
async fn cost(memory: &MemoryBackend) -> Duration {
    let now = || Duration::from(clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).unwrap());
    let mut least = Duration::MAX;
    for _ in 0..5 {
        let start = now();
        for _ in 0..1000 {
            let claim = claim("measured");
            assert_granted(memory, &claim).await;
            memory.release(&claim).await.unwrap();
        }
        least = least.min(now() - start);
    }
    least
}

/// Scanning all tombstones and locks in each call would cost more than a hundred times as much.
#[tokio::test]
async fn a_lock_costs_the_same_whatever_else_is_remembered() {
    let memory = MemoryBackend::new();
    let alone = cost(&memory).await;
    for _ in 0..50_000 {
        let mut unsure = claim("a");
        unsure.unsure = true;
        memory.release(&unsure).await.unwrap();
    }
    for number in 0..10_000 {
        assert_granted(&memory, &claim(number.to_string())).await;
    }
    let among_others = cost(&memory).await;
    assert!(among_others < alone * 20, "{alone:?} for 1000 locks alone, {among_others:?} among others");
}

#[derive(Default)]
struct Wakes(AtomicUsize);

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

#[tokio::test]
async fn a_release_wakes_only_those_that_watch_its_name() {
    let memory = MemoryBackend::new();
    let claims: Vec<_> = (0..100).map(|number| claim(number.to_string())).collect();
    let wakes = Arc::new(Wakes::default());
    let waker = Waker::from(Arc::clone(&wakes));
    let mut watches: Vec<Pin<Box<dyn Future<Output = ()> + Send>>> = Vec::new();
    for claim in &claims {
        assert_granted(&memory, claim).await;
        let mut watch = memory.watch(claim, Watching::Grant);
        assert_eq!(watch.as_mut().poll(&mut Context::from_waker(&waker)), Poll::Pending);
        watches.push(watch);
    }
    memory.release(&claims[7]).await.unwrap();
    assert_eq!(wakes.0.load(Ordering::Relaxed), 1);
    assert!(pin!(&mut watches[7]).poll(&mut Context::from_waker(&waker)).is_ready());
}

#[tokio::test(start_paused = true)]
async fn a_lock_with_the_shortest_ttl_is_held_for_as_long_as_its_guard_lives() {
    let memory = MemoryBackend::with_clock(Clock::tokio());
    let client = LockClient::builder(memory).clock(Clock::tokio()).on_runtime(Handle::current()).build();
    let ttl = client.capabilities().ttl_min;
    let guard = client.lock("a").ttl(ttl).acquire().await.unwrap();
    tokio::time::sleep(ttl * 1000).await;
    assert!(guard.is_held());
}
