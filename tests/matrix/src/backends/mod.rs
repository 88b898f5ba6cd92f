//! The list of backends.
mod etcd;
mod file;
mod kubernetes;
mod mysql;
mod postgres;
mod redis;
mod s3;
mod zookeeper;

use std::sync::Arc;

use lock_lab::{ETCD, KUBE_APISERVER, MARIADB, MINIO, POSTGRES, Program, REDIS, ServerError, ZOOKEEPER};

use self::Kind::*;
use crate::servers::{Options, Servers};

/// The kind of service that a test runs on. There is one for each backend. Redis Cluster is a separate kind, because it
/// has its own stored format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants are the names of schemes")]
#[non_exhaustive]
pub enum Kind {
    File,
    Redis,
    RedisCluster,
    Redlock,
    Etcd,
    ZooKeeper,
    Postgres,
    MySql,
    Kubernetes,
    S3,
}

impl Kind {
    /// The backends on which a generic test runs.
    pub const ALL: &[Self] = &[File, Redis, Redlock, Etcd, ZooKeeper, Postgres, MySql, Kubernetes, S3];

    /// The backends on which the second tier of tests (`.ci/run`) runs the short tests.
    pub const FAST: &[Self] = &[File, Redis, Redlock, Etcd, Postgres];

    /// Returns the backend's URL scheme.
    pub fn scheme(self) -> String {
        format!("{self:?}").to_lowercase().replace("cluster", "+cluster")
    }

    /// Returns the backend's server program, or `None` if the backend has no server.
    pub fn program(self) -> Option<Program> {
        match self {
            File => None,
            Redis | RedisCluster | Redlock => Some(REDIS),
            Etcd => Some(ETCD),
            ZooKeeper => Some(ZOOKEEPER),
            Postgres => Some(POSTGRES),
            MySql => Some(MARIADB),
            Kubernetes => Some(KUBE_APISERVER),
            S3 => Some(MINIO),
        }
    }

    pub(crate) async fn start(self, options: Options<'_>) -> Result<Arc<dyn Servers>, ServerError> {
        Ok(match self {
            File => Arc::new(tempfile::tempdir().unwrap()),
            Redis => Arc::new(redis::start(1, options).await?),
            RedisCluster => Arc::new(redis::start_cluster(options).await?),
            Redlock => Arc::new(redis::start(if options.is_large { 5 } else { 3 }, options).await?),
            Etcd => Arc::new(etcd::start(options).await?),
            ZooKeeper => Arc::new(zookeeper::start(options).await?),
            Postgres => Arc::new(postgres::start(options).await?),
            MySql => Arc::new(mysql::start(options).await?),
            Kubernetes => Arc::new(kubernetes::start(options).await?),
            S3 => Arc::new(s3::start(options).await?),
        })
    }
}
