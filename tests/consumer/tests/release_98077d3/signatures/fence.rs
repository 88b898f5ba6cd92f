//! lock-fence.
use std::fmt::{Debug, Display};
use std::path::Path;

use bytes::Bytes;
use etcd_client::{Client, GetOptions, GetResponse, TxnOp, TxnOpResponse};
use lock_core::{FencingToken, Lease};
use lock_fence::{
    ConditionalStore, Error, EtcdFence, FileFence, ObjectError, ObjectFence, RedisFence, Result, SqlDatabase, SqlFence,
    TokenRow,
};
use object_store::ObjectStore;
use redis::aio::{ConnectionLike, MultiplexedConnection};
use redis::{FromRedisValue, Pipeline};
use sqlx::{Encode, Pool, Postgres, Sqlite, Transaction, Type};
use static_assertions::assert_impl_all;

use super::{is, send};

assert_impl_all!(Error: Debug, Display, std::error::Error, Send, Sync, Unpin);
const _: fn(Error) = |value| {
    if let Error::Stale { token, newer, .. } = value {
        is::<(FencingToken, FencingToken)>((token, newer))
    }
};
const _: Error = Error::ReadOnly;
const _: fn(Error) = |value| {
    if let Error::Unsupported(field) = value {
        is::<String>(field)
    }
};
const _: fn(Error) = |value| {
    if let Error::InvalidRecord(field) = value {
        is::<String>(field)
    }
};
const _: fn(Error) = |value| {
    if let Error::Store(field) = value {
        is::<Box<dyn std::error::Error + Send + Sync>>(field)
    }
};
const _: fn(&Error) -> bool = Error::is_stale;

const _: fn(Result<()>) -> std::result::Result<(), Error> = |value| value;

assert_impl_all!(EtcdFence: Clone, Debug, Send, Sync, Unpin);

async fn etcd_fence_enter(client: &Client, token_key: impl Into<String>, lease: &Lease) -> Result<EtcdFence> {
    EtcdFence::enter(client, token_key, lease).await
}

async fn etcd_fence_read(
    this: &EtcdFence,
    key: impl Into<Vec<u8>>,
    options: Option<GetOptions>,
) -> Result<GetResponse> {
    EtcdFence::read(this, key, options).await
}

async fn etcd_fence_write(this: &EtcdFence, operations: impl IntoIterator<Item = TxnOp>) -> Result<Vec<TxnOpResponse>> {
    EtcdFence::write(this, operations).await
}

assert_impl_all!(FileFence: Clone, Debug, Send, Sync, Unpin);

async fn file_fence_enter(path: impl AsRef<Path>, lease: &Lease) -> Result<FileFence> {
    FileFence::enter(path, lease).await
}

async fn file_fence_read(this: &FileFence) -> Result<Option<Vec<u8>>> {
    send(FileFence::read(this)).await
}

async fn file_fence_write(this: &FileFence, content: impl Into<Vec<u8>>) -> Result<()> {
    FileFence::write(this, content).await
}

assert_impl_all!(ConditionalStore: Clone, Debug, Send, Sync, Unpin);

async fn conditional_store_new(store: impl ObjectStore) -> Result<ConditionalStore> {
    ConditionalStore::new(store).await
}

assert_impl_all!(ObjectError: Debug, Display, std::error::Error, Send, Sync, Unpin);
const _: fn(&ObjectError) -> &object_store::Error = ObjectError::get_ref;

assert_impl_all!(ObjectFence: Clone, Debug, Send, Sync, Unpin);

async fn object_fence_enter(
    store: &ConditionalStore,
    path: impl Into<object_store::path::Path>,
    lease: &Lease,
) -> Result<ObjectFence> {
    ObjectFence::enter(store, path, lease).await
}

async fn object_fence_read(this: &ObjectFence) -> Result<Bytes> {
    send(ObjectFence::read(this)).await
}

async fn object_fence_write(this: &ObjectFence, data: impl Into<Bytes>) -> Result<()> {
    ObjectFence::write(this, data).await
}

async fn redis_fence_enter<C: ConnectionLike + Clone>(
    connection: &C,
    key: impl Into<String>,
    lease: &Lease,
) -> Result<RedisFence<C>> {
    RedisFence::enter(connection, key, lease).await
}

async fn redis_fence_read<C: ConnectionLike + Clone, T: FromRedisValue>(
    this: &RedisFence<C>,
    commands: &Pipeline,
) -> Result<T> {
    RedisFence::read(this, commands).await
}

async fn redis_fence_write<C: ConnectionLike + Clone, T: FromRedisValue>(
    this: &RedisFence<C>,
    commands: &Pipeline,
) -> Result<T> {
    RedisFence::write(this, commands).await
}

assert_impl_all!(RedisFence<MultiplexedConnection>: Clone, Debug, Send, Sync, Unpin);

assert_impl_all!(Postgres: SqlDatabase);
assert_impl_all!(Sqlite: SqlDatabase);

async fn sql_fence_enter<DB: SqlDatabase>(pool: &Pool<DB>, row: TokenRow<DB>, lease: &Lease) -> Result<SqlFence<DB>> {
    send(SqlFence::enter(pool, row, lease)).await
}

async fn sql_fence_read<DB: SqlDatabase>(this: &SqlFence<DB>) -> Result<Transaction<'static, DB>> {
    send(SqlFence::read(this)).await
}

async fn sql_fence_write<'c, DB: SqlDatabase>(
    this: &SqlFence<DB>,
    transaction: Transaction<'c, DB>,
) -> Result<Transaction<'c, DB>> {
    SqlFence::write(this, transaction).await
}

assert_impl_all!(SqlFence<Postgres>: Clone, Debug, Send, Sync, Unpin);

fn token_row_in_fence_table<DB: SqlDatabase>(table: &'static str, name: impl Into<String>) -> TokenRow<DB> {
    TokenRow::in_fence_table(table, name)
}

fn token_row_in_data_table<DB: SqlDatabase, K>(table: &'static str, key_column: &'static str, key: K) -> TokenRow<DB>
where
    K: for<'q> Encode<'q, DB> + Type<DB> + Send + Sync + 'static,
{
    TokenRow::in_data_table(table, key_column, key)
}

fn token_row_with_written<DB: SqlDatabase>(this: TokenRow<DB>) -> TokenRow<DB> {
    TokenRow::with_written(this)
}

assert_impl_all!(TokenRow<Postgres>: Clone, Debug, Send, Sync, Unpin);
