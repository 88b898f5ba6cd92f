//! A SQL fence neither forgets a token, nor reads from before it.
use lock_fence::{SqlFence, TokenRow};
use lock_lab::{Data, Relay, Server, pgpool, postgres, postgres_standby};
use sqlx::sqlite::{SqliteConnectOptions, SqlitePoolOptions, SqliteSynchronous};
use sqlx::{PgPool, Postgres, query_scalar, raw_sql};

use crate::locks::{stale, writer};
use crate::resource::{self, TABLES};
use crate::store::Store;

async fn enter(pool: &PgPool, token: u64) -> lock_fence::Result<SqlFence<Postgres>> {
    SqlFence::enter(pool, TokenRow::in_fence_table("fences", "orders"), &*writer(token).await).await
}

pub(crate) async fn a_crash_keeps_the_token_despite_asynchronous_commit() {
    let settings = ["--synchronous-commit=off", "--wal-writer-delay=10s"];
    let server = Server::start(|port| postgres(port).with_args(settings)).await.unwrap();
    let pool = resource::postgres(server.address()).await;
    raw_sql(TABLES).execute(&pool).await.unwrap();
    let old = enter(&pool, 1).await.unwrap();
    raw_sql("CHECKPOINT").execute(&pool).await.unwrap();
    enter(&pool, 2).await.unwrap();
    let changed = "SELECT current_setting('synchronous_commit') <> 'off'";
    assert_eq!(query_scalar(changed).fetch_one(&pool).await.ok(), Some(false));

    server.restart(Data::Kept).await.unwrap();
    let pool = resource::postgres(server.address()).await;
    assert_eq!(stale(old.write(pool.begin().await.unwrap()).await), [1, 2]);
}

/// A test cannot cut the power, so a trigger records the setting under which the token is written.
pub(crate) async fn sqlite_syncs_the_token_whatever_the_setting() {
    let directory = tempfile::tempdir().unwrap();
    let options = SqliteConnectOptions::new().filename(directory.path().join("data.db")).create_if_missing(true);
    let options = options.synchronous(SqliteSynchronous::Off);
    let pool = SqlitePoolOptions::new().max_connections(1).connect_with(options).await.unwrap();
    let trigger = "CREATE TEMP TRIGGER record AFTER UPDATE ON fences
                   BEGIN INSERT INTO data (value) SELECT synchronous FROM pragma_synchronous; END";
    for statement in [TABLES, trigger] {
        raw_sql(statement).execute(&pool).await.unwrap();
    }
    SqlFence::enter(&pool, TokenRow::in_fence_table("fences", "orders"), &*writer(1).await).await.unwrap();
    let levels = sqlx::query_as("SELECT value, synchronous FROM data, pragma_synchronous").fetch_one(&pool);
    assert_eq!(levels.await.ok(), Some(("3".to_owned(), 0)));
}

/// Starts a primary whose row `orders` has the value "new", and a standby on which it has the value "old".
async fn start_with_lagging_standby() -> (Store, Server, Relay) {
    let store = Store::start("postgres").await;
    let orders = store.create("orders", "old").await;
    enter(&resource::postgres(store.address()).await, 1).await.unwrap();
    let replication = Relay::to(store.address()).await.unwrap();
    let standby = Server::start(|port| postgres_standby(port, replication.address())).await.unwrap();
    replication.black_hole();
    orders.write("new").await.unwrap();
    (store, standby, replication)
}

pub(crate) async fn a_read_on_a_standby_fails() {
    let (store, standby, _replication) = start_with_lagging_standby().await;
    let pool = resource::postgres(store.address()).await;
    let options = pool.connect_options().as_ref().clone();
    // Each use has a new connection.
    let pool = pool.options().clone().before_acquire(|_, _| Box::pin(async { Ok(false) }));
    let pool = pool.connect_lazy_with(options.clone());
    let fence = enter(&pool, 2).await.unwrap();

    pool.set_connect_options(options.port(standby.address().port()));
    let error = fence.read().await.unwrap_err();
    assert!(error.to_string().contains("during recovery"), "{error}");
    let error = enter(&pool, 3).await.unwrap_err();
    assert!(error.to_string().contains("reached a standby"), "{error}");
}

pub(crate) async fn reads_reach_the_primary_through_pgpool() {
    let (store, standby, _replication) = start_with_lagging_standby().await;
    let pooler = Server::start(|port| pgpool(port, store.address(), standby.address())).await.unwrap();
    let pool = resource::postgres(pooler.address()).await;
    let select = || query_scalar::<_, String>("SELECT value FROM data");
    assert_eq!(select().fetch_one(&pool).await.unwrap(), "old");

    let fence = enter(&pool, 2).await.unwrap();
    assert_eq!(select().fetch_one(&mut *fence.read().await.unwrap()).await.unwrap(), "new");
    SqlFence::enter(&pool, TokenRow::in_fence_table("fences", "unseen"), &*writer(1).await).await.unwrap();
}
