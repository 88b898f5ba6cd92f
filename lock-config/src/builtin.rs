use std::collections::BTreeMap;
use std::sync::Mutex;

use lock_core::internal::{PerProcess, lock};
use lock_core::{LockUrl, MemoryBackend, Result};

use crate::Scheme;

/// Returns why a scheme of this crate is not in the build.
pub(crate) fn reason_for_absence(scheme: &str) -> Option<String> {
    let (feature, is_enabled) = match scheme {
        "file" if !cfg!(all(any(target_os = "linux", target_os = "macos"), target_pointer_width = "64")) => {
            return Some("file locks require 64-bit Linux or macOS".to_owned());
        }
        "file" => ("file", cfg!(feature = "file")),
        "redis" | "rediss" | "redis+unix" | "valkey" | "valkeys" => ("redis", cfg!(feature = "redis-base")),
        _ if is_topology_alias(scheme) => ("redis", cfg!(feature = "redis-base")),
        "redlock" | "redlocks" => ("redlock", cfg!(feature = "redlock-base")),
        "etcd" | "etcds" => ("etcd", cfg!(feature = "etcd-base")),
        "zookeeper" | "zookeepers" | "zk" => ("zookeeper", cfg!(feature = "zookeeper-base")),
        "postgres" | "postgresql" => ("postgres", cfg!(feature = "postgres-base")),
        "mysql" | "mariadb" => ("mysql", cfg!(feature = "mysql-base")),
        "kubernetes" => ("kubernetes", cfg!(feature = "kubernetes-base")),
        "s3" => ("s3", cfg!(feature = "s3-base")),
        _ => return None,
    };
    (!is_enabled).then(|| format!("enable the Cargo feature \"{feature}\""))
}

const SENTINEL_ALIASES: [&str; 4] = ["redis+sentinel", "rediss+sentinel", "valkey+sentinel", "valkeys+sentinel"];
const CLUSTER_ALIASES: [&str; 4] = ["redis+cluster", "rediss+cluster", "valkey+cluster", "valkeys+cluster"];

fn is_topology_alias(scheme: &str) -> bool {
    SENTINEL_ALIASES.contains(&scheme) || CLUSTER_ALIASES.contains(&scheme)
}

/// Returns whether an alias yields to an alias of an added scheme, since released programs were free to use it.
pub(crate) fn is_weak_alias(scheme: &str) -> bool {
    matches!(
        scheme,
        "valkey" | "valkeys" | "zk" | "postgres" | "postgresql" | "mysql" | "mariadb" | "kubernetes" | "s3"
    ) || is_topology_alias(scheme)
}

/// What the path means in a URL of a built-in scheme.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PathKind {
    Database,
    Socket,
    Service,
    Namespace,
    /// The name of a SQL database, which has to exist.
    DatabaseName,
}

impl PathKind {
    /// Returns `None` for any other scheme.
    pub(crate) fn of(scheme: &str) -> Option<Self> {
        match scheme {
            "redis" | "rediss" | "valkey" | "valkeys" | "redlock" | "redlocks" => Some(Self::Database),
            _ if CLUSTER_ALIASES.contains(&scheme) => Some(Self::Database),
            "redis+unix" => Some(Self::Socket),
            _ if SENTINEL_ALIASES.contains(&scheme) => Some(Self::Service),
            "file" | "etcd" | "etcds" | "zookeeper" | "zookeepers" | "zk" => Some(Self::Namespace),
            "postgres" | "postgresql" | "mysql" | "mariadb" => Some(Self::DatabaseName),
            _ => None,
        }
    }
}

/// The schemes of this crate whose feature is on.
pub(crate) fn schemes() -> Vec<Scheme> {
    vec![
        #[cfg(all(feature = "file", any(target_os = "linux", target_os = "macos"), target_pointer_width = "64"))]
        Scheme::new("file", file)
            .with_about("a local directory, shared by the processes of one host")
            // A user without a home has no default directory, and can still be told what it promises.
            .with_example("file:/var/lib/lockctl"),
        #[cfg(feature = "redis-base")]
        Scheme::new("redis", redis)
            .with_timeout_options()
            .with_aliases(
                ["rediss", "redis+unix", "valkey", "valkeys"]
                    .into_iter()
                    .chain(SENTINEL_ALIASES)
                    .chain(CLUSTER_ALIASES),
            )
            .with_about("a Redis or Valkey server, Sentinel service or cluster, shared by all its clients")
            .with_example("redis://localhost"),
        #[cfg(feature = "redlock-base")]
        Scheme::new("redlock", redlock)
            .with_timeout_options()
            .with_aliases(["redlocks"])
            .with_about("a quorum of independent Redis servers, shared by all their clients")
            .with_example("redlock://one,two,three"),
        #[cfg(feature = "etcd-base")]
        Scheme::new("etcd", etcd)
            .with_timeout_options()
            .with_aliases(["etcds"])
            .with_about("an etcd cluster, shared by all its clients; waiters are served in FIFO order")
            .with_example("etcd://one,two,three"),
        #[cfg(feature = "zookeeper-base")]
        Scheme::new("zookeeper", zookeeper)
            .with_timeout_options()
            .with_aliases(["zookeepers", "zk"])
            .with_about("a ZooKeeper ensemble, shared by all its clients; waiters are served in FIFO order")
            .with_example("zookeeper://one,two,three"),
        #[cfg(feature = "postgres-base")]
        Scheme::new("postgres", postgres)
            .with_timeout_options()
            .with_aliases(["postgresql"])
            .with_about("a PostgreSQL database, shared by all its clients; waiters are served in FIFO order")
            .with_example("postgres://localhost/database")
            .weak(),
        #[cfg(feature = "mysql-base")]
        Scheme::new("mysql", mysql)
            .with_timeout_options()
            .with_aliases(["mariadb"])
            .with_about("a MySQL or MariaDB database, shared by all its clients")
            .with_example("mysql://localhost/database")
            .weak(),
        #[cfg(feature = "kubernetes-base")]
        Scheme::new("kubernetes", kubernetes)
            .with_timeout_options()
            .with_about("the Leases of a Kubernetes namespace, shared by all its clients")
            .with_example("kubernetes://namespace")
            .weak(),
        #[cfg(feature = "s3-base")]
        Scheme::new("s3", s3)
            .with_timeout_options()
            .with_about("the objects of an S3 bucket, shared by all its clients")
            .with_example("s3://bucket/prefix")
            .weak(),
        Scheme::new("memory", memory).with_about("process memory, shared by the tasks of one process; for tests"),
    ]
}

#[cfg(all(feature = "file", any(target_os = "linux", target_os = "macos"), target_pointer_width = "64"))]
fn file(url: &LockUrl) -> Result<lock_file::FileBackend> {
    Ok(lock_file::FileBackend::new(lock_file::FileConfig::from_url(url)?))
}

#[cfg(feature = "redis-base")]
fn redis(url: &LockUrl) -> Result<lock_redis::RedisBackend> {
    Ok(lock_redis::RedisBackend::new(lock_redis::RedisConfig::from_url(url)?))
}

#[cfg(feature = "redlock-base")]
fn redlock(url: &LockUrl) -> Result<lock_redlock::RedlockBackend> {
    Ok(lock_redlock::RedlockBackend::new(lock_redlock::RedlockConfig::from_url(url)?))
}

#[cfg(feature = "etcd-base")]
fn etcd(url: &LockUrl) -> Result<lock_etcd::EtcdBackend> {
    Ok(lock_etcd::EtcdBackend::new(lock_etcd::EtcdConfig::from_url(url)?))
}

#[cfg(feature = "zookeeper-base")]
fn zookeeper(url: &LockUrl) -> Result<lock_zookeeper::ZooKeeperBackend> {
    Ok(lock_zookeeper::ZooKeeperBackend::new(lock_zookeeper::ZooKeeperConfig::from_url(url)?))
}

#[cfg(feature = "postgres-base")]
fn postgres(url: &LockUrl) -> Result<lock_postgres::PostgresBackend> {
    Ok(lock_postgres::PostgresBackend::new(lock_postgres::PostgresConfig::from_url(url)?))
}

#[cfg(feature = "mysql-base")]
fn mysql(url: &LockUrl) -> Result<lock_mysql::MySqlBackend> {
    Ok(lock_mysql::MySqlBackend::new(lock_mysql::MySqlConfig::from_url(url)?))
}

#[cfg(feature = "kubernetes-base")]
fn kubernetes(url: &LockUrl) -> Result<lock_kubernetes::KubernetesBackend> {
    Ok(lock_kubernetes::KubernetesBackend::new(lock_kubernetes::KubernetesConfig::from_url(url)?))
}

#[cfg(feature = "s3-base")]
fn s3(url: &LockUrl) -> Result<lock_s3::S3Backend> {
    Ok(lock_s3::S3Backend::new(lock_s3::S3Config::from_url(url)?))
}

fn memory(url: &LockUrl) -> Result<MemoryBackend> {
    /// By path. A store outlives its clients, so that its tokens keep increasing and its records are kept.
    static STORES: PerProcess<Mutex<BTreeMap<String, MemoryBackend>>> = PerProcess::new(|_| Mutex::default());

    let mut settings = url.settings();
    let name = settings.path();
    let is_private = settings.flag("private")?.unwrap_or(false);
    if !settings.hosts().is_empty() || name == "/" || (is_private && !name.is_empty()) {
        return Err(settings.invalid("expected memory:, memory:/NAME or memory:?private=true"));
    }
    settings.refuse_lock_delay("remove it: locks in memory end with the process of their holders")?;
    settings.finish()?;
    if is_private {
        return Ok(MemoryBackend::new());
    }
    Ok(lock(STORES.get()).entry(name.to_owned()).or_default().clone())
}
