//! The work that only one instance does.
use std::time::Duration;

use fencelock::Lease;
use lock_fence::SqlFence;
use sqlx::PgPool;

/// The leader's loop. The election cancels this loop when the lease is lost or when the instance resigns.
pub async fn lead(database: &PgPool, lease: &Lease) {
    tracing::info!("leading in term {}", lease.token());
    loop {
        if let Err(error) = update_dashboard(database, lease).await {
            tracing::warn!("cannot update the dashboard: {error}");
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Recomputes the dashboard's revenue. The fence keeps a former leader from overwriting the value that its successor
/// has written.
async fn update_dashboard(database: &PgPool, lease: &Lease) -> anyhow::Result<()> {
    let fence = SqlFence::enter_for_lock(database, "fences", lease).await?;
    let mut transaction = fence.write(database.begin_with(crate::orders::BEGIN).await?).await?;
    let update = "UPDATE dashboard SET revenue = (SELECT coalesce(sum(total), 0) FROM orders)";
    sqlx::query(update).execute(&mut *transaction).await?;
    Ok(transaction.commit().await?)
}

/// The periodic job. If it fails, `run_until_stopped` logs the error.
pub async fn write_report(database: &PgPool) -> sqlx::Result<()> {
    let insert = "INSERT INTO reports SELECT now(), coalesce(sum(total), 0) FROM orders";
    sqlx::query(insert).execute(database).await.map(drop)
}
