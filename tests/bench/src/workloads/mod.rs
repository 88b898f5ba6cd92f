//! Each workload prints its tables.
pub(crate) mod burst;
pub(crate) mod compare;
pub(crate) mod held;
pub(crate) mod list;
pub(crate) mod overload;
pub(crate) mod spawn;
pub(crate) mod variants;
pub(crate) mod zookeeper_clients;

use std::time::Duration;

use lock_matrix::Kind;

/// Where the workloads run.
pub(crate) struct Settings {
    pub(crate) backends: Vec<Kind>,
    pub(crate) round_trip: Option<Duration>,
    /// The interval at which etcd's history is compacted.
    pub(crate) compaction: Duration,
}
