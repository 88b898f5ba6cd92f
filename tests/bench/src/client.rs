//! What the workloads need of a lock client, whether fencelock's or a peer's.
use futures_util::future::BoxFuture;
use lock_core::{LockClient, async_trait};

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
