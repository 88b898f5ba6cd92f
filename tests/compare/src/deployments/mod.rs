//! The lock services that are compared. Each file starts the servers of one service and injects faults into them.
use std::net::SocketAddr;
use std::sync::OnceLock;
use std::time::Duration;

use futures_util::future::BoxFuture;
use lock_lab::{Program, REDIS_DURABLE};

use crate::DEFAULT_TTL;
use crate::error::TrialResult;
use crate::profile::Profile;
use crate::servers::Servers;

mod cluster;
mod etcd;
mod file;
mod kubernetes;
mod labels;
mod mysql;
mod postgres;
mod redis;
mod redis_counter;
mod redis_replica;
mod redlock;
mod redlock_classic;
mod rslock;
mod s3;
mod sentinel;
mod zookeeper;

pub(crate) use labels::{Label, label};

/// The text that introduces the takeover delay in a URL that is passed to [`client`](crate::client).
pub(crate) const TAKEOVER_DELAY: &str = "#takeover_delay=";

/// The built-in deployments, in the order of the results.
///
/// If the name of a deployment ends in `-takeover`, its clients have a takeover delay of one TTL. The last three
/// deployments are not fencelock backends: two implement common Redis locking patterns, and one is the crate rslock.
pub const DEPLOYMENTS: &[Deployment] = &[
    file::DEPLOYMENT,
    redis::DEPLOYMENT,
    redis_replica::DEPLOYMENT,
    redis_replica::DELAYED,
    redis_replica::CONFIRMED,
    sentinel::UNCONFIRMED,
    sentinel::ONE_REPLICA,
    sentinel::BOTH_REPLICAS,
    sentinel::DELAYED,
    sentinel::TAKEOVER,
    cluster::DEPLOYMENT,
    redlock::DEPLOYMENT,
    redlock::TAKEOVER,
    etcd::DEPLOYMENT,
    etcd::TAKEOVER,
    zookeeper::DEPLOYMENT,
    postgres::ASYNCHRONOUS,
    postgres::SYNCHRONOUS,
    postgres::TAKEOVER,
    mysql::DEPLOYMENT,
    mysql::TAKEOVER,
    kubernetes::DEPLOYMENT,
    kubernetes::TAKEOVER,
    s3::DEPLOYMENT,
    s3::TAKEOVER,
    redis_counter::DEPLOYMENT,
    redlock_classic::DEPLOYMENT,
    rslock::DEPLOYMENT,
];

/// The deployments that the program has passed to [`main_with`](crate::main_with).
pub(crate) static ADDED_DEPLOYMENTS: OnceLock<Vec<Deployment>> = OnceLock::new();

/// A lock backend together with the servers that it runs on.
#[derive(Clone, Copy, Debug)]
pub struct Deployment {
    /// The name used on the command line.
    pub name: &'static str,
    /// A one-line description.
    pub about: &'static str,
    /// The server program that must be installed, if any.
    pub program: Option<Program>,
    /// Starts the servers and waits until they can grant locks.
    pub start: fn() -> BoxFuture<'static, TrialResult<Box<dyn Servers>>>,
}

/// Servers that are being started.
pub(crate) type Starting = BoxFuture<'static, TrialResult<Box<dyn Servers>>>;

/// Whether a SQL primary waits for its replica before it acknowledges a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReplicationMode {
    Asynchronous,
    Synchronous,
}

/// In a deployment with one replica, the index of the server that starts as the primary.
pub(crate) const PRIMARY: usize = 0;
/// In a deployment with one replica, the index of the server that starts as the replica.
pub(crate) const REPLICA: usize = 1;

impl Deployment {
    pub(crate) fn has_takeover_delay(&self) -> bool {
        self.name.ends_with("-takeover")
    }

    /// Returns what a client with this TTL appends to the URL of the servers.
    pub(crate) fn url_suffix(&self, ttl: Duration) -> String {
        if self.has_takeover_delay() { format!("{TAKEOVER_DELAY}{ttl:?}") } else { String::new() }
    }

    pub(crate) fn start_with(&self, profile: Profile) -> Starting {
        if profile == Profile::Fast {
            return (self.start)();
        }
        match self.name {
            "redis-delay" => redis_replica::delayed_with_default_timing(),
            "sentinel" => sentinel::with_default_timing(0, None),
            "sentinel-wait-1" => sentinel::with_default_timing(1, None),
            "sentinel-wait-2" => sentinel::with_default_timing(2, None),
            "sentinel-delay" => sentinel::with_default_timing(2, Some(DEFAULT_TTL)),
            "sentinel-takeover" => sentinel::durable_with_default_timing(),
            "cluster" => cluster::with_default_timing(),
            "redlock" => redlock::with_default_timing(&[]),
            "redlock-takeover" => redlock::with_default_timing(&REDIS_DURABLE),
            "zookeeper" => zookeeper::with_default_timing(),
            _ => (self.start)(),
        }
    }
}

/// Waits until the lock delay that follows the start of `servers` has ended, by acquiring a lock. Then returns
/// `servers`.
async fn after_lock_delay(servers: impl Servers + 'static) -> TrialResult<Box<dyn Servers>> {
    let client = lock_config::connect(&servers.direct_url()).await.map_err(std::io::Error::other)?;
    client.lock("first").run(async |_| ()).await.map_err(std::io::Error::other)?;
    Ok(Box::new(servers))
}

/// Returns a URL that lists several servers.
fn multi_host_url(scheme: &str, addresses: &[SocketAddr]) -> String {
    let hosts: Vec<_> = addresses.iter().map(SocketAddr::to_string).collect();
    format!("{scheme}://{}", hosts.join(","))
}

/// Returns the built-in deployments, followed by the added ones.
pub(crate) fn all() -> impl Iterator<Item = &'static Deployment> {
    DEPLOYMENTS.iter().chain(ADDED_DEPLOYMENTS.get().into_iter().flatten())
}

/// Returns the deployments that run if the command line selects none.
pub(crate) fn default_selection() -> &'static [Deployment] {
    ADDED_DEPLOYMENTS.get().filter(|added| !added.is_empty()).map_or(DEPLOYMENTS, Vec::as_slice)
}

pub(crate) fn deployment(name: &str) -> Option<&'static Deployment> {
    all().find(|deployment| deployment.name == name)
}
