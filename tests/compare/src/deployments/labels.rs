//! The labels of the deployments in the summary. A label describes a deployment the way a user would configure it.
use lock_config::unstable::OverviewRow;

const SYNCHRONOUS_STANDBY: &str = "synchronous standby";

/// The backend and the settings of a deployment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Label {
    pub(crate) backend: &'static str,
    /// A URL with the deployment's options, whose values suit the default TTL. It is spelled as in `lockctl backends`.
    pub(crate) url: &'static str,
    /// How the deployment differs from the backend's defaults, other than by its URL options or a takeover delay.
    pub(crate) servers: &'static str,
    /// Whether the summary's SVG shows the deployment. It shows each network backend with its defaults, the options of
    /// plain Redis, and the recommended setups.
    pub(crate) is_featured: bool,
}

impl Label {
    /// Returns whether `setup` has the URL and the servers of this label.
    pub(crate) fn describes(&self, setup: &OverviewRow) -> bool {
        setup.url == self.url && setup.has_synchronous_standby == (self.servers == SYNCHRONOUS_STANDBY)
    }
}

/// Returns the label of the built-in deployment with this name.
pub(crate) fn label(name: &str) -> Option<Label> {
    let featured = |backend, url, servers| Label { backend, url, servers, is_featured: true };
    let other = |backend, url, servers| Label { backend, url, servers, is_featured: false };
    let sentinel = "Redis Sentinel";
    let delayed_sentinel = "redis+sentinel://one,two,three/main?replicas=2&lock_delay=30s";
    let postgres = "postgres://localhost/database";
    Some(match name {
        "file" => other("Files", "file:/var/lib/lockctl", "defaults, one host only"),
        "redis" => other("Redis", "redis://localhost", "defaults, no replica"),
        "redis-replica" => featured("Redis", "redis://localhost", ""),
        "redis-delay" => featured("Redis", "redis://localhost?lock_delay=30s", ""),
        "redis-wait-1" => featured("Redis", "redis://localhost?replicas=1", "one replica"),
        "sentinel" => other(sentinel, "redis+sentinel://one,two,three/main", ""),
        "sentinel-wait-1" => other(sentinel, "redis+sentinel://one,two,three/main?replicas=1", "but two replicas"),
        "sentinel-wait-2" => other(sentinel, "redis+sentinel://one,two,three/main?replicas=2", ""),
        "sentinel-delay" => other(sentinel, delayed_sentinel, ""),
        "sentinel-takeover" => featured(sentinel, delayed_sentinel, "appendfsync always"),
        "cluster" => other("Redis Cluster", "redis+cluster://one,two,three?replicas=1", ""),
        "redlock" => featured("Redlock", "redlock://one,two,three", "defaults, no replicas"),
        "redlock-takeover" => other("Redlock", "redlock://one,two,three", "appendfsync always"),
        "etcd" => featured("etcd", "etcd://one,two,three", ""),
        "etcd-takeover" => other("etcd", "etcd://one,two,three", ""),
        "zookeeper" => featured("ZooKeeper", "zookeeper://one,two,three", ""),
        "postgres" => featured("PostgreSQL", postgres, "defaults, asynchronous standby"),
        "postgres-sync" => other("PostgreSQL", postgres, SYNCHRONOUS_STANDBY),
        "postgres-takeover" => featured("PostgreSQL", postgres, SYNCHRONOUS_STANDBY),
        "mysql" => featured("MySQL", "mysql://localhost/database", "defaults, asynchronous replica"),
        "mysql-takeover" => other("MySQL", "mysql://localhost/database", "semi-sync replica (no guarantee)"),
        "kubernetes" | "kubernetes-takeover" => featured("Kubernetes", "kubernetes://namespace", ""),
        "s3" => featured("S3", "s3://bucket/prefix", ""),
        "s3-takeover" => other("S3", "s3://bucket/prefix", ""),
        "redis-counter" => other("Redis recipe", "redis-counter://host", "SET NX PX, and INCR for the token"),
        "redlock-classic" => other("Redlock recipe", "redlock-classic://a,b,c", "timestamps as tokens"),
        "rslock" => other("rslock crate", "rslock://a,b,c", "timestamps as tokens"),
        _ => return None,
    })
}
