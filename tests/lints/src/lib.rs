//! Each function has a mistake that compiles without a warning by default. With the lints that the manual recommends,
//! clippy warns if an `expect` here is not met, or if it objects to the correct handler.
#![warn(unused_results, clippy::let_underscore_must_use)]
#![expect(dead_code, reason = "only the lints read this code")]

use std::io;
use std::time::Duration;

use fencelock::{Lock, LockClient, LockGuard, LockSet, MultiLock, Permit, Result, Semaphore};

const SECOND: Duration = Duration::from_secs(1);

async fn work() {}

async fn save() -> io::Result<()> {
    Ok(())
}

async fn the_correct_handler(lock: &Lock) -> Result<io::Result<()>> {
    let guard = lock.acquire().await?;
    let done = guard.spawn(|_lease| save()).await?;
    Ok(done.value)
}

async fn a_guard_is_dropped_immediately(lock: &Lock) -> Result<()> {
    #[expect(clippy::let_underscore_must_use)]
    let _ = lock.acquire().await?;
    #[expect(unused_results)]
    lock.try_acquire().await?;
    Ok(())
}

async fn an_outcome_is_discarded(locks: &LockClient, lock: &Lock, guard: &LockGuard) -> Result<()> {
    #[expect(unused_results)]
    guard.is_held();
    #[expect(unused_results)]
    guard.release().await?;
    #[expect(unused_results)]
    locks.election("leader").campaign_with(async |_| save().await).await?;
    #[expect(unused_results)]
    lock.run_once_per(SECOND, |_| save()).await?;
    #[expect(unused_results)]
    lock.succeed_once_per(SECOND, |_| save()).await?;
    #[expect(unused_results)]
    locks.drain(SECOND).await;
    Ok(())
}

#[expect(clippy::await_holding_invalid_type)]
async fn a_cancellation_drops_the_guard(lock: &Lock) -> Result<()> {
    let guard = lock.acquire().await?;
    work().await;
    guard.finish().await
}

#[expect(clippy::await_holding_invalid_type)]
async fn a_cancellation_drops_the_permit(_permit: Permit) {
    work().await;
}

#[expect(clippy::await_holding_invalid_type)]
async fn a_cancellation_drops_the_set(_set: LockSet) {
    work().await;
}

async fn a_cancellation_drops_the_body(lock: &Lock, semaphore: &Semaphore, set: &MultiLock) -> Result<()> {
    #[expect(clippy::disallowed_methods)]
    lock.run(|_| work()).await?;
    #[expect(clippy::disallowed_methods)]
    semaphore.run(|_, _| work()).await?;
    #[expect(clippy::disallowed_methods)]
    set.run(|_| work()).await?;
    Ok(())
}

#[expect(clippy::disallowed_methods)]
async fn a_shutdown_releases_locks_that_are_in_use(locks: &LockClient) -> bool {
    locks.close(SECOND).await.is_empty()
}
