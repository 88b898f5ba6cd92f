//! The peers that fencelock is compared with. A backend's peer is the service's built-in lock, or the best-known Rust
//! lock client for that service. No peer extends a lock or issues a fencing token.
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

use crate::client::{Client, Held};
use crate::service::Service;

/// The same as fencelock's default TTL.
const TTL: Duration = Duration::from_secs(30);

/// The same number of connections that a fencelock client opens to MySQL.
const MYSQL_CONNECTIONS: usize = 4;

/// Returns the name of a backend's peer, if it has one.
pub(crate) fn name(kind: Kind) -> Option<&'static str> {
    match kind {
        Kind::File => Some("flock(2)"),
        Kind::Redis | Kind::Redlock => Some("rslock"),
        Kind::Etcd => Some("lock service"),
        Kind::ZooKeeper => Some("zookeeper-client"),
        Kind::Postgres => Some("advisory lock"),
        Kind::MySql => Some("GET_LOCK"),
        _ => None,
    }
}

/// Connects a client of the backend's peer, if it has one.
pub(crate) async fn connect(service: &Service) -> Option<Arc<dyn Client>> {
    let url = service.url();
    Some(match service.deployment.kind {
        Kind::File => {
            let lock_directory = PathBuf::from(url.strip_prefix("file:").unwrap());
            Arc::new(Flock { directory: lock_directory.parent().unwrap().to_owned() })
        }
        Kind::Redis | Kind::Redlock => {
            let urls = service.addresses().into_iter().map(|address| format!("redis://{address}"));
            Arc::new(rslock::LockManager::new(urls.collect()))
        }
        Kind::Etcd => Arc::new(LockService::connect(&service.addresses()).await),
        Kind::ZooKeeper => {
            let connector = zookeeper_client::Client::connector().with_session_timeout(TTL);
            Arc::new(connector.connect(&service.access.hosts()).await.unwrap())
        }
        Kind::Postgres => Arc::new(AdvisoryLocks::connect(&service.access.hosts()).await),
        Kind::MySql => Arc::new(NamedLocks::connect(&url).await),
        _ => return None,
    })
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
        let stream = TcpStream::connect(address).await.unwrap();
        stream.set_nodelay(true).unwrap();
        let (client, connection) = Config::new().user("postgres").connect_raw(stream, NoTls).await.unwrap();
        tokio::spawn(connection);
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
