//! Shared locks as an application uses them.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use lock_core::{Lock, LockClient};
use tokio::time::sleep;

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::ensure;
use crate::trial::client_checks::{GuardChecks, LockChecks, ResultChecks};

cases! { "shared_client":
    a_writer_acquires_under_a_stream_of_readers since 4 needs Shared,
    waiting_readers_hold_the_lock_together_after_a_writer since 4 needs Shared,
    a_set_can_have_shared_members since 4 needs Shared,
}

/// The shared state of a stream of readers, which acquire and release the lock in a loop.
#[derive(Default)]
struct Stream {
    grants: AtomicUsize,
    has_writer: AtomicBool,
    /// The number of grants to readers that sent their request while the writer was already waiting.
    overtaking: AtomicUsize,
    is_stopped: AtomicBool,
}

impl Stream {
    async fn read(self: Arc<Self>, lock: Lock, hold: Duration) {
        while !self.is_stopped.load(SeqCst) {
            let is_behind_writer = self.has_writer.load(SeqCst);
            let guard = lock.acquires().await;
            self.grants.fetch_add(1, SeqCst);
            if is_behind_writer {
                self.overtaking.fetch_add(1, SeqCst);
            }
            sleep(hold).await;
            guard.releases().await;
        }
    }
}

async fn a_writer_acquires_under_a_stream_of_readers(t: &Trial) {
    let stream = Arc::new(Stream::default());
    let hold = t.ttl() / 10;
    let slowest = t.lock().shared().acquires().await;
    let clients = [t.client(), t.client()];
    let readers = Vec::from_iter((0..4).map(|number| {
        let lock = t.lock_of(&clients[number as usize % 2]).shared();
        tokio::spawn(Arc::clone(&stream).read(lock, hold + hold * number / 3))
    }));
    let has_started = async {
        while stream.grants.load(SeqCst) < 8 {
            sleep(hold).await;
        }
    };
    t.wait_for(has_started, "the first readers").await;

    let backend = t.open_unmanaged();
    let is_waiting = backend.next_acquire_response();
    let client = t.builder(backend).build();
    t.close_client_at_end(&client);
    let lock = t.lock_of(&client);
    let writer = tokio::spawn(async move { lock.acquires().await });
    t.wait_for(is_waiting, "the writer's first request").await;
    stream.has_writer.store(true, SeqCst);
    sleep(hold * 8).await;
    let overtaking = stream.overtaking.load(SeqCst);
    ensure!(overtaking == 0, "{overtaking} readers were granted the lock although a writer was waiting");
    ensure!(!writer.is_finished(), "a writer has stopped waiting for {slowest:?}");

    slowest.releases().await;
    let guard = t.join_all([writer]).await.remove(0);
    stream.is_stopped.store(true, SeqCst);
    guard.releases().await;
    t.join_all(readers).await;
}

async fn waiting_readers_hold_the_lock_together_after_a_writer(t: &Trial) {
    let writer = t.lock().acquires().await;
    let [busy_client, other_client] = &[t.client(), t.client()];
    // `busy_client` gets 20 readers, which exceeds the number of concurrent requests that a client sends for one lock's
    // readers.
    let locks = (0..24).map(|number| t.lock_of(if number < 4 { other_client } else { busy_client }).shared());
    let readers = Vec::from_iter(locks.map(|lock| tokio::spawn(async move { lock.acquires().await })));
    sleep(t.ttl() / 4).await;
    ensure!(readers.iter().all(|reader| !reader.is_finished()), "a reader has stopped waiting for {writer:?}");
    writer.releases().await;
    for reader in t.join_all(readers).await {
        reader.still_holds();
        ensure!(reader.token() > writer.token(), "{reader:?} has no higher token than the earlier {writer:?}");
    }
}

async fn a_set_can_have_shared_members(t: &Trial) {
    let lock = |client: &LockClient, suffix: &str| client.lock(t.name_with(suffix).as_str()).ttl(t.long_ttl());
    let (client, other) = (t.client(), t.client());
    let reader = lock(&other, "/read").shared().wait(t.wait_limit()).acquires().await;
    let members = [lock(&client, "/both").shared(), lock(&client, "/read").shared(), lock(&client, "/both")];
    let set = client.all(members).try_acquire().await.succeeds();
    ensure!(set.is_some(), "a set was refused although only {reader:?} holds one of its shared members");
    lock(&other, "/both").shared().is_refused().await;
    reader.releases().await;
    lock(&other, "/read").is_refused().await;
}
