//! The labels of the deployments in the summary. A label describes a deployment the way a user would configure it.

/// The backend and the settings of a deployment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Label {
    pub(crate) backend: &'static str,
    /// A URL with the deployment's options, whose values suit the default TTL.
    pub(crate) url: &'static str,
    /// How the deployment differs from the backend's defaults, other than by its URL options or a takeover delay.
    pub(crate) servers: &'static str,
    /// Whether the summary's SVG shows the deployment. The SVG shows each backend with its defaults and with its safest
    /// settings, and one other library (rslock) for comparison.
    pub(crate) is_featured: bool,
}

/// Returns the label of the deployment with this name.
pub(crate) fn label(name: &str) -> Option<Label> {
    let featured = |backend, url, servers| Label { backend, url, servers, is_featured: true };
    let other = |backend, url, servers| Label { backend, url, servers, is_featured: false };
    let sentinel = "Redis Sentinel";
    let delayed_sentinel = "redis+sentinel://a,b,c/main?replicas=2&lock_delay=30s";
    Some(match name {
        "file" => featured("Files", "file:/path", "defaults, one host only"),
        "redis" => other("Redis", "redis://host", "one server"),
        "redis-replica" => other("Redis", "redis://host", "a replica"),
        "redis-delay" => other("Redis", "redis://host?lock_delay=30s", "a replica"),
        "sentinel" => featured(sentinel, "redis+sentinel://a,b,c/main", ""),
        "sentinel-wait-1" => other(sentinel, "redis+sentinel://a,b,c/main?replicas=1", "two replicas"),
        "sentinel-wait-2" => other(sentinel, "redis+sentinel://a,b,c/main?replicas=2", ""),
        "sentinel-delay" => other(sentinel, delayed_sentinel, ""),
        "sentinel-takeover" => featured(sentinel, delayed_sentinel, "appendfsync always"),
        "cluster" => other("Redis Cluster", "redis+cluster://a,b,c?replicas=1", ""),
        "redlock" => featured("Redlock", "redlock://a,b,c", "defaults, no replicas"),
        "redlock-takeover" => featured("Redlock", "redlock://a,b,c", "appendfsync always"),
        "etcd" | "etcd-takeover" => featured("etcd", "etcd://a,b,c", ""),
        "zookeeper" => featured("ZooKeeper", "zookeeper://a,b,c", ""),
        "postgres" => featured("PostgreSQL", "postgres://user@host/database", "defaults, asynchronous standby"),
        "postgres-sync" => other("PostgreSQL", "postgres://user@host/database", "synchronous standby"),
        "postgres-takeover" => featured("PostgreSQL", "postgres://user@host/database", "synchronous standby"),
        "mysql" => featured("MySQL", "mysql://user@host/database", "defaults, asynchronous replica"),
        "mysql-takeover" => featured("MySQL", "mysql://user@host/database", "semi-sync replica (no guarantee)"),
        "kubernetes" | "kubernetes-takeover" => featured("Kubernetes", "kubernetes://namespace", ""),
        "s3" | "s3-takeover" => featured("S3", "s3://bucket/prefix", ""),
        "redis-counter" => other("Redis recipe", "redis-counter://host", "SET NX PX, and INCR for the token"),
        "redlock-classic" => other("Redlock recipe", "redlock-classic://a,b,c", "timestamps as tokens"),
        "rslock" => featured("rslock crate", "rslock://a,b,c", "timestamps as tokens"),
        _ => return None,
    })
}
