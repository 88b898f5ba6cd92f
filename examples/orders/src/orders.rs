//! The HTTP API, with a lock and a fence per order.
use std::time::Duration;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use fencelock::{ErrorKind, LockClient};
use lock_fence::SqlFence;
use sqlx::PgPool;

/// Begins a transaction that the server aborts if it is idle for 5 s. Without that timeout, an instance that is paused
/// inside a transaction would block the lock's next holder until the paused instance resumes.
pub const BEGIN: &str = "BEGIN; SET LOCAL idle_in_transaction_session_timeout = '5s'";

#[derive(Clone)]
struct AppState {
    locks: LockClient,
    database: PgPool,
}

pub fn router(locks: LockClient, database: PgPool) -> Router {
    Router::new().route("/orders/{id}/items/{item}", post(add_item)).with_state(AppState { locks, database })
}

/// Adds an item to an order, and returns the order's new total.
async fn add_item(
    State(AppState { locks, database }): State<AppState>,
    Path((id, item)): Path<(i64, i32)>,
) -> Result<String, Error> {
    // Every write is fenced, so a plain guard is enough, and the README says why it is the best choice here. Without a
    // fence, use `guard.spawn`.
    //
    // `max_hold` ends the lease if a call below hangs, so that the order does not stay locked.
    let guard = locks.lock(format!("orders/{id}")).max_hold(Duration::from_secs(30)).acquire().await?;
    let fence = SqlFence::enter_for_lock(&database, "fences", &guard).await?;

    let mut snapshot = fence.read().await?;
    let select = sqlx::query_scalar("SELECT total FROM orders WHERE id = $1").bind(id);
    let total: i64 = select.fetch_optional(&mut *snapshot).await?.unwrap_or(0);
    snapshot.commit().await?;

    // This query stands in for a call to another service. Such a call is too slow to make inside a transaction.
    let select = sqlx::query_scalar("SELECT price FROM prices WHERE item = $1").bind(item);
    let price: i64 = select.fetch_optional(&database).await?.ok_or(Error::UnknownItem)?;

    let mut transaction = fence.write(database.begin_with(BEGIN).await?).await?;
    let upsert = "INSERT INTO orders VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET total = $2";
    sqlx::query(upsert).bind(id).bind(total + price).execute(&mut *transaction).await?;
    transaction.commit().await.map_err(Error::Commit)?;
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
    #[error("the commit may have failed: {0}")]
    Commit(sqlx::Error),
}

impl IntoResponse for Error {
    /// Any status other than 500 means that the order is unchanged.
    fn into_response(self) -> Response {
        let status = match &self {
            Self::UnknownItem => StatusCode::NOT_FOUND,
            Self::Lock(error) if error.kind() == ErrorKind::Timeout => StatusCode::LOCKED,
            Self::Lock(error) if error.kind() == ErrorKind::Lost => StatusCode::CONFLICT,
            Self::Fence(error) if error.is_stale() => StatusCode::CONFLICT,
            Self::Lock(error) if error.is_retryable() => StatusCode::SERVICE_UNAVAILABLE,
            Self::Fence(lock_fence::Error::Store(_)) | Self::Database(_) => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        tracing::warn!("{status}: {self}");
        (status, format!("{status}\n")).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fencelock::{Op, TestLocks};

    #[tokio::test(start_paused = true)]
    async fn contention_and_an_outage_have_different_statuses() {
        let service = TestLocks::new();
        let locks = LockClient::builder(service.clone()).clock(service.clock().clone()).wait(Duration::from_secs(2));
        let locks = locks.on_runtime(tokio::runtime::Handle::current()).build();
        // Neither request gets far enough to connect.
        let state = State(AppState { locks, database: PgPool::connect_lazy("postgres://localhost:1").unwrap() });
        let status = async |id| add_item(state.clone(), Path((id, 1))).await.into_response().status();

        let _other = service.hold_elsewhere("orders/1").await;
        assert_eq!(status(1).await, StatusCode::LOCKED);
        service.hang(Op::TryAcquire);
        assert_eq!(status(2).await, StatusCode::SERVICE_UNAVAILABLE);
    }
}
