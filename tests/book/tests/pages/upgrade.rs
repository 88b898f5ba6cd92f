//! The recipe for upgrading a shared lock.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{LockClient, LockGuard, Result};
use lock_matrix::{Deployment, Kind};
use tokio::time::sleep;

const WRITERS: u32 = 3;
const ROUNDS: u32 = 4;
const ACCESS_TIME: Duration = Duration::from_millis(20);

#[derive(Default)]
struct Data {
    value: AtomicU32,
    is_writing: AtomicBool,
}

impl Data {
    /// Reads the value, and checks that no write overlaps the read.
    async fn read(&self) -> u32 {
        let value = self.value.load(SeqCst);
        sleep(ACCESS_TIME).await;
        assert!(!self.is_writing.load(SeqCst) && self.value.load(SeqCst) == value, "a write overlaps a read");
        value
    }

    async fn write(&self, value: u32) {
        self.is_writing.store(true, SeqCst);
        sleep(ACCESS_TIME).await;
        self.value.store(value, SeqCst);
        self.is_writing.store(false, SeqCst);
    }
}

/// Increments the value, and returns a reader's guard for the result.
async fn increment(locks: LockClient, data: Arc<Data>) -> Result<LockGuard> {
    let writer = locks.lock("db/writer").acquire().await?;
    // If the lock `db/writer` is lost, this stops the work.
    let done = writer.spawn(async move |_| {
        let value = data.read().await;
        // Upgrade: wait for the readers to leave, and block new ones.
        locks.lock("db").run(|_| data.write(value + 1)).await?;
        // Downgrade, before `db/writer` is released.
        locks.lock("db").shared().acquire().await
    });
    done.await?.value
}

pub(crate) async fn no_writer_comes_between_an_upgrade_and_a_downgrade(kind: Kind) {
    let service = Deployment::start(kind).await;
    let connect = async || lock_config::connect(&service.url()).await.unwrap();
    let data = Arc::<Data>::default();
    let writer = async |_| {
        let locks = connect().await;
        let mut seen = Vec::new();
        for _ in 0..ROUNDS {
            let reader = increment(locks.clone(), Arc::clone(&data)).await.unwrap();
            seen.push(data.read().await);
            reader.finish().await.unwrap();
        }
        seen
    };
    let reader = async {
        let lock = connect().await.lock("db").shared();
        while lock.run(|_| data.read()).await.unwrap() < WRITERS * ROUNDS {
            sleep(ACCESS_TIME).await;
        }
    };
    let (seen, ()) = lock_lab::soon(async { tokio::join!(join_all((0..WRITERS).map(writer)), reader) }).await;
    // Each writer has read its own value, so every value was seen once.
    let mut seen = seen.concat();
    seen.sort();
    assert_eq!(seen, Vec::from_iter(1..=WRITERS * ROUNDS));
}
