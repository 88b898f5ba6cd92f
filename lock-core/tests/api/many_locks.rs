//! A client with thousands of locks does not overload its service. The clock is paused.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{
    Attempt, Backend, Capabilities, Claim, Clock, Extension, Holder, LockClient, LockGuard, LockName, MemoryBackend,
    Release, Result, Watching, async_trait,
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
struct Service(Arc<State>);

#[derive(Debug)]
struct State {
    memory: MemoryBackend,
    /// A request has the write lock, and a pause a read lock.
    worker: RwLock<()>,
    disconnected: Notify,
    has_independent_watches: AtomicBool,
    calls: Mutex<Vec<Call>>,
}

#[derive(Clone, Debug)]
struct Call {
    kind: &'static str,
    name: LockName,
    at: Instant,
}

impl Service {
    fn start() -> (Self, LockClient) {
        let service = Self(Arc::new(State {
            memory: MemoryBackend::with_clock(Clock::tokio()),
            worker: RwLock::new(()),
            disconnected: Notify::new(),
            has_independent_watches: AtomicBool::new(false),
            calls: Mutex::default(),
        }));
        (service.clone(), LockClient::builder(service).clock(Clock::tokio()).on_runtime(Handle::current()).build())
    }

    fn record(&self, kind: &'static str, claim: &Claim) {
        self.0.calls.lock().unwrap().push(Call { kind, name: claim.name.clone(), at: Instant::now() });
    }

    async fn serve(&self, kind: &'static str, claim: &Claim) {
        self.record(kind, claim);
        if claim.name.as_str().starts_with("frozen") {
            return pending().await;
        }
        let _worker = self.0.worker.write().await;
        sleep(Duration::from_millis(1)).await;
    }

    /// Removes and returns the calls of one kind so far.
    fn take(&self, kind: &str) -> Vec<Call> {
        self.0.calls.lock().unwrap().extract_if(.., |call| call.kind == kind).collect()
    }
}

#[async_trait]
impl Backend for Service {
    fn capabilities(&self) -> Capabilities {
        self.0.memory.capabilities()
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        self.0.memory.try_acquire(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        self.serve("extend", claim).await;
        self.0.memory.extend(claim).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        self.serve("release", claim).await;
        self.0.memory.release(claim).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        self.0.memory.inspect(name).await
    }

    async fn watch(&self, claim: &Claim, _: Watching) {
        self.record("watch", claim);
        self.0.disconnected.notified().await;
    }

    fn has_independent_watches(&self) -> bool {
        self.0.has_independent_watches.load(Ordering::Relaxed)
    }
}

async fn hold(client: &LockClient, count: usize, ttl: Duration) -> Vec<LockGuard> {
    join_all((0..count).map(|number| client.lock(number.to_string()).ttl(ttl).acquire()))
        .await
        .into_iter()
        .map(Result::unwrap)
        .collect()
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
    let extensions = service.take("extend");
    // One in 256 ms, each of which the timer's resolution can split in two.
    assert!(bursts(&extensions).len() <= 2 * 118, "{:?}", bursts(&extensions));
    assert!(bursts(&extensions).iter().all(|burst| *burst < 50), "{:?}", bursts(&extensions));
    let mut latest = BTreeMap::new();
    for Call { name, at, .. } in extensions {
        let (since, limit) = latest.insert(name, at).map_or((started, TTL / 3), |last| (last, TTL / 30 * 11));
        assert!(at - since <= limit + Duration::from_millis(1), "{:?}", at - since);
    }
    assert_eq!(latest.len(), 500);
}

#[tokio::test(start_paused = true)]
async fn watches_start_gradually_and_do_so_again_if_a_pause_has_stopped_them() {
    for (are_independent, restarted) in [(false, &[200; 5][..]), (true, &[])] {
        let (service, client) = Service::start();
        service.0.has_independent_watches.store(are_independent, Ordering::Relaxed);
        let _guards = hold(&client, 1000, LONG_TTL).await;
        sleep(Duration::from_millis(600)).await;
        assert_eq!(bursts(&service.take("watch")), [200; 5]);

        let pause = service.0.worker.read().await;
        let guard = client.lock("slow").acquire().await.unwrap();
        let release = tokio::spawn(guard.finish());
        sleep(Duration::from_millis(2500)).await;
        assert!(service.take("watch").is_empty());
        drop(pause);
        release.await.unwrap().unwrap();
        sleep(Duration::from_millis(500)).await;
        assert_eq!(bursts(&service.take("watch")), restarted);
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_lost_connection_an_extension_overtakes_the_checks() {
    let (service, client) = Service::start();
    let guards = hold(&client, 2000, LONG_TTL).await;
    sleep(Duration::from_secs(2)).await;
    let survivor = client.lock("survivor").ttl(LONG_TTL).acquire().await.unwrap();
    for guard in &guards {
        service.0.memory.force_release(guard.name(), None).await.unwrap();
    }
    service.0.disconnected.notify_waiters();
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
    assert_eq!(service.take("release").len(), 6000);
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
    assert_eq!(bursts(&service.take("release")), [1024, 1024, 2048, 905]);
    assert!(client.lock("healthy").inspect().await.unwrap().is_none());
}
