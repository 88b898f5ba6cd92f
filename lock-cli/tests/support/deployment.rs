//! An empty lock service of any backend.
use std::net::SocketAddr;
use std::path::PathBuf;

use lock_lab::{
    ETCD, KUBE_APISERVER, Kubernetes, MARIADB, MINIO, POSTGRES, Program, REDIS, RedisCluster, Server, ZOOKEEPER, etcd,
    minio, minio_url, mysql, postgres, redis, zookeeper,
};
use tempfile::TempDir;

use super::Locks;
use super::version::Version;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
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
    pub(crate) fn scheme(self) -> String {
        format!("{self:?}").to_lowercase().replace("cluster", "+cluster")
    }

    pub(crate) fn program(self) -> Option<Program> {
        match self {
            Self::File => None,
            Self::Redis | Self::RedisCluster | Self::Redlock => Some(REDIS),
            Self::Etcd => Some(ETCD),
            Self::ZooKeeper => Some(ZOOKEEPER),
            Self::Postgres => Some(POSTGRES),
            Self::MySql => Some(MARIADB),
            Self::Kubernetes => Some(KUBE_APISERVER),
            Self::S3 => Some(MINIO),
        }
    }

    /// Returns the URL of a network service, without options.
    pub(crate) fn url(self, has_tls: bool, userinfo: &str, hosts: &[String]) -> String {
        let hosts = hosts.join(",");
        match self {
            Self::Postgres if userinfo.is_empty() => format!("postgres://postgres@{hosts}/postgres"),
            Self::Postgres => format!("postgres://{userinfo}{hosts}/postgres"),
            _ => format!("{}{}://{userinfo}{hosts}", self.scheme(), if has_tls { "s" } else { "" }),
        }
    }
}

pub(crate) struct Deployment {
    pub(crate) kind: Kind,
    /// A path or options for the URL.
    url_suffix: String,
    servers: Vec<Server>,
    cluster: Option<RedisCluster>,
    kubernetes: Option<Kubernetes>,
    temporary: TempDir,
}

impl Deployment {
    pub(crate) async fn start(kind: Kind) -> Self {
        let servers = match kind {
            Kind::File | Kind::RedisCluster | Kind::Kubernetes => Vec::new(),
            Kind::Redis => vec![Server::start(redis).await.unwrap()],
            Kind::Redlock => Server::start_together(|ports: [_; 3]| ports.map(redis)).await.unwrap().into(),
            Kind::Etcd => Server::start_together(|[a, b]| etcd([a], [b])).await.unwrap().into(),
            Kind::ZooKeeper => Server::start_together(|[a, b, c]| zookeeper([a], [b], [c])).await.unwrap().into(),
            Kind::Postgres => vec![Server::start(postgres).await.unwrap()],
            Kind::MySql => vec![Server::start(mysql).await.unwrap()],
            Kind::S3 => vec![Server::start(minio).await.unwrap()],
        };
        let cluster = match kind {
            Kind::RedisCluster => Some(RedisCluster::start(3, 0, |setup, _| setup).await.unwrap()),
            _ => None,
        };
        let kubernetes = match kind {
            Kind::Kubernetes => Some(Kubernetes::start().await.unwrap()),
            _ => None,
        };
        Self { kind, url_suffix: String::new(), servers, cluster, kubernetes, temporary: TempDir::new().unwrap() }
    }

    pub(crate) fn with_url_suffix(self, url_suffix: String) -> Self {
        Self { url_suffix, ..self }
    }

    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        self.cluster.as_ref().map_or(&self.servers[..], RedisCluster::servers).iter().map(Server::address).collect()
    }

    pub(crate) fn kubernetes(&self) -> &Kubernetes {
        self.kubernetes.as_ref().unwrap()
    }

    /// Returns the directory of the file backend.
    pub(crate) fn directory(&self) -> PathBuf {
        self.temporary.path().join("locks")
    }

    pub(crate) fn url(&self) -> String {
        let hosts: Vec<_> = self.addresses().iter().map(ToString::to_string).collect();
        let url = match self.kind {
            Kind::File => format!("file:{}", self.directory().display()),
            Kind::MySql => format!("mysql://root@{}/shop", hosts[0]),
            Kind::Kubernetes => self.kubernetes().url(self.kubernetes().api_server.address(), "default", "admin"),
            Kind::S3 => minio_url(self.servers[0].address(), "ci"),
            kind => kind.url(false, "", &hosts),
        };
        url + &self.url_suffix
    }

    /// Returns a lockctl of `version` that uses this service.
    pub(crate) fn lockctl(&self, version: Version) -> Locks {
        Locks::at(self.url()).by(version.binary())
    }
}
