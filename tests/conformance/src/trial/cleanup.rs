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

    /// Closes all clients, and then all backends. Within each group they close concurrently, so that one that is
    /// partitioned from the service does not delay the others.
    pub(super) async fn close_all(&self, limit: Duration) {
        let backends = take(&mut *lock(&self.backends));
        let clients = take(&mut *lock(&self.clients));
        let closing_clients = clients.into_iter().map(|client| async move { client.close(limit).await });
        closing_clients.collect::<JoinSet<_>>().join_all().await;
        let closing_backends = backends.into_iter().map(|backend| async move { timeout(limit, backend.close()).await });
        closing_backends.collect::<JoinSet<_>>().join_all().await;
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

/// Force-releases the locks whose names start with `prefix`. Such locks are left behind by killed processes, and by
/// contenders that never released. They block no other client, but if the service has other users, those users should
/// not see them in a listing.
pub(super) async fn force_release_all(service: &Service, prefix: &LockName, limit: Duration) {
    let backend = (service.open)(Duration::ZERO);
    let release = async {
        // After a force-release, an abandoned waiter may become the next holder, so repeat until nothing is released.
        // `MANY` rounds are enough, since no case has more waiters than that.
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
    // Ignore a timeout: a lock that was not force-released will expire anyway.
    let _ = timeout(limit, release).await;
    let _ = timeout(limit, backend.close()).await;
}
