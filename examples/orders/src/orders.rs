//! The HTTP API, with a lock and a fence per order.
use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use fencelock::{ErrorKind, LockClient};
use lock_fence::SqlFence;
use sqlx::PgPool;

pub fn router(locks: LockClient, database: PgPool) -> Router {
    Router::new().route("/orders/{id}/{item}", post(add_item)).with_state((locks, database))
}

/// Adds an item to an order, and returns the order's new total.
async fn add_item(
    State((locks, database)): State<(LockClient, PgPool)>,
    Path((id, item)): Path<(i64, String)>,
) -> Result<String, Error> {
    // Dropping the guard releases the lock. `finish` or `run` could report a loss after the commit, although the fence
    // has accepted the write, and the caller would then add the item twice.
    let guard = locks.lock(format!("orders/{id}")).acquire().await?;
    let fence = SqlFence::enter_for_lock(&database, "fences", &guard).await?;

    let mut snapshot = fence.read().await?;
    let select = sqlx::query_scalar("SELECT total FROM orders WHERE id = $1").bind(id);
    let total: i64 = select.fetch_optional(&mut *snapshot).await?.unwrap_or(0);
    snapshot.commit().await?;

    // Stands in for a call to another service, which is too slow to be inside a transaction.
    let select = sqlx::query_scalar("SELECT price FROM prices WHERE item = $1").bind(item);
    let price: i64 = select.fetch_optional(&database).await?.ok_or(Error::UnknownItem)?;

    let mut transaction = fence.write(database.begin().await?).await?;
    let upsert = "INSERT INTO orders VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET total = $2";
    sqlx::query(upsert).bind(id).bind(total + price).execute(&mut *transaction).await?;
    transaction.commit().await?;
    Ok(format!("{}\n", total + price))
}

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("unknown item")]
    UnknownItem,
    #[error(transparent)]
    Lock(#[from] fencelock::Error),
    #[error(transparent)]
    Fence(#[from] lock_fence::Error),
    #[error(transparent)]
    Database(#[from] sqlx::Error),
}

impl IntoResponse for Error {
    /// After each status but 500, the order is unchanged.
    fn into_response(self) -> Response {
        let status = match &self {
            Self::UnknownItem => StatusCode::NOT_FOUND,
            Self::Lock(error) if error.kind() == ErrorKind::Timeout => StatusCode::LOCKED,
            Self::Lock(error) if error.kind() == ErrorKind::Lost => StatusCode::CONFLICT,
            Self::Fence(error) if error.is_stale() => StatusCode::CONFLICT,
            Self::Lock(error) if error.is_retryable() => StatusCode::SERVICE_UNAVAILABLE,
            // Only a commit can fail with an unknown outcome, and the fence commits no change of the order.
            Self::Fence(lock_fence::Error::Store(_)) => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        tracing::warn!("{status}: {self}");
        (status, format!("{status}\n")).into_response()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use fencelock::{Op, TestLocks};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn contention_and_an_outage_have_different_statuses() {
        let service = TestLocks::new();
        let locks = LockClient::builder(service.clone()).clock(service.clock().clone()).wait(Duration::from_secs(2));
        let locks = locks.on_runtime(tokio::runtime::Handle::current()).build();
        // Neither request gets far enough to connect.
        let state = State((locks, PgPool::connect_lazy("postgres://localhost:1").unwrap()));
        let status = async |id| add_item(state.clone(), Path((id, "tea".into()))).await.into_response().status();

        let _other = service.hold_elsewhere("orders/1").await;
        assert_eq!(status(1).await, StatusCode::LOCKED);
        service.hang(Op::TryAcquire);
        assert_eq!(status(2).await, StatusCode::SERVICE_UNAVAILABLE);
    }
}
