//! The peers that fencelock is compared with: a service's built-in lock, the best-known Rust lock client for it, or a
//! common recipe. As used here, no peer extends a lock or issues a fencing token.
mod lease_row;

use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use lock_core::async_trait;
use lock_matrix::Kind;
use sqlx::{Connection, MySqlConnection};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio_postgres::{Config, NoTls, Statement};
use zookeeper_client::{Acls, CreateMode, LockPrefix};

use self::lease_row::{Database, LeaseRows};
use crate::client::{Client, Held};
use crate::service::Service;

/// The same as fencelock's default TTL.
const TTL: Duration = Duration::from_secs(30);

/// The same number of connections that a fencelock client opens to MySQL.
const MYSQL_CONNECTIONS: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Peer {
    Flock,
    Rslock,
    LockService,
    Recipe,
    LeaseRow,
    AdvisoryLock,
    NamedLock,
}

impl Peer {
    pub(crate) fn of(kind: Kind) -> &'static [Self] {
        match kind {
            Kind::File => &[Self::Flock],
            Kind::Redis | Kind::Redlock => &[Self::Rslock],
            Kind::Etcd => &[Self::LockService],
            Kind::ZooKeeper => &[Self::Recipe],
            Kind::Postgres => &[Self::LeaseRow, Self::AdvisoryLock],
            Kind::MySql => &[Self::LeaseRow, Self::NamedLock],
            _ => &[],
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Flock => "flock(2)",
            Self::Rslock => "rslock",
            Self::LockService => "lock service",
            Self::Recipe => "zookeeper-client",
            Self::LeaseRow => "lease row",
            Self::AdvisoryLock => "advisory lock",
            Self::NamedLock => "GET_LOCK",
        }
    }

    /// Returns what fencelock provides and this peer does not, as the benchmark uses it.
    pub(crate) fn lacks(self) -> &'static str {
        match self {
            Self::Flock => "a lease, tokens",
            Self::Rslock | Self::LeaseRow => "tokens, a queue, renewal",
            Self::LockService => "a lease per lock, renewal",
            Self::Recipe => "tokens, a confirmed release",
            Self::AdvisoryLock | Self::NamedLock => "a lease, tokens, durability",
        }
    }

    /// Returns `false` if a lock is only in memory, and ends with its connection or process.
    pub(crate) fn stores_lease(self) -> bool {
        !matches!(self, Self::Flock | Self::AdvisoryLock | Self::NamedLock)
    }

    /// Returns whether a client's second acquire of a lock succeeds. Each competing task then needs its own client.
    pub(crate) fn is_reentrant(self) -> bool {
        matches!(self, Self::LockService | Self::AdvisoryLock | Self::NamedLock)
    }

    pub(crate) async fn connect(self, service: &Service) -> Arc<dyn Client> {
        let url = service.url();
        match self {
            Self::Flock => {
                let lock_directory = PathBuf::from(url.strip_prefix("file:").unwrap());
                Arc::new(Flock { directory: lock_directory.parent().unwrap().to_owned() })
            }
            Self::Rslock => {
                let urls = service.addresses().into_iter().map(|address| format!("redis://{address}"));
                Arc::new(rslock::LockManager::new(urls.collect()))
            }
            Self::LockService => Arc::new(LockService::connect(&service.addresses()).await),
            Self::Recipe => {
                let connector = zookeeper_client::Client::connector().with_session_timeout(TTL);
                Arc::new(connector.connect(&service.access.hosts()).await.unwrap())
            }
            Self::LeaseRow if service.deployment.kind == Kind::Postgres => {
                Arc::new(LeaseRows::connect(Database::Postgres { address: service.access.hosts() }).await)
            }
            Self::LeaseRow => Arc::new(LeaseRows::connect(Database::MySql { url }).await),
            Self::AdvisoryLock => Arc::new(AdvisoryLocks::connect(&service.access.hosts()).await),
            Self::NamedLock => Arc::new(NamedLocks::connect(&url).await),
        }
    }
}

async fn connect_to_postgres(address: &str) -> tokio_postgres::Client {
    let stream = TcpStream::connect(address).await.unwrap();
    stream.set_nodelay(true).unwrap();
    let (client, connection) = Config::new().user("postgres").connect_raw(stream, NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

/// flock(2) on one file for each lock.
struct Flock {
    directory: PathBuf,
}

#[async_trait]
impl Client for Flock {
    async fn acquire(&self, name: &str) -> Held {
        let path = self.directory.join(name);
        let lock = move || {
            let file = File::create(path).unwrap();
            file.lock().unwrap();
            file
        };
        let file = spawn_blocking(lock).await.unwrap();
        Box::pin(async move { drop(file) })
    }
}

#[async_trait]
impl Client for rslock::LockManager {
    async fn acquire(&self, name: &str) -> Held {
        let lock = self.acquire_no_guard(name.as_bytes(), TTL).await.unwrap();
        Box::pin(async move { lock.lock_manager.unlock(&lock).await })
    }
}

/// etcd's `v3lock` service, with one lease for all locks.
struct LockService {
    locks: etcd_client::LockClient,
    lease: i64,
}

impl LockService {
    async fn connect(addresses: &[String]) -> Self {
        let client = etcd_client::Client::connect(addresses, None).await.unwrap();
        Self { locks: client.lock_client(), lease: client.lease_client().grant(3600, None).await.unwrap().id() }
    }
}

#[async_trait]
impl Client for LockService {
    async fn acquire(&self, name: &str) -> Held {
        let mut locks = self.locks.clone();
        let held = locks.lock(name, Some(etcd_client::LockOptions::new().with_lease(self.lease))).await.unwrap();
        Box::pin(async move {
            locks.unlock(held.key()).await.unwrap();
        })
    }
}

#[async_trait]
impl Client for zookeeper_client::Client {
    async fn acquire(&self, name: &str) -> Held {
        let path = format!("/recipe/{name}");
        let options = zookeeper_client::LockOptions::new(Acls::anyone_all())
            .with_ancestor_options(CreateMode::Container.with_acls(Acls::anyone_all()))
            .unwrap();
        let held = self.lock(LockPrefix::new_curator(&path, "lock-").unwrap(), b"", options).await.unwrap();
        let held = held.into_owned();
        // When the lock is dropped, zookeeper-client deletes its znode in the background.
        Box::pin(async move { drop(held) })
    }
}

/// PostgreSQL's advisory locks, on one pipelined connection.
#[derive(Clone)]
struct AdvisoryLocks {
    client: Arc<tokio_postgres::Client>,
    lock: Statement,
    unlock: Statement,
}

impl AdvisoryLocks {
    async fn connect(address: &str) -> Self {
        let client = connect_to_postgres(address).await;
        let lock = client.prepare("SELECT pg_advisory_lock(hashtext($1))").await.unwrap();
        let unlock = client.prepare("SELECT pg_advisory_unlock(hashtext($1))").await.unwrap();
        Self { client: Arc::new(client), lock, unlock }
    }
}

#[async_trait]
impl Client for AdvisoryLocks {
    async fn acquire(&self, name: &str) -> Held {
        self.client.execute(&self.lock, &[&name]).await.unwrap();
        let locks = self.clone();
        let name = name.to_owned();
        Box::pin(async move {
            locks.client.execute(&locks.unlock, &[&name]).await.unwrap();
        })
    }
}

/// MySQL's named locks. A lock belongs to the connection that acquired it. The hash of the lock's name selects that
/// connection.
struct NamedLocks {
    connections: Vec<Arc<Mutex<MySqlConnection>>>,
    hasher: RandomState,
}

impl NamedLocks {
    async fn connect(url: &str) -> Self {
        let connections = try_join_all((0..MYSQL_CONNECTIONS).map(|_| MySqlConnection::connect(url))).await.unwrap();
        let connections = connections.into_iter().map(|connection| Arc::new(Mutex::new(connection))).collect();
        Self { connections, hasher: RandomState::new() }
    }
}

#[async_trait]
impl Client for NamedLocks {
    async fn acquire(&self, name: &str) -> Held {
        let index = self.hasher.hash_one(name) as usize % MYSQL_CONNECTIONS;
        let connection = Arc::clone(&self.connections[index]);
        sqlx::query("DO GET_LOCK(?, 3600)").bind(name).execute(&mut *connection.lock().await).await.unwrap();
        let release = sqlx::query("DO RELEASE_LOCK(?)").bind(name.to_owned());
        Box::pin(async move {
            release.execute(&mut *connection.lock().await).await.unwrap();
        })
    }
}
