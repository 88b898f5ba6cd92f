//! An application that acquires, extends, loses and releases locks.
use std::sync::Arc;
use std::time::Duration;

use lock_config::Schemes;
use lock_core::{
    Clock, Error, ErrorKind, FencingToken, Holder, Lease, LeaseState, Lock, LockClient, LockGuard, LockName, LockUrl,
    LossReason, Lost, Release, Result, TestLocks,
};

use crate::backend::TableBackend;

const MINUTE: Duration = Duration::from_secs(60);

async fn work(lease: Arc<Lease>) -> FencingToken {
    lease.token()
}

#[tokio::test]
async fn a_lock_is_acquired_extended_and_released() -> Result<()> {
    let client: LockClient = lock_config::connect("memory:").await?;
    let lock: Lock = client.lock("orders/1").ttl(MINUTE).label("import");
    let guard: LockGuard = lock.acquire().await?;
    let lease: &Lease = &guard;
    let contended: Error = lock.clone().wait(Duration::ZERO).acquire().await.unwrap_err();
    assert_eq!(contended.kind(), ErrorKind::Timeout);

    let holders: Vec<Holder> = client.list("orders/").await?;
    assert_eq!((holders[0].token, holders[0].label.as_deref()), (Some(lease.token()), Some("import")));
    guard.extend(10 * MINUTE).await?;
    assert!(guard.remaining() > MINUTE);
    assert_eq!(guard.release().await?, Release::Released);
    assert_eq!(guard.state(), LeaseState::Released);

    let next: FencingToken = lock.run(work).await?;
    assert!(next > guard.token());
    let unreleased: Vec<LockName> = client.close(MINUTE).await;
    assert!(unreleased.is_empty());
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_loss_is_signalled_and_a_later_release_is_no_error() -> Result<()> {
    let locks: TestLocks = TestLocks::new();
    let client: LockClient = locks.client();
    let guard: LockGuard = client.lock("leader").acquire().await?;
    let lost: Lost = guard.lost();
    locks.evict("leader").await;
    let reason: LossReason = lost.await;
    assert_eq!(reason, LossReason::Gone);
    assert_eq!(guard.release().await?, Release::NotHeld);
    Ok(())
}

#[test]
fn a_custom_scheme_works_without_a_runtime() -> Result<()> {
    let schemes: Schemes = Schemes::builtin().with("table", |url: &LockUrl| -> Result<TableBackend> {
        url.settings().finish()?;
        Ok(TableBackend::new(Clock::system()))
    });
    let client: LockClient = schemes.builder("table:")?.build();
    let guard: LockGuard = client.lock("job").acquire_blocking()?;
    let second: Option<LockGuard> = client.lock("job").try_acquire_blocking()?;
    assert!(second.is_none());
    assert_eq!(guard.release_blocking()?, Release::Released);
    Ok(())
}
