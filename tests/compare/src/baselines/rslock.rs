use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{
    Attempt, Backend, BootTime, Capabilities, Claim, Clock, Contention, Extension, Grant, Holder, LockName, OwnerId,
    Release, Result, Scope, async_trait,
};
use rslock::{Lock, LockManager};

use super::redlock::timestamp_token;

/// The clause about extensions is needed because rslock deletes the lock when an extension does not reach a majority,
/// and only then retries. Meanwhile, the holder's lease is still valid.
const ASSUMPTION: &str = "the servers keep their data (no restart, flush or eviction), no server's clock is set \
                          forward, every server responds to each extension, and the clients' clocks agree";

/// The crate rslock with its default settings. It has no fencing tokens, so this baseline uses the client's wall-clock
/// time as the token.
#[derive(Debug)]
pub(super) struct Rslock {
    manager: LockManager,
    held: Mutex<HashMap<(LockName, OwnerId), Arc<Lock>>>,
}

impl Rslock {
    pub(super) fn new(urls: Vec<String>) -> Self {
        Self { manager: LockManager::new(urls), held: Mutex::default() }
    }
}

fn key(claim: &Claim) -> (LockName, OwnerId) {
    (claim.name.clone(), claim.owner)
}

/// Returns the duration of the lease, measured from `requested_at` as lock-core expects. rslock measures it from the
/// response instead, so the time that the request took is added.
fn lease(granted: &Lock, requested_at: BootTime) -> Duration {
    Clock::system().now().since(requested_at) + Duration::from_millis(granted.validity_time as u64)
}

#[async_trait]
impl Backend for Rslock {
    fn capabilities(&self) -> Capabilities {
        Capabilities::new(Scope::Network, ASSUMPTION)
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        let requested_at = Clock::system().now();
        // rslock's errors do not distinguish a held lock from servers that are down.
        let Ok(granted) = self.manager.lock(claim.name.as_str(), claim.ttl).await else {
            return Ok(Attempt::Contended(Contention::new()));
        };
        let grant = Grant::new(timestamp_token()?, lease(&granted, requested_at));
        lock(&self.held).insert(key(claim), Arc::new(granted));
        Ok(Attempt::Granted(grant))
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        let requested_at = Clock::system().now();
        let Some(held) = lock(&self.held).get(&key(claim)).cloned() else { return Ok(Extension::Lost) };
        Ok(match self.manager.extend(&held, claim.ttl).await {
            Ok(extended) => Extension::extended(lease(&extended, requested_at)),
            // Any error other than a timeout means that rslock has deleted the lock on every server.
            Err(_) => Extension::Lost,
        })
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        let Some(held) = lock(&self.held).remove(&key(claim)) else { return Ok(Release::NotHeld) };
        self.manager.unlock(&held).await;
        Ok(Release::Released)
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        let response = self.manager.query_redis_for_key_value(name.as_str().as_bytes()).await;
        let Ok(Some(owner)) = response else { return Ok(None) };
        Ok(Some(Holder::new(name.clone(), owner.escape_ascii().to_string())))
    }
}
