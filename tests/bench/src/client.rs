//! What the workloads need of a lock client, whether fencelock's or a peer's.
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use lock_core::{LockClient, async_trait};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// A held lock. Awaiting it releases the lock.
pub(crate) type Held = BoxFuture<'static, ()>;

#[async_trait]
pub(crate) trait Client: Send + Sync {
    /// Waits for the lock `name`.
    async fn acquire(&self, name: &str) -> Held;
}

#[async_trait]
impl Client for LockClient {
    async fn acquire(&self, name: &str) -> Held {
        let guard = self.lock(name).acquire().await.unwrap();
        Box::pin(async move { guard.finish().await.unwrap() })
    }
}

/// Runs `tasks` tasks for the duration `length`. Each task acquires and releases its own lock in a loop. Returns the
/// total number of these cycles per second.
pub(crate) async fn uncontended_rate(client: &Arc<dyn Client>, tasks: usize, length: Duration) -> f64 {
    let started = Instant::now();
    let mut running = JoinSet::new();
    for task in 0..tasks {
        let client = Arc::clone(client);
        running.spawn(async move {
            let name = format!("task-{task}");
            let mut cycles = 0_u32;
            loop {
                let release = client.acquire(&name).await;
                release.await;
                cycles += 1;
                if started.elapsed() >= length {
                    return cycles;
                }
            }
        });
    }
    let cycles: u32 = running.join_all().await.into_iter().sum();
    // Divide by the elapsed time instead of `length`, because each task's last cycle ends after `length` has passed.
    f64::from(cycles) / started.elapsed().as_secs_f64()
}
