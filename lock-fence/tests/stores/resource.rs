//! One text value in each kind of store, with and without a fence.
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use etcd_client::TxnOp;
use lock_core::{Lease, async_trait};
use lock_fence::{ConditionalStore, Error, EtcdFence, FileFence, ObjectFence, RedisFence, Result, SqlFence, TokenRow};
use object_store::aws::AmazonS3Builder;
use object_store::{ObjectStore, ObjectStoreExt};
use redis::aio::MultiplexedConnection;
use redis::{AsyncCommands, AsyncConnectionConfig};
use sqlx::pool::PoolOptions;
use sqlx::{MySql, Pool, Postgres, Sqlite};

pub(crate) const BUCKET: &str = "test";

#[async_trait]
pub(crate) trait Access: Send + Sync {
    async fn read(&self) -> Result<String>;
    async fn write(&self, value: &str) -> Result<()>;
}

/// Its own reads and writes bypass the fence.
#[async_trait]
pub(crate) trait Resource: Access {
    async fn enter(&self, lease: &Lease) -> Result<Box<dyn Access>>;
    /// Enters the fence of the lock. A file or an object is then that of the lock too.
    async fn enter_for_lock(&self, lease: &Lease) -> Result<Box<dyn Access>>;
}

/// Connects to the resource `name` of a store of this `kind`. `location` is an address or a directory.
pub(crate) async fn open(kind: &str, location: &str, name: &str) -> Box<dyn Resource> {
    let name = name.to_owned();
    let is_in_row = kind.ends_with("_row");
    match kind.trim_end_matches("_row") {
        "postgres" => Box::new(Sql { pool: postgres(location.parse().unwrap()).await, name, is_in_row, fence: None }),
        "mysql" => Box::new(Sql { pool: mysql(location.parse().unwrap()).await, name, is_in_row, fence: None }),
        "sqlite" => Box::new(Sql { pool: sqlite(location).await, name, is_in_row, fence: None }),
        "redis" => Box::new(Redis { connection: redis(location.parse().unwrap()).await, name, fence: None }),
        "etcd" => Box::new(Etcd { client: etcd(location.parse().unwrap()).await, name, fence: None }),
        "s3" => Box::new(Object::new(s3(location.parse().unwrap()).build().unwrap(), name).await),
        "file" => Box::new(File { path: PathBuf::from(location).join(name), fence: None }),
        _ => panic!("unknown store {kind}"),
    }
}

pub(crate) async fn postgres(address: SocketAddr) -> Pool<Postgres> {
    // Without the pool's ping, the first request of a write is the write's own.
    let options = PoolOptions::new().test_before_acquire(false);
    options.connect(&format!("postgres://postgres@{address}/postgres?sslmode=disable")).await.unwrap()
}

pub(crate) async fn mysql(address: SocketAddr) -> Pool<MySql> {
    PoolOptions::new().test_before_acquire(false).connect(&format!("mysql://root@{address}/shop")).await.unwrap()
}

pub(crate) async fn sqlite(directory: &str) -> Pool<Sqlite> {
    let options = sqlx::sqlite::SqliteConnectOptions::new().filename(format!("{directory}/data.db"));
    Pool::connect_with(options.create_if_missing(true).busy_timeout(lock_lab::PATIENCE)).await.unwrap()
}

pub(crate) async fn redis(address: SocketAddr) -> MultiplexedConnection {
    let config = AsyncConnectionConfig::new().set_response_timeout(None).set_connection_timeout(None);
    let client = redis::Client::open(format!("redis://{address}")).unwrap();
    client.get_multiplexed_async_connection_with_config(&config).await.unwrap()
}

pub(crate) async fn etcd(address: SocketAddr) -> etcd_client::Client {
    etcd_client::Client::connect([address.to_string()], None).await.unwrap()
}

pub(crate) fn s3(address: SocketAddr) -> AmazonS3Builder {
    // Unsigned requests need no credentials, so the client never looks for any.
    let builder = AmazonS3Builder::new().with_endpoint(format!("http://{address}")).with_skip_signature(true);
    builder.with_allow_http(true).with_bucket_name(BUCKET).with_access_key_id("-").with_secret_access_key("-")
}

fn failed(error: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::Store(error.into())
}

fn text(bytes: impl Into<Vec<u8>>) -> String {
    String::from_utf8(bytes.into()).unwrap()
}

/// A row of the table `data`.
struct Sql<DB: lock_fence::SqlDatabase> {
    pool: Pool<DB>,
    name: String,
    is_in_row: bool,
    fence: Option<SqlFence<DB>>,
}

pub(crate) const TABLES: &str = "
    CREATE TABLE data (name TEXT PRIMARY KEY, value TEXT, token BIGINT, written BIGINT);
    CREATE TABLE fences (name TEXT PRIMARY KEY, token BIGINT NOT NULL DEFAULT 0, written BIGINT)";

macro_rules! sql_resource {
    ($database:ty) => {
        sql_resource!(
            $database,
            "SELECT value FROM data WHERE name = $1",
            "INSERT INTO data (name, value) VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET value = $2"
        );
    };
    ($database:ty, $select:literal, $upsert:literal) => {
        #[async_trait]
        impl Access for Sql<$database> {
            async fn read(&self) -> Result<String> {
                let mut transaction = match &self.fence {
                    Some(fence) => fence.read().await?,
                    None => self.pool.begin().await.map_err(failed)?,
                };
                let select = sqlx::query_scalar($select).bind(&self.name);
                let value = select.fetch_one(&mut *transaction).await.map_err(failed)?;
                transaction.commit().await.map(|()| value).map_err(failed)
            }

            async fn write(&self, value: &str) -> Result<()> {
                let mut transaction = self.pool.begin().await.map_err(failed)?;
                if let Some(fence) = &self.fence {
                    transaction = fence.write(transaction).await?;
                }
                sqlx::query($upsert).bind(&self.name).bind(value).execute(&mut *transaction).await.map_err(failed)?;
                transaction.commit().await.map_err(failed)
            }
        }

        #[async_trait]
        impl Resource for Sql<$database> {
            async fn enter(&self, lease: &Lease) -> Result<Box<dyn Access>> {
                let row = if self.is_in_row {
                    TokenRow::in_data_table("data", "name", self.name.clone()).with_written()
                } else {
                    TokenRow::in_fence_table("fences", &self.name)
                };
                let fence = Some(SqlFence::enter(&self.pool, row, lease).await?);
                Ok(Box::new(Self { pool: self.pool.clone(), name: self.name.clone(), fence, ..*self }))
            }

            async fn enter_for_lock(&self, lease: &Lease) -> Result<Box<dyn Access>> {
                let fence = Some(SqlFence::enter_for_lock(&self.pool, "fences", lease).await?);
                Ok(Box::new(Self { pool: self.pool.clone(), name: self.name.clone(), fence, ..*self }))
            }
        }
    };
}

sql_resource!(Postgres);
sql_resource!(Sqlite);
sql_resource!(
    MySql,
    "SELECT value FROM data WHERE name = ?",
    "INSERT INTO data (name, value) VALUES (?, ?) ON DUPLICATE KEY UPDATE value = VALUES(value)"
);

#[derive(Clone)]
struct Redis {
    connection: MultiplexedConnection,
    name: String,
    fence: Option<RedisFence<MultiplexedConnection>>,
}

#[async_trait]
impl Access for Redis {
    async fn read(&self) -> Result<String> {
        match &self.fence {
            Some(fence) => fence.read(redis::pipe().hget(&self.name, "value")).await.map(|(value,)| value),
            None => self.connection.clone().hget(&self.name, "value").await.map_err(failed),
        }
    }

    async fn write(&self, value: &str) -> Result<()> {
        match &self.fence {
            Some(fence) => fence.write(redis::pipe().hset(&self.name, "value", value)).await,
            None => self.connection.clone().hset(&self.name, "value", value).await.map_err(failed),
        }
    }
}

#[async_trait]
impl Resource for Redis {
    async fn enter(&self, lease: &Lease) -> Result<Box<dyn Access>> {
        let fence = Some(RedisFence::enter(&self.connection, &self.name, lease).await?);
        Ok(Box::new(Self { fence, ..self.clone() }))
    }

    async fn enter_for_lock(&self, lease: &Lease) -> Result<Box<dyn Access>> {
        let fence = Some(RedisFence::enter_for_lock(&self.connection, "fence:", lease).await?);
        Ok(Box::new(Self { fence, ..self.clone() }))
    }
}

#[derive(Clone)]
struct Etcd {
    client: etcd_client::Client,
    name: String,
    fence: Option<EtcdFence>,
}

#[async_trait]
impl Access for Etcd {
    async fn read(&self) -> Result<String> {
        let found = match &self.fence {
            Some(fence) => fence.read(self.name.as_str(), None).await?,
            None => self.client.kv_client().get(self.name.as_str(), None).await.map_err(failed)?,
        };
        Ok(text(found.kvs()[0].value()))
    }

    async fn write(&self, value: &str) -> Result<()> {
        match &self.fence {
            Some(fence) => fence.write([TxnOp::put(self.name.as_str(), value, None)]).await.map(drop),
            None => self.client.kv_client().put(self.name.as_str(), value, None).await.map(drop).map_err(failed),
        }
    }
}

#[async_trait]
impl Resource for Etcd {
    async fn enter(&self, lease: &Lease) -> Result<Box<dyn Access>> {
        let fence = Some(EtcdFence::enter(&self.client, format!("{}/token", self.name), lease).await?);
        Ok(Box::new(Self { fence, ..self.clone() }))
    }

    async fn enter_for_lock(&self, lease: &Lease) -> Result<Box<dyn Access>> {
        let fence = Some(EtcdFence::enter_for_lock(&self.client, "fences/", lease).await?);
        Ok(Box::new(Self { fence, ..self.clone() }))
    }
}

#[derive(Clone)]
pub(crate) struct Object {
    store: Arc<dyn ObjectStore>,
    conditional: ConditionalStore,
    name: String,
    fence: Option<ObjectFence>,
}

impl Object {
    pub(crate) async fn new(store: impl ObjectStore, name: String) -> Self {
        let store: Arc<dyn ObjectStore> = Arc::new(store);
        Self { conditional: ConditionalStore::new(Arc::clone(&store)).await.unwrap(), store, name, fence: None }
    }
}

#[async_trait]
impl Access for Object {
    async fn read(&self) -> Result<String> {
        Ok(text(match &self.fence {
            Some(fence) => fence.read().await?,
            None => self.store.get(&self.name.as_str().into()).await.map_err(failed)?.bytes().await.map_err(failed)?,
        }))
    }

    async fn write(&self, value: &str) -> Result<()> {
        match &self.fence {
            Some(fence) => fence.write(value.to_owned()).await,
            None => self.store.put(&self.name.as_str().into(), value.to_owned().into()).await.map(drop).map_err(failed),
        }
    }
}

#[async_trait]
impl Resource for Object {
    async fn enter(&self, lease: &Lease) -> Result<Box<dyn Access>> {
        let fence = Some(ObjectFence::enter(&self.conditional, self.name.as_str(), lease).await?);
        Ok(Box::new(Self { fence, ..self.clone() }))
    }

    async fn enter_for_lock(&self, lease: &Lease) -> Result<Box<dyn Access>> {
        let fence = Some(ObjectFence::enter_for_lock(&self.conditional, "locks", lease).await?);
        Ok(Box::new(Self { fence, ..self.clone() }))
    }
}

struct File {
    path: PathBuf,
    fence: Option<FileFence>,
}

#[async_trait]
impl Access for File {
    async fn read(&self) -> Result<String> {
        match &self.fence {
            Some(fence) => Ok(text(fence.read().await?.unwrap())),
            None => std::fs::read_to_string(&self.path).map_err(failed),
        }
    }

    async fn write(&self, value: &str) -> Result<()> {
        if let Some(fence) = &self.fence {
            return fence.write(value).await;
        }
        // As atomic and durable as the fenced write, for the benchmark.
        let replace = || {
            let new = self.path.with_extension("new");
            std::fs::write(&new, value)?;
            std::fs::File::open(&new)?.sync_all()?;
            std::fs::rename(new, &self.path)?;
            std::fs::File::open(self.path.with_file_name("."))?.sync_all()
        };
        replace().map_err(failed)
    }
}

#[async_trait]
impl Resource for File {
    async fn enter(&self, lease: &Lease) -> Result<Box<dyn Access>> {
        Ok(Box::new(Self { path: self.path.clone(), fence: Some(FileFence::enter(&self.path, lease).await?) }))
    }

    async fn enter_for_lock(&self, lease: &Lease) -> Result<Box<dyn Access>> {
        let fence = Some(FileFence::enter_for_lock(self.path.parent().unwrap(), lease).await?);
        Ok(Box::new(Self { path: self.path.clone(), fence }))
    }
}
