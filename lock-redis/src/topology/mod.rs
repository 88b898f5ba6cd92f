//! Finds the server that has a lock's keys. This is the only layer that depends on the topology.
mod cluster;
mod failover_time;
mod sentinel;
mod survey;

use std::time::Duration;

use lock_core::internal::Depth;
use lock_core::{Claim, Finding, LockName, Release, Result, Watching};

use self::cluster::Cluster;
use self::sentinel::Sentinels;
use crate::config::{Endpoint, RedisConfig};
use crate::connection::dial::Dialer;
use crate::hash_slot::hash_tag;
use crate::protocol::GrantFilter;
use crate::server::Server;
use crate::watch::retry;

/// The servers of one deployment.
///
/// The router never resends a request that may have run. Only the request knows whether that is safe: see
/// [`Server::with_resend`].
pub(crate) enum Router {
    Single(Server),
    Sentinel(Sentinels),
    Cluster(Cluster),
}

impl Router {
    pub(crate) fn new(config: RedisConfig) -> Self {
        let dialer = Dialer::new(config);
        if dialer.config.conflict().is_some() {
            // Each request then fails, because the dialer reports the conflict.
            return Self::Single(Server::with_dialer(dialer, None));
        }
        match dialer.config.endpoint.clone() {
            Endpoint::Tcp { .. } | Endpoint::Unix { .. } => Self::Single(Server::with_dialer(dialer, None)),
            Endpoint::Sentinel(sentinels) => Self::Sentinel(Sentinels::new(&sentinels, dialer)),
            Endpoint::Cluster { seeds, .. } => Self::Cluster(Cluster::new(seeds, dialer)),
        }
    }

    /// Runs `request` on the server that has the keys of the lock `name`.
    pub(crate) async fn on_server_of<T>(
        &self,
        name: &LockName,
        request: impl AsyncFnOnce(&Server) -> Result<T> + Copy,
    ) -> Result<T> {
        match self {
            Self::Single(server) => request(server).await,
            // Boxed to keep the future of a single server's request small.
            Self::Sentinel(sentinels) => Box::pin(sentinels.on_primary(request)).await,
            Self::Cluster(cluster) => cluster.on_server_of(name, request).await,
        }
    }

    pub(crate) async fn release(&self, claim: &Claim) -> Result<Release> {
        match self {
            Self::Cluster(cluster) => cluster.release(claim).await,
            _ => self.on_server_of(&claim.name, async |server| server.release(claim).await).await,
        }
    }

    pub(crate) async fn force_release(&self, name: &LockName, filter: GrantFilter) -> Result<Release> {
        match self {
            Self::Cluster(cluster) => cluster.force_release(name, filter).await,
            _ => self.on_server_of(name, async |server| server.force_release(name, filter).await).await,
        }
    }

    pub(crate) async fn watch(&self, claim: &Claim, what: Watching) {
        match self {
            Self::Single(server) => retry(what, || server.try_watch(claim, what)).await,
            Self::Sentinel(sentinels) => retry(what, || Box::pin(sentinels.watch(claim, what))).await,
            Self::Cluster(cluster) => retry(what, || Box::pin(cluster.watch(claim, what))).await,
        }
    }

    /// Returns what `list` finds on each primary, in any order and possibly repeated.
    pub(crate) async fn on_primaries<T>(
        &self,
        list: impl AsyncFnOnce(&Server) -> Result<Vec<T>> + Copy,
    ) -> Result<Vec<T>> {
        match self {
            Self::Single(server) => list(server).await,
            Self::Sentinel(sentinels) => sentinels.on_primary(list).await,
            Self::Cluster(cluster) => cluster::list::on_primaries(&cluster.map, list).await,
        }
    }

    /// Checks every primary. A full preflight also checks the topology.
    pub(crate) async fn preflight(
        &self,
        ttl: Duration,
        depth: Depth,
        run_trial: impl AsyncFnOnce(&Claim) -> Result<()> + Copy,
    ) -> Vec<Finding> {
        match self {
            Self::Single(server) => server.check(depth, run_trial).await,
            Self::Sentinel(sentinels) => sentinels.preflight(ttl, depth, run_trial).await,
            Self::Cluster(cluster) => cluster::preflight::findings(&cluster.map, ttl, depth, run_trial).await,
        }
    }

    pub(crate) fn shard(&self, name: &LockName) -> Option<usize> {
        match self {
            Self::Cluster(cluster) => cluster.map.shard(name),
            Self::Single(_) | Self::Sentinel(_) => None,
        }
    }

    pub(crate) async fn shard_suffixes(&self) -> Result<Vec<String>> {
        match self {
            Self::Cluster(cluster) if hash_tag(&self.dialer().config.prefix).is_none() => {
                cluster.shard_suffixes().await
            }
            _ => Ok(vec![String::new()]),
        }
    }

    pub(crate) fn needs_connection(&self) -> bool {
        match self {
            Self::Single(server) => server.needs_connection(),
            Self::Sentinel(sentinels) => sentinels.needs_connection(),
            Self::Cluster(cluster) => cluster.map.needs_connection(),
        }
    }

    pub(crate) fn close(&self) {
        match self {
            Self::Single(server) => server.close(),
            Self::Sentinel(sentinels) => sentinels.close(),
            Self::Cluster(cluster) => cluster.map.close(),
        }
    }

    pub(crate) fn dialer(&self) -> &Dialer {
        match self {
            Self::Single(server) => &server.connector.dialer,
            Self::Sentinel(sentinels) => &sentinels.dialer,
            Self::Cluster(cluster) => &cluster.map.dialer,
        }
    }
}
