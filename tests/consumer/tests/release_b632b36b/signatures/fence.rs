//! lock-fence.
use std::path::Path;

use etcd_client::Client;
use lock_core::Lease;
use lock_fence::{ConditionalStore, EtcdFence, FileFence, ObjectFence, RedisFence, Result, SqlDatabase, SqlFence};
use redis::aio::ConnectionLike;
use sqlx::{MySql, Pool};

use super::send;

async fn etcd_enter_for_lock(client: &Client, prefix: &str, lease: &Lease) -> Result<EtcdFence> {
    send(EtcdFence::enter_for_lock(client, prefix, lease)).await
}

async fn file_enter_for_lock(directory: impl AsRef<Path>, lease: &Lease) -> Result<FileFence> {
    FileFence::enter_for_lock(directory, lease).await
}

async fn object_enter_for_lock(
    store: &ConditionalStore,
    directory: impl Into<object_store::path::Path>,
    lease: &Lease,
) -> Result<ObjectFence> {
    ObjectFence::enter_for_lock(store, directory, lease).await
}

async fn redis_enter_for_lock<C: ConnectionLike + Clone>(
    connection: &C,
    prefix: &str,
    lease: &Lease,
) -> Result<RedisFence<C>> {
    RedisFence::enter_for_lock(connection, prefix, lease).await
}

async fn sql_enter_for_lock<DB: SqlDatabase>(
    pool: &Pool<DB>,
    table: &'static str,
    lease: &Lease,
) -> Result<SqlFence<DB>> {
    SqlFence::enter_for_lock(pool, table, lease).await
}

async fn mysql_enter_for_lock(pool: &Pool<MySql>, lease: &Lease) -> Result<SqlFence<MySql>> {
    send(SqlFence::enter_for_lock(pool, "fences", lease)).await
}
