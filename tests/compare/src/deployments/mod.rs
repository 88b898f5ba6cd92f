//! The lock services that are compared, one file each: what is started for it, and which faults it can have.
use futures_util::future::BoxFuture;
use lock_lab::Program;

use crate::DEFAULT_TTL;
use crate::servers::Servers;
use crate::trouble::Played;

mod cluster;
mod etcd;
mod file;
mod kubernetes;
mod mysql;
mod postgres;
mod redis;
mod redis_counter;
mod redis_replica;
mod redlock;
mod redlock_classic;
mod s3;
mod sentinel;
mod zookeeper;

/// All deployments, in the order of the matrix columns.
///
/// The last two are not fencelock backends. They are baselines that implement commonly used Redis locking patterns.
pub const DEPLOYMENTS: &[Deployment] = &[
    file::DEPLOYMENT,
    redis::DEPLOYMENT,
    redis_replica::DEPLOYMENT,
    redis_replica::DELAYED,
    sentinel::UNCONFIRMED,
    sentinel::ONE_REPLICA,
    sentinel::BOTH_REPLICAS,
    sentinel::DELAYED,
    cluster::DEPLOYMENT,
    redlock::DEPLOYMENT,
    etcd::DEPLOYMENT,
    zookeeper::DEPLOYMENT,
    postgres::ASYNCHRONOUS,
    postgres::SYNCHRONOUS,
    mysql::DEPLOYMENT,
    kubernetes::DEPLOYMENT,
    s3::DEPLOYMENT,
    redis_counter::DEPLOYMENT,
    redlock_classic::DEPLOYMENT,
];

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
    pub start: fn() -> BoxFuture<'static, Played<Box<dyn Servers>>>,
}

/// Servers that are being started.
pub(crate) type Starting = BoxFuture<'static, Played<Box<dyn Servers>>>;

impl Deployment {
    /// Starts the servers with their default timing, for clients with the default TTL.
    pub(crate) fn start_with_default_timing(&self) -> Starting {
        match self.name {
            "redis-delay" => redis_replica::delayed_with_default_timing(),
            "sentinel" => sentinel::with_default_timing(0, None),
            "sentinel-wait-1" => sentinel::with_default_timing(1, None),
            "sentinel-wait-2" => sentinel::with_default_timing(2, None),
            "sentinel-delay" => sentinel::with_default_timing(2, Some(DEFAULT_TTL)),
            "cluster" => cluster::with_default_timing(),
            "redlock" => redlock::with_default_timing(),
            "zookeeper" => zookeeper::with_default_timing(),
            _ => (self.start)(),
        }
    }
}

/// Returns `servers` once their first lock delay has ended.
async fn after_lock_delay(servers: impl Servers + 'static) -> Played<Box<dyn Servers>> {
    let first_grant =
        async { lock_config::connect(&servers.direct_url()).await?.lock("first").run(async |_| ()).await };
    first_grant.await.map_err(std::io::Error::other)?;
    Ok(Box::new(servers))
}

pub(crate) fn deployment(name: &str) -> Option<&'static Deployment> {
    DEPLOYMENTS.iter().find(|deployment| deployment.name == name)
}
