//! A service of any backend, for benchmarks that run on all of them.
use std::env;
use std::time::Duration;

use lock_core::{LockClient, MemoryBackend};
use lock_etcd::{EtcdBackend, EtcdConfig};
use lock_file::{FileBackend, FileConfig};
use lock_lab::{Server, postgres, redis};
use lock_postgres::{PostgresBackend, PostgresConfig};
use lock_redis::{RedisBackend, RedisConfig};
use lock_redlock::{Redis, RedlockBackend};
use lock_zookeeper::{ZooKeeperBackend, ZooKeeperConfig};
use tempfile::TempDir;

use crate::ensembles::{start_etcd, start_zookeeper};

pub(crate) const TTL: Duration = Duration::from_secs(5);

/// A backend's name, and its servers' addresses or its directory.
pub(crate) struct Service {
    pub(crate) backend: String,
    pub(crate) location: String,
}

/// Returns the `backends` that the command line selects: the one that it names, or all.
pub(crate) fn selected(backends: &[&'static str]) -> Vec<&'static str> {
    let only = env::args().skip(1).find(|argument| !argument.starts_with('-'));
    backends.iter().copied().filter(|backend| only.as_ref().is_none_or(|only| only == backend)).collect()
}

impl Service {
    /// Starts a service, which lasts until the second value is dropped.
    pub(crate) async fn start(backend: &str) -> (Self, (Vec<Server>, TempDir)) {
        let directory = tempfile::tempdir().unwrap();
        let servers: Vec<Server> = match backend {
            "memory" | "file" => Vec::new(),
            "redis" => vec![Server::start(redis).await.unwrap()],
            "redlock" => Server::start_together(|ports: [_; 3]| ports.map(redis)).await.unwrap().into(),
            "postgres" => vec![Server::start(postgres).await.unwrap()],
            "etcd" => start_etcd().await.into(),
            _ => start_zookeeper().await.into(),
        };
        let location = match backend {
            "file" => directory.path().display().to_string(),
            _ => Vec::from_iter(servers.iter().map(|server| server.address().to_string())).join(","),
        };
        let service = Self { backend: backend.to_owned(), location };
        // A new Redlock server has no vote at first, for which this waits.
        service.client().lock("ready").run(|_| async {}).await.unwrap();
        (service, (servers, directory))
    }

    /// Returns a new client. With the memory backend, it has its own locks.
    pub(crate) fn client(&self) -> LockClient {
        let servers = self.location.split(',').filter_map(|address| address.rsplit_once(':'));
        let servers = servers.map(|(host, port)| (host.to_owned(), port.parse().unwrap()));
        let mut redis = servers.clone().map(|(host, port)| RedisConfig::new(host, port));
        let builder = match &*self.backend {
            "memory" => LockClient::builder(MemoryBackend::new()),
            "file" => LockClient::builder(FileBackend::new(FileConfig::new(&self.location))),
            "redis" => LockClient::builder(RedisBackend::new(redis.next().unwrap())),
            "redlock" => LockClient::builder(RedlockBackend::over(redis.map(Redis::new), TTL)),
            "postgres" => LockClient::builder(PostgresBackend::new(
                PostgresConfig::new(servers, "postgres").with_user("postgres"),
            )),
            "etcd" => LockClient::builder(EtcdBackend::new(EtcdConfig::new(servers))),
            _ => LockClient::builder(ZooKeeperBackend::new(ZooKeeperConfig::new(servers))),
        };
        builder.ttl(TTL).build()
    }
}
