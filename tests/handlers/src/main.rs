//! A service that adds payments to orders in PostgreSQL. It has no fence, so only the lock protects its data.
//!
//! Usage: `payment-server ADDRESS LOCK_URL DATABASE_URL spawn|run drain|close`. A test of the manual checks that the
//! README has the same handler as `pay`.
use std::time::Duration;
use std::{env, fmt};

use axum::Router;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::routing::post;
use fencelock::{FencingToken, LockClient};
use sqlx::PgPool;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// One attempt to pay for an order. It is displayed as the order's ID.
struct Order {
    database: PgPool,
    id: i32,
    request: i32,
    /// Whether `request` is an idempotency key.
    has_key: bool,
    commit_millis: i32,
}

impl fmt::Display for Order {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.id.fmt(f)
    }
}

async fn pay(locks: &LockClient, order: Order) -> Result<&'static str> {
    let lock = locks.lock(format!("orders/{order}")).max_hold(Duration::from_secs(30));
    let guard = lock.acquire().await?;
    let done = guard.spawn(|lease| charge(order, lease.token())).await?;
    Ok(done.value?)
}

async fn pay_with_run(locks: &LockClient, order: Order) -> Result<&'static str> {
    let lock = locks.lock(format!("orders/{order}")).max_hold(Duration::from_secs(30));
    Ok(lock.run(|lease| charge(order, lease.token())).await??)
}

/// Reads the order's count of payments, and writes it back increased by one. Like that update, the check of the key is
/// correct only if every earlier commit has ended.
async fn charge(order: Order, _unused: FencingToken) -> sqlx::Result<&'static str> {
    let Order { database, id, request, has_key, commit_millis } = order;
    let select = "SELECT paid, EXISTS (SELECT FROM payments WHERE request = $2) FROM orders WHERE id = $1";
    let (paid, is_known): (i32, bool) = sqlx::query_as(select).bind(id).bind(request).fetch_one(&database).await?;
    if has_key && is_known {
        return Ok("already paid");
    }
    let mut transaction = database.begin().await?;
    let update = sqlx::query("UPDATE orders SET paid = $2 WHERE id = $1").bind(id).bind(paid + 1);
    update.execute(&mut *transaction).await?;
    let insert = sqlx::query("INSERT INTO payments VALUES ($1, $2)").bind(request).bind(commit_millis);
    insert.execute(&mut *transaction).await?;
    transaction.commit().await?;
    Ok("paid")
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<()> {
    let arguments = <[String; 5]>::try_from(Vec::from_iter(env::args().skip(1)));
    let [address, lock_url, database_url, handler, shutdown] = arguments.map_err(|_| "expected five arguments")?;
    let mut terminate = signal(SignalKind::terminate())?;
    let locks = fencelock::connect(&lock_url).await?;
    let database = PgPool::connect(&database_url).await?;

    let client = locks.clone();
    let handle = async move |Path((id, request, has_key, commit_millis))| {
        let order = Order { database, id, request, has_key, commit_millis };
        let result = if handler == "run" { pay_with_run(&client, order).await } else { pay(&client, order).await };
        result.map_err(|error| (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
    };
    let router = Router::new().route("/{order}/{request}/{has_key}/{commit_millis}", post(handle));
    let server = axum::serve(TcpListener::bind(address).await?, router);
    server
        .with_graceful_shutdown(async move {
            terminate.recv().await;
        })
        .await?;

    let unreleased = if shutdown == "close" {
        locks.close(Duration::from_secs(10)).await
    } else {
        locks.drain(Duration::from_secs(10)).await
    };
    println!("unreleased: {unreleased:?}");
    Ok(())
}
