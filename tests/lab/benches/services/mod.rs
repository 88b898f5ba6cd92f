//! A service of any backend, for benchmarks that run on all of them.
use std::env;
use std::time::Duration;

use lock_config::LockConfig;
use lock_core::LockClient;
use lock_matrix::{Deployment, Kind};
use lock_redis::RedisConfig;
use lock_redlock::{Redis, RedlockBackend};

use crate::ensembles;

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
    pub(crate) async fn start(backend: &str) -> (Self, Deployment) {
        let kind = Kind::ALL.iter().copied().find(|kind| kind.scheme() == backend).unwrap_or(Kind::File);
        let deployment = ensembles::start(kind).await;
        let location = deployment.url().strip_prefix("file:").map_or_else(|| deployment.access.hosts(), str::to_owned);
        let service = Self { backend: backend.to_owned(), location };
        // A new Redlock server has no vote at first, for which this waits.
        service.client().lock("ready").run(|_| async {}).await.unwrap();
        (service, deployment)
    }

    /// Returns a new client. With the memory backend, it has its own locks.
    pub(crate) fn client(&self) -> LockClient {
        let config = LockConfig::from(&match &*self.backend {
            "memory" => "memory:?private=true".to_owned(),
            "postgres" => format!("postgres://postgres@{}", self.location),
            scheme => format!("{scheme}://{}", self.location),
        });
        if self.backend == "redlock" {
            let servers = RedisConfig::at_hosts(&mut config.url().unwrap().settings(), false).unwrap();
            return LockClient::builder(RedlockBackend::over(servers.into_iter().map(Redis::new), TTL))
                .ttl(TTL)
                .build();
        }
        config.builder().unwrap().ttl(TTL).build()
    }
}
