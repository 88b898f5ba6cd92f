//! The description of each built-in scheme.
use std::sync::Arc;

use lock_core::{Backend, LockClient, LockUrl, Result, Weakness};

use crate::catalog::{self, Catalog};
use crate::memory::memory;
use crate::properties::SchemeProperties;
use crate::scheme::{Build, Scheme};

/// A built-in scheme, whether or not its backend is in this build.
#[derive(Default)]
pub(crate) struct Description {
    /// The scheme's name, which is also the name of its cargo feature.
    pub(crate) name: &'static str,
    /// The scheme's alternative names, separated by spaces.
    aliases: &'static str,
    /// The schemes in the URLs of other drivers, separated by spaces. They are accepted, but the error for an unknown
    /// scheme does not list them.
    driver_schemes: &'static str,
    about: &'static str,
    example: &'static str,
    /// Whether the backend works without a server. If so, its URLs have no timeout options.
    is_local: bool,
    /// The default port, if the URL's hosts are servers.
    pub(crate) port: Option<u16>,
    pub(crate) path: PathKind,
    pub(crate) properties: SchemeProperties,
    catalog: Catalog,
    /// `None` if the backend is not in this build.
    build: Option<Arc<Build>>,
}

/// What the path of a URL means.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum PathKind {
    /// Any path is valid, and each path selects a separate set of locks.
    #[default]
    Namespace,
    DatabaseNumber,
    /// The name of a database, which has to exist.
    DatabaseName,
}

pub(crate) fn descriptions() -> Vec<Description> {
    // Parallelism is low because, by default, PostgreSQL accepts only 100 connections and MySQL only 151, and the
    // application needs some of them too.
    let sql_properties =
        SchemeProperties { is_sql: true, has_cheap_listing: true, parallelism: Some(2), ..Default::default() };
    vec![
        Description {
            name: "file",
            about: "a local directory, shared by the processes of one host",
            // The example names a directory, because a user without a home directory has no default lock directory.
            example: "file:/var/lib/lockctl",
            catalog: Catalog::with_conditions(&[(Weakness::TokenReset, "a permanent directory on disk")]),
            is_local: true,
            #[cfg(all(feature = "file", any(target_os = "linux", target_os = "macos"), target_pointer_width = "64"))]
            properties: SchemeProperties {
                checks_on_acquire: true,
                local_path: Some(|url| Ok(lock_file::FileConfig::from_url(url)?.directory().into())),
                ..Default::default()
            },
            #[cfg(all(feature = "file", any(target_os = "linux", target_os = "macos"), target_pointer_width = "64"))]
            build: Some(builder(lock_file::FileConfig::from_url, lock_file::FileBackend::new)),
            ..Default::default()
        },
        Description {
            name: "redis",
            aliases: "rediss redis+unix valkey valkeys \
                      redis+sentinel rediss+sentinel valkey+sentinel valkeys+sentinel \
                      redis+cluster rediss+cluster valkey+cluster valkeys+cluster",
            about: "a Redis or Valkey server, Sentinel service or cluster, shared by all its clients",
            example: "redis://localhost",
            catalog: catalog::REDIS,
            port: Some(6379),
            path: PathKind::DatabaseNumber,
            properties: SchemeProperties {
                announces_addresses: Some(|url| {
                    ["+sentinel", "+cluster"].iter().any(|end| url.scheme().ends_with(end))
                }),
                ..Default::default()
            },
            #[cfg(feature = "redis-base")]
            build: Some(builder(lock_redis::RedisConfig::from_url, lock_redis::RedisBackend::new)),
            ..Default::default()
        },
        Description {
            name: "redlock",
            aliases: "redlocks",
            about: "a quorum of independent Redis servers, shared by all their clients",
            example: "redlock://one,two,three",
            port: Some(6379),
            path: PathKind::DatabaseNumber,
            #[cfg(feature = "redlock-base")]
            build: Some(builder(lock_redlock::RedlockConfig::from_url, lock_redlock::RedlockBackend::new)),
            ..Default::default()
        },
        Description {
            name: "etcd",
            aliases: "etcds",
            about: "an etcd cluster, shared by all its clients; waiters are served in FIFO order",
            example: "etcd://one,two,three",
            catalog: Catalog::with_conditions(&[
                (Weakness::SingleServer, "three or more members"),
                (Weakness::UnsafeFailover, "a paused leader is restarted, and not resumed"),
            ]),
            port: Some(2379),
            properties: SchemeProperties { has_cheap_listing: true, ..Default::default() },
            #[cfg(feature = "etcd-base")]
            build: Some(builder(lock_etcd::EtcdConfig::from_url, lock_etcd::EtcdBackend::new)),
            ..Default::default()
        },
        Description {
            name: "zookeeper",
            aliases: "zookeepers zk",
            about: "a ZooKeeper ensemble, shared by all its clients; waiters are served in FIFO order",
            example: "zookeeper://one,two,three",
            catalog: Catalog::with_conditions(&[(Weakness::SingleServer, "three or more servers")]),
            port: Some(2181),
            // Parallelism is limited because, by default, a server accepts only 60 connections from one address.
            properties: SchemeProperties { parallelism: Some(8), ..Default::default() },
            #[cfg(feature = "zookeeper-base")]
            build: Some(builder(lock_zookeeper::ZooKeeperConfig::from_url, lock_zookeeper::ZooKeeperBackend::new)),
            ..Default::default()
        },
        Description {
            name: "postgres",
            aliases: "postgresql",
            about: "a PostgreSQL database, shared by all its clients; waiters are served in FIFO order",
            example: "postgres://localhost/database",
            catalog: catalog::POSTGRES,
            port: Some(5432),
            path: PathKind::DatabaseName,
            properties: SchemeProperties {
                #[cfg(feature = "postgres-base")]
                schema_sql: Some(|url, role| Ok(lock_postgres::PostgresConfig::from_url(url)?.schema_sql(role))),
                ..sql_properties
            },
            #[cfg(feature = "postgres-base")]
            build: Some(builder(lock_postgres::PostgresConfig::from_url, lock_postgres::PostgresBackend::new)),
            ..Default::default()
        },
        Description {
            name: "mysql",
            aliases: "mariadb",
            driver_schemes: "jdbc+mysql jdbc+mariadb mysql2 trilogy mysqlgis mysql-connector mysqli pdo-mysql \
                             mysql+aiomysql mysql+asyncmy mysql+cymysql mysql+mysqlconnector mysql+mysqldb \
                             mysql+pymysql mysql+mariadbconnector mariadb+aiomysql mariadb+asyncmy \
                             mariadb+mariadbconnector mariadb+mysqlconnector mariadb+mysqldb mariadb+pymysql",
            about: "a MySQL or MariaDB database, shared by all its clients",
            example: "mysql://localhost/database",
            catalog: Catalog::with_conditions(&[(
                Weakness::LostWrites,
                "innodb_flush_log_at_trx_commit=1, and sync_binlog=1",
            )]),
            port: Some(3306),
            path: PathKind::DatabaseName,
            properties: SchemeProperties {
                #[cfg(feature = "mysql-base")]
                schema_sql: Some(|url, role| Ok(lock_mysql::MySqlConfig::from_url(url)?.schema_sql(role))),
                ..sql_properties
            },
            #[cfg(feature = "mysql-base")]
            build: Some(builder(lock_mysql::MySqlConfig::from_url, lock_mysql::MySqlBackend::new)),
            ..Default::default()
        },
        Description {
            name: "kubernetes",
            about: "the Leases of a Kubernetes namespace, shared by all its clients",
            example: "kubernetes://namespace",
            catalog: catalog::KUBERNETES,
            // Parallelism is limited because the API server also has to serve the rest of its cluster.
            properties: SchemeProperties { has_cheap_listing: true, parallelism: Some(8), ..Default::default() },
            #[cfg(feature = "kubernetes-base")]
            build: Some(builder(lock_kubernetes::KubernetesConfig::from_url, lock_kubernetes::KubernetesBackend::new)),
            ..Default::default()
        },
        Description {
            name: "s3",
            about: "the objects of an S3 bucket, shared by all its clients",
            example: "s3://bucket/prefix",
            // Parallelism is limited because S3 throttles bursts of requests.
            properties: SchemeProperties { has_cheap_listing: true, parallelism: Some(8), ..Default::default() },
            #[cfg(feature = "s3-base")]
            build: Some(builder(lock_s3::S3Config::from_url, lock_s3::S3Backend::new)),
            ..Default::default()
        },
        Description {
            name: "memory",
            about: "process memory, shared by the tasks of one process; for tests",
            example: "memory:",
            is_local: true,
            build: Some(builder(memory, |store| store)),
            ..Default::default()
        },
    ]
}

fn builder<C: 'static, B: Backend>(parse: fn(&LockUrl) -> Result<C>, create: fn(C) -> B) -> Arc<Build> {
    Arc::new(move |url| Ok(LockClient::builder(create(parse(url)?))))
}

impl Description {
    /// Finds a scheme by its name or an alias, whether or not it is in this build.
    pub(crate) fn find(scheme: &str) -> Option<Self> {
        let has_alias = |description: &Self| description.aliases.split_whitespace().any(|alias| alias == scheme);
        let found = descriptions().into_iter().find(|description| description.name == scheme || has_alias(description));
        found.or_else(|| Self::for_driver(scheme))
    }

    /// Finds the built-in scheme that accepts `scheme`, a URL scheme of another driver, such as `mysql2`.
    pub(crate) fn for_driver(scheme: &str) -> Option<Self> {
        descriptions()
            .into_iter()
            .find(|description| description.driver_schemes.split_whitespace().any(|name| name == scheme))
    }

    pub(crate) fn into_scheme(self) -> Option<Scheme> {
        let mut scheme = Scheme::from_build(self.name, self.build?)
            .with_aliases(self.aliases.split_whitespace())
            .with_about(self.about)
            .with_example(self.example)
            .with_properties(self.properties);
        scheme.catalog = self.catalog;
        scheme.is_weak = !ORIGINAL_NAMES.contains(&self.name);
        if !self.is_local {
            scheme = scheme.with_timeout_options();
        }
        Some(scheme)
    }
}

/// Returns why a built-in scheme is not in this build.
pub(crate) fn reason_for_absence(scheme: &str) -> Option<String> {
    let description = Description::find(scheme)?;
    if description.build.is_some() {
        return None;
    }
    let has_file_locks = cfg!(all(any(target_os = "linux", target_os = "macos"), target_pointer_width = "64"));
    if description.is_local && !has_file_locks {
        return Some(format!("{} locks require 64-bit Linux or macOS", description.name));
    }
    Some(format!("enable the Cargo feature \"{}\"", description.name))
}

/// The built-in names and aliases of the first release. Programs that were written for that release could use any other
/// name for their own schemes. So built-in names that were added later are weak: a program's own scheme takes
/// precedence over them.
const ORIGINAL_NAMES: [&str; 6] = ["file", "redis", "redlock", "etcd", "zookeeper", "memory"];
const ORIGINAL_ALIASES: [&str; 5] = ["rediss", "redis+unix", "redlocks", "etcds", "zookeepers"];

/// Returns whether `scheme` is a weak built-in name or alias. If a program adds a scheme with the same alias, the
/// program's scheme takes precedence.
pub(crate) fn is_weak_alias(scheme: &str) -> bool {
    !ORIGINAL_NAMES.contains(&scheme) && !ORIGINAL_ALIASES.contains(&scheme) && Description::find(scheme).is_some()
}
