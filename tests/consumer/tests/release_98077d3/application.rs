//! An application that uses each primitive through the facade.
use std::time::Duration;

use fencelock::{ErrorKind, Leader, LockClient, LockGuard, Mode, Permit, Result, TestLocks};

const YEAR: Duration = Duration::from_secs(366 * 24 * 3600);

#[tokio::test]
async fn readers_share_a_lock_and_exclude_a_writer() -> Result<()> {
    let locks: LockClient = fencelock::connect("memory:").await?;
    let reader: LockGuard = locks.lock("shared").shared().await?;
    let other: LockGuard = tokio::spawn(locks.lock("shared").shared().acquire()).await.unwrap()?;
    assert_eq!((reader.mode(), locks.lock("shared").holders().await?.len()), (Mode::Shared, 2));
    assert!(locks.lock("shared").try_acquire().await?.is_none());
    reader.finish().await.and(other.finish().await)
}

#[tokio::test(start_paused = true)]
async fn a_semaphore_has_a_limit_and_reports_a_loss() -> Result<()> {
    let service: TestLocks = TestLocks::new();
    let semaphore = service.client().semaphore("gpu", 1);
    let permit: Permit = semaphore.acquire().await?;
    assert_eq!((permit.slot(), permit.name().as_str()), (0, "gpu/permit/0"));
    assert!(semaphore.try_acquire().await?.is_none());
    service.evict_permit("gpu", 0).await;
    assert_eq!(permit.finish().await.unwrap_err().kind(), ErrorKind::Lost);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_set_holds_all_of_its_locks() -> Result<()> {
    let locks: LockClient = TestLocks::new().client();
    let set = locks.all([locks.lock("b"), locks.lock("a")]).acquire().await?;
    assert_eq!(locks.list("").await?.len(), 2);
    assert!(matches!(locks.lock("a").observe().next().await, Some(Leader::Is(_))));
    set.finish().await
}

#[tokio::test(start_paused = true)]
async fn a_periodic_job_runs_until_it_has_succeeded() -> Result<()> {
    let lock = TestLocks::new().client().lock("report");
    assert_eq!(lock.succeed_once_per(YEAR, |_| async { Err::<(), _>("failed") }).await?, Some(Err("failed")));
    assert_eq!(tokio::spawn(lock.run_once_per(YEAR, |_| async { "ran" })).await.unwrap()?, Some("ran"));
    assert_eq!(lock.run_once_per(YEAR, |_| async { "ran" }).await?, None);
    Ok(())
}
