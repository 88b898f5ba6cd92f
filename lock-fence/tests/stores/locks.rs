//! Lock clients, and leases whose tokens a test chooses.
use std::sync::Arc;

use lock_core::{Error, FencingToken, Lease, LockClient, MemoryBackend, Mode};

pub(crate) fn connect(url: &str) -> Result<LockClient, Error> {
    Ok(lock_config::LockConfig::from(url).builder()?.build())
}

/// Returns the lease of a released lock. To a fence, it is the lease of a holder that has not noticed its loss.
async fn lease(token: u64, mode: Mode) -> Arc<Lease> {
    let locks = LockClient::builder(MemoryBackend::new()).token_offset(token - 1).build();
    let lock = locks.lock("resource");
    let lock = if mode == Mode::Shared { lock.shared() } else { lock };
    let lease = lock.acquire().await.unwrap().lease();
    assert_eq!(lease.token().as_u64(), token);
    lease
}

pub(crate) async fn writer(token: u64) -> Arc<Lease> {
    lease(token, Mode::Exclusive).await
}

pub(crate) async fn reader(token: u64) -> Arc<Lease> {
    lease(token, Mode::Shared).await
}

/// Returns a lease of slot 0.
pub(crate) async fn permit(token: u64) -> Arc<Lease> {
    let locks = LockClient::builder(MemoryBackend::new()).token_offset(token - 1).build();
    locks.semaphore("resource", 1).acquire().await.unwrap().lease()
}

/// Returns the rejected token and the newer one.
#[track_caller]
pub(crate) fn stale<T>(result: lock_fence::Result<T>) -> [u64; 2] {
    match result.map(drop) {
        Err(lock_fence::Error::Stale { token, newer, .. }) => [token, newer].map(FencingToken::as_u64),
        other => panic!("expected a stale token, got {other:?}"),
    }
}
