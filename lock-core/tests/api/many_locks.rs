//! A client with thousands of locks does not overload its service. The clock is paused.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{
    Attempt, Backend, Capabilities, Claim, Clock, Extension, Holder, LockClient, LockGuard, LockName, MemoryBackend,
    Op, Release, Result, Watching, async_trait,
};
use tokio::runtime::Handle;
use tokio::sync::{Notify, RwLock};
use tokio::time::{Instant, sleep, timeout};

const TTL: Duration = Duration::from_secs(30);

/// So long that no extension is due during a test.
const LONG_TTL: Duration = Duration::from_secs(3600);

/// A service that takes 1 ms for each extension and release, one at a time. It never responds to those for names that
/// start with `frozen`.
#[derive(Clone, Debug)]
struct Service {
    state: Arc<State>,
}

#[derive(Debug)]
struct State {
    memory: MemoryBackend,
    /// Each request holds the write lock. A test pauses the service by holding a read lock.
    worker: RwLock<()>,
    disconnected: Notify,
    has_independent_watches: AtomicBool,
    calls: Mutex<Vec<Call>>,
}

#[derive(Clone, Debug)]
struct Call {
    op: Op,
    name: LockName,
    at: Instant,
}

impl Service {
    fn start() -> (Self, LockClient) {
        let state = Arc::new(State {
            memory: MemoryBackend::with_clock(Clock::tokio()),
            worker: RwLock::new(()),
            disconnected: Notify::new(),
            has_independent_watches: AtomicBool::new(false),
            calls: Mutex::default(),
        });
        let service = Self { state };
        (service.clone(), LockClient::builder(service).clock(Clock::tokio()).on_runtime(Handle::current()).build())
    }

    fn record(&self, op: Op, claim: &Claim) {
        self.state.calls.lock().unwrap().push(Call { op, name: claim.name.clone(), at: Instant::now() });
    }

    async fn serve(&self, op: Op, claim: &Claim) {
        self.record(op, claim);
        if claim.name.as_str().starts_with("frozen") {
            return pending().await;
        }
        let _worker = self.state.worker.write().await;
        sleep(Duration::from_millis(1)).await;
    }

    /// Removes and returns the `op` calls so far.
    fn drain(&self, op: Op) -> Vec<Call> {
        self.state.calls.lock().unwrap().extract_if(.., |call| call.op == op).collect()
    }
}

#[async_trait]
impl Backend for Service {
    fn capabilities(&self) -> Capabilities {
        self.state.memory.capabilities()
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        self.state.memory.try_acquire(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        self.serve(Op::Extend, claim).await;
        self.state.memory.extend(claim).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        self.serve(Op::Release, claim).await;
        self.state.memory.release(claim).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        self.state.memory.inspect(name).await
    }

    async fn watch(&self, claim: &Claim, _: Watching) {
        self.record(Op::Watch, claim);
        self.state.disconnected.notified().await;
    }

    fn has_independent_watches(&self) -> bool {
        self.state.has_independent_watches.load(Ordering::Relaxed)
    }
}

async fn hold(client: &LockClient, count: usize, ttl: Duration) -> Vec<LockGuard> {
    let acquires = (0..count).map(|number| client.lock(number.to_string()).ttl(ttl).acquire());
    join_all(acquires).await.into_iter().map(Result::unwrap).collect()
}

/// Returns how many calls there were at each time.
fn bursts(calls: &[Call]) -> Vec<usize> {
    calls.chunk_by(|one, next| one.at == next.at).map(<[Call]>::len).collect()
}

#[tokio::test(start_paused = true)]
async fn extensions_share_their_times_and_none_is_late() {
    let (service, client) = Service::start();
    let started = Instant::now();
    let _guards = hold(&client, 500, TTL).await;
    sleep(TTL).await;
    let extensions = service.drain(Op::Extend);
    // One burst every 256 ms, each of which the timer's resolution can split in two.
    assert!(bursts(&extensions).len() <= 2 * 118, "{:?}", bursts(&extensions));
    assert!(bursts(&extensions).iter().all(|burst| *burst < 50), "{:?}", bursts(&extensions));
    let mut latest = BTreeMap::new();
    for Call { name, at, .. } in extensions {
        let previous = latest.insert(name, at);
        let since = previous.unwrap_or(started);
        let limit = if previous.is_some() { TTL / 30 * 11 } else { TTL / 3 };
        assert!(at - since <= limit + Duration::from_millis(1), "{:?}", at - since);
    }
    assert_eq!(latest.len(), 500);
}

#[tokio::test(start_paused = true)]
async fn watches_start_gradually_and_do_so_again_if_a_pause_has_stopped_them() {
    for (are_independent, restarted) in [(false, &[200; 5][..]), (true, &[])] {
        let (service, client) = Service::start();
        service.state.has_independent_watches.store(are_independent, Ordering::Relaxed);
        let _guards = hold(&client, 1000, LONG_TTL).await;
        sleep(Duration::from_millis(600)).await;
        assert_eq!(bursts(&service.drain(Op::Watch)), [200; 5]);

        let pause = service.state.worker.read().await;
        let guard = client.lock("slow").acquire().await.unwrap();
        let release = tokio::spawn(guard.finish());
        sleep(Duration::from_millis(2500)).await;
        assert!(service.drain(Op::Watch).is_empty());
        drop(pause);
        release.await.unwrap().unwrap();
        sleep(Duration::from_millis(500)).await;
        assert_eq!(bursts(&service.drain(Op::Watch)), restarted);
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_lost_connection_an_extension_overtakes_the_checks() {
    let (service, client) = Service::start();
    let guards = hold(&client, 2000, LONG_TTL).await;
    sleep(Duration::from_secs(2)).await;
    let survivor = client.lock("survivor").ttl(LONG_TTL).acquire().await.unwrap();
    for guard in &guards {
        service.state.memory.force_release(guard.name(), None).await.unwrap();
    }
    service.state.disconnected.notify_waiters();
    sleep(Duration::from_millis(10)).await;
    // It waits for 256 checks, and the releases of the ten locks that were found lost.
    timeout(Duration::from_millis(270), survivor.extend(LONG_TTL)).await.unwrap().unwrap();
    // The checks, and the releases of the lost locks, still use all of the service's time.
    timeout(Duration::from_secs(4), join_all(guards.iter().map(LockGuard::lost))).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_close_that_outlasts_the_timeout_sends_each_release_once() {
    let (service, client) = Service::start();
    let guards = hold(&client, 6000, LONG_TTL).await;
    let closed = tokio::spawn(client.close(Duration::from_millis(6100)));
    sleep(Duration::from_millis(1)).await;
    assert!(!guards.iter().any(LockGuard::is_held));
    assert_eq!(closed.await.unwrap(), []);
    assert_eq!(service.drain(Op::Release).len(), 6000);
}

#[tokio::test(start_paused = true)]
async fn an_awaited_release_overtakes_those_of_dropped_guards() {
    let (_service, client) = Service::start();
    let mut guards = hold(&client, 3000, LONG_TTL).await;
    let last = guards.pop().unwrap();
    drop(guards);
    sleep(Duration::from_millis(10)).await;
    assert_eq!(timeout(Duration::from_millis(1030), last.release()).await.unwrap().unwrap(), Release::Released);
}

#[tokio::test(start_paused = true)]
async fn releases_without_a_response_delay_another_only_briefly() {
    let (service, client) = Service::start();
    let frozen =
        join_all((0..5000).map(|number| client.lock(format!("frozen {number}")).ttl(LONG_TTL).acquire())).await;
    let healthy = client.lock("healthy").ttl(LONG_TTL).acquire().await.unwrap();
    drop(frozen);
    sleep(Duration::from_millis(10)).await;
    drop(healthy);
    sleep(Duration::from_millis(310)).await;
    assert_eq!(bursts(&service.drain(Op::Release)), [1024, 1024, 2048, 905]);
    assert!(client.lock("healthy").inspect().await.unwrap().is_none());
}
