use lock_core::{FencingToken, TestLocks};
use lock_fence::SqlFence;
use lock_lab::{Server, postgres};
use lock_matrix::until;
use tokio_postgres::{Client, NoTls};

use crate::markdown::only;

async fn connect(url: &str) -> Client {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

pub(crate) async fn one_statement_fences_any_driver() {
    let server = Server::start(postgres).await.unwrap();
    let url = format!("postgres://postgres@{}/postgres", server.address());
    let (old, new, observer) = tokio::join!(connect(&url), connect(&url), connect(&url));
    observer.batch_execute(&only("reference/lock-fence.md", "Stores", "sql")).await.unwrap();
    observer.batch_execute("CREATE TABLE orders AS SELECT 'new' AS status").await.unwrap();
    let statement = only("guide/recipes.md", "A fence in one statement", "sql");
    let is_accepted = async |client: &Client, token: FencingToken| {
        client.execute(&statement, &[&"orders", &token.as_i64()]).await.unwrap() == 1
    };
    let locks = TestLocks::new();
    let next_token = async || locks.client().lock("orders").await.unwrap().token();

    // The new holder waits for the commit of the old one, and reads its result.
    let (first, second) = (next_token().await, next_token().await);
    old.batch_execute("BEGIN").await.unwrap();
    assert!(is_accepted(&old, first).await);
    old.batch_execute("UPDATE orders SET status = 'paid'").await.unwrap();
    let read = async {
        new.batch_execute("BEGIN").await.unwrap();
        assert!(is_accepted(&new, second).await);
        let status: String = new.query_one("SELECT status FROM orders", &[]).await.unwrap().get(0);
        new.batch_execute("COMMIT").await.unwrap();
        status
    };
    let commit = async {
        until(async || !observer.query("SELECT FROM pg_locks WHERE NOT granted", &[]).await.unwrap().is_empty()).await;
        old.batch_execute("COMMIT").await.unwrap();
    };
    assert_eq!(tokio::join!(read, commit).0, "paid");
    assert!(!is_accepted(&old, first).await);
    assert!(is_accepted(&new, second).await);

    // The statement and the crate reject each other's stale holders.
    let pool = sqlx::PgPool::connect(&url).await.unwrap();
    let third = locks.hold_elsewhere("orders").await;
    let fence = SqlFence::enter_for_lock(&pool, "fences", &third).await.unwrap();
    assert!(!is_accepted(&old, second).await);
    locks.evict("orders").await;
    assert!(is_accepted(&new, next_token().await).await);
    assert!(fence.write(pool.begin().await.unwrap()).await.unwrap_err().is_stale());
}
