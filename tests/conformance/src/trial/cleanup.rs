//! Closes a case's clients, and removes what the case has left in the service.
use std::collections::BTreeSet;
use std::mem::take;
use std::sync::Mutex;
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{Backend, LockClient, LockName, Release};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::Service;
use crate::trial::instance::Instance;

/// A number of locks or waiters that is large, but that a real service still handles quickly.
pub(super) const MANY: usize = 300;

/// What has to be closed or deleted when a case ends. Errors are ignored, since they do not affect the outcome.
#[derive(Default)]
pub(super) struct Cleanup {
    backends: Mutex<Vec<Instance>>,
    clients: Mutex<Vec<LockClient>>,
    watermarks: Mutex<BTreeSet<LockName>>,
}

impl Cleanup {
    pub(super) fn add_backend(&self, backend: &Instance) {
        lock(&self.backends).push(backend.clone());
    }

    pub(super) fn add_client(&self, client: &LockClient) {
        lock(&self.clients).push(client.clone());
    }

    pub(super) fn add_watermark(&self, name: &LockName) {
        lock(&self.watermarks).insert(name.clone());
    }

    /// Closes the clients, then the backends. They close concurrently, so that a partitioned one delays no other.
    pub(super) async fn close_all(&self, limit: Duration) {
        let backends = take(&mut *lock(&self.backends));
        let clients = take(&mut *lock(&self.clients));
        let clients = clients.into_iter().map(|client| async move { client.close(limit).await });
        clients.collect::<JoinSet<_>>().join_all().await;
        let backends = backends.into_iter().map(|backend| async move { timeout(limit, backend.close()).await });
        backends.collect::<JoinSet<_>>().join_all().await;
    }

    pub(super) async fn clear_watermarks(&self, service: &Service, limit: Duration) {
        let names = take(&mut *lock(&self.watermarks));
        if names.is_empty() {
            return;
        }
        let backend = (service.open)(Duration::ZERO);
        let clear = async {
            for name in &names {
                let _ = backend.clear_watermark(name).await;
            }
            backend.close().await;
        };
        let _ = timeout(limit, clear).await;
    }
}

/// Force-releases the locks under `prefix`, which killed processes and contenders that never released have left. They
/// block no other client, but should not appear in the listing of a service that has other users.
pub(super) async fn force_release_all(service: &Service, prefix: &LockName, limit: Duration) {
    let backend = (service.open)(Duration::ZERO);
    let release = async {
        // An abandoned waiter may become the next holder. No case has more than `MANY` waiters.
        for _ in 0..MANY {
            let Ok(page) = backend.list(prefix.as_str(), None).await else { return };
            let mut has_changed = false;
            for holder in page.items {
                let result = backend.force_release(&holder.name, None).await;
                has_changed |= matches!(result, Ok(Release::Released));
            }
            if !has_changed {
                return;
            }
        }
    };
    // A lock that cannot be force-released will expire.
    let _ = timeout(limit, release).await;
    let _ = timeout(limit, backend.close()).await;
}
