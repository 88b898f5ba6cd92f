//! Whatever a backend does in `watch`, its client's calls make progress. Under a paused clock.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use lock_core::{
    Attempt, Backend, Capabilities, Claim, Clock, Extension, Holder, LockClient, LockName, MemoryBackend, Op, Release,
    Result, TestLocks, Watching, async_trait,
};
use tokio::runtime::Handle;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

const TTL: Duration = Duration::from_secs(3);

/// What a watch does with the only connection.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Watch {
    /// It polls the service, and each response is slow.
    Polls,
    /// It holds the connection forever, waiting for a message.
    Listens,
    /// It panics immediately.
    Panics,
}

/// Locks behind a pool with a single connection, for which every call waits.
#[derive(Clone, Debug)]
struct OneConnection {
    memory: MemoryBackend,
    connection: Arc<Mutex<()>>,
    watches: Arc<AtomicUsize>,
    /// How many of the next extensions hang.
    hanging: Arc<AtomicUsize>,
    watch: Watch,
}

impl OneConnection {
    fn new(memory: &MemoryBackend, watch: Watch) -> Self {
        Self {
            memory: memory.clone(),
            connection: Arc::default(),
            watches: Arc::default(),
            hanging: Arc::default(),
            watch,
        }
    }

    fn client(self) -> LockClient {
        LockClient::builder(self).clock(Clock::tokio()).on_runtime(Handle::current()).build()
    }
}

#[async_trait]
impl Backend for OneConnection {
    fn capabilities(&self) -> Capabilities {
        self.memory.capabilities()
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        let _connection = self.connection.lock().await;
        self.memory.try_acquire(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        let _connection = self.connection.lock().await;
        let decremented = self.hanging.try_update(Ordering::Relaxed, Ordering::Relaxed, |count| count.checked_sub(1));
        if decremented.is_ok() {
            pending().await
        }
        self.memory.extend(claim).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        let _connection = self.connection.lock().await;
        self.memory.release(claim).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        let _connection = self.connection.lock().await;
        self.memory.inspect(name).await
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        self.watches.fetch_add(1, Ordering::Relaxed);
        match self.watch {
            Watch::Polls => loop {
                {
                    let _connection = self.connection.lock().await;
                    sleep(TTL / 10).await;
                    if timeout(Duration::ZERO, self.memory.watch(claim, what)).await.is_ok() {
                        return;
                    }
                }
                sleep(TTL / 30).await;
            },
            Watch::Listens => {
                let _connection = self.connection.lock().await;
                pending().await
            }
            Watch::Panics => panic!("scripted panic"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_that_holds_what_the_calls_need_costs_no_lock() {
    for watch in [Watch::Polls, Watch::Listens, Watch::Panics] {
        let memory = MemoryBackend::with_clock(Clock::tokio());
        let client = OneConnection::new(&memory, watch).client();
        let guard = client.lock("a").ttl(TTL).acquire().await.unwrap();
        let lost = timeout(TTL * 20, guard.lost()).await;
        assert!(lost.is_err(), "{watch:?}: a healthy service, and the lock was lost: {lost:?}");
        let start = Instant::now();
        assert_eq!(guard.release().await.unwrap(), Release::Released);
        assert!(start.elapsed() < TTL / 2, "{watch:?}: the release took {:?}", start.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_of_one_lock_costs_no_other_lock() {
    let memory = MemoryBackend::with_clock(Clock::tokio());
    let client = OneConnection::new(&memory, Watch::Listens).client();
    let guards =
        [client.lock("a").ttl(TTL).acquire().await.unwrap(), client.lock("b").ttl(TTL).acquire().await.unwrap()];
    for _ in 0..100 {
        sleep(TTL / 7).await;
        let start = Instant::now();
        client.lock("c").ttl(TTL).try_acquire().await.unwrap().unwrap().release().await.unwrap();
        assert!(client.lock("a").inspect().await.unwrap().is_some());
        assert!(start.elapsed() <= TTL / 2, "{:?}", start.elapsed());
        assert!(guards.iter().all(|guard| guard.is_held()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiter_whose_watch_holds_the_connection_gets_the_lock() {
    for watch in [Watch::Polls, Watch::Listens, Watch::Panics] {
        let memory = MemoryBackend::with_clock(Clock::tokio());
        let elsewhere = LockClient::builder(memory.clone()).clock(Clock::tokio()).on_runtime(Handle::current()).build();
        let guard = elsewhere.lock("a").ttl(TTL).acquire().await.unwrap();
        let lock = OneConnection::new(&memory, watch).client().lock("a").ttl(TTL);
        let waiter = tokio::spawn(async move { lock.acquire().await });
        sleep(TTL * 5).await;
        guard.release().await.unwrap();
        let start = Instant::now();
        assert!(waiter.await.unwrap().unwrap().is_held());
        assert!(start.elapsed() <= Duration::from_secs(2), "{watch:?}: {:?}", start.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_a_watch_leaves_no_place_in_the_queue() {
    let memory = MemoryBackend::with_clock(Clock::tokio());
    let backend = OneConnection::new(&memory, Watch::Panics);
    let watches = Arc::clone(&backend.watches);
    let elsewhere = LockClient::builder(memory.clone()).clock(Clock::tokio()).on_runtime(Handle::current()).build();
    let guard = elsewhere.lock("a").ttl(TTL).acquire().await.unwrap();
    let waiting = backend.client().lock("a").ttl(TTL * 100).wait(TTL).acquire().await;
    assert_eq!(waiting.unwrap_err().kind(), lock_core::ErrorKind::Timeout);
    assert!(watches.load(Ordering::Relaxed) > 0);
    guard.release().await.unwrap();
    assert!(elsewhere.lock("a").try_acquire().await.unwrap().is_some(), "a place in the queue was left");
}

#[tokio::test(start_paused = true)]
async fn a_lock_that_is_held_for_a_moment_is_not_watched() {
    let locks = TestLocks::new();
    let client = locks.client();
    for _ in 0..10 {
        let guard = client.lock("a").acquire().await.unwrap();
        sleep(Duration::from_millis(10)).await;
        guard.release().await.unwrap();
    }
    assert_eq!(locks.calls(Op::Watch), 0);
    let _guard = client.lock("a").acquire().await.unwrap();
    sleep(Duration::from_millis(200)).await;
    assert_eq!(locks.calls(Op::Watch), 1);
}

/// A request that hangs on a dead connection blocks the next request, which would reconnect.
#[tokio::test(start_paused = true)]
async fn an_extension_that_hangs_leaves_time_for_another_one() {
    let memory = MemoryBackend::with_clock(Clock::tokio());
    let backend = OneConnection::new(&memory, Watch::Polls);
    let hanging = Arc::clone(&backend.hanging);
    let guard = backend.client().lock("a").ttl(TTL).acquire().await.unwrap();
    for _ in 0..10 {
        hanging.store(1, Ordering::Relaxed);
        sleep(TTL * 2).await;
        assert!(guard.is_held());
        assert_eq!(hanging.load(Ordering::Relaxed), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn slow_listings_do_not_delay_a_loss_notice() {
    for tenths in 1..45 {
        let service = TestLocks::new();
        let client = service.client();
        let guard = client.lock("a").ttl(TTL * 100).await.unwrap();
        service.hang(Op::List);
        for _ in 0..tenths * 10 {
            tokio::spawn(client.list(""));
            sleep(Duration::from_millis(10)).await;
        }
        service.evict("a").await;
        assert!(timeout(Duration::from_millis(50), guard.lost()).await.is_ok(), "after {tenths}00 ms");
    }
}

#[tokio::test(start_paused = true)]
async fn an_inspection_gets_the_connection_that_a_watch_holds() {
    let lock = OneConnection::new(&MemoryBackend::new(), Watch::Listens).client().lock("a").ttl(TTL * 1000);
    let guard = lock.acquire().await.unwrap();
    sleep(TTL).await;
    for _ in 0..5 {
        assert_eq!(lock.inspect().await.unwrap().unwrap().token, Some(guard.token()));
    }
}
