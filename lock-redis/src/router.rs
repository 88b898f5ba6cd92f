//! Finds the server that has a lock's keys. This is the only layer that depends on the topology.
use std::time::Duration;

use lock_core::{Finding, LockName, Result, Timeouts};

use crate::config::{Endpoint, RedisConfig};
use crate::dial::Dialer;
use crate::sentinel::Sentinels;
use crate::server::Server;

/// The servers of one deployment.
///
/// It never retries a request: a repeated force-release would end the next holder's grant.
pub(crate) enum Router {
    Single(Server),
    Sentinel(Sentinels),
}

impl Router {
    pub(crate) fn new(config: RedisConfig) -> Self {
        let dialer = Dialer::new(config);
        match dialer.config.endpoint.clone() {
            Endpoint::Sentinel(sentinels) => Self::Sentinel(Sentinels::new(&sentinels, dialer)),
            Endpoint::Tcp { .. } | Endpoint::Unix(_) => Self::Single(Server::with_dialer(dialer)),
        }
    }

    pub(crate) fn config(&self) -> &RedisConfig {
        &self.dialer().config
    }

    /// Runs `request` on the server that has the keys of the lock `name`.
    pub(crate) fn on_server_of<T>(
        &self,
        _name: &LockName,
        request: impl AsyncFnOnce(&Server) -> Result<T>,
    ) -> impl Future<Output = Result<T>> {
        // Both topologies have a single primary.
        self.on_primary(request)
    }

    /// Runs a request that concerns all locks, such as a listing.
    pub(crate) async fn on_primary<T>(&self, request: impl AsyncFnOnce(&Server) -> Result<T>) -> Result<T> {
        match self {
            Self::Single(server) => request(server).await,
            // Boxed to keep the future of a single server's request small.
            Self::Sentinel(sentinels) => Box::pin(sentinels.on_primary(request)).await,
        }
    }

    /// Checks what no single server can report, such as the duration of a failover.
    pub(crate) async fn check_topology(&self, ttl: Duration) -> Vec<Finding> {
        match self {
            Self::Single(_) => Vec::new(),
            Self::Sentinel(sentinels) => sentinels.check(ttl).await,
        }
    }

    pub(crate) fn set_timeouts(&self, timeouts: Timeouts) {
        self.dialer().timeouts.set(timeouts);
    }

    pub(crate) fn needs_connection(&self) -> bool {
        match self {
            Self::Single(server) => server.needs_connection(),
            Self::Sentinel(sentinels) => sentinels.needs_connection(),
        }
    }

    pub(crate) fn close(&self) {
        match self {
            Self::Single(server) => server.close(),
            Self::Sentinel(sentinels) => sentinels.close(),
        }
    }

    fn dialer(&self) -> &Dialer {
        match self {
            Self::Single(server) => &server.dialer,
            Self::Sentinel(sentinels) => &sentinels.dialer,
        }
    }
}
