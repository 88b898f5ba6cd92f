//! Starts the servers of a backend with the settings that matter for speed in production.
use std::time::Duration;

use lock_config::LockConfig;
use lock_core::LockClientBuilder;
use lock_matrix::{Access, Deployment, Kind, Options};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::delay;

/// For this long after a Redlock server starts, its vote counts only if all servers agree.
const REDLOCK_WARM_UP: Duration = Duration::from_secs(62);

/// How many of etcd's latest revisions a compaction keeps. A watch that is still being created needs those revisions.
const KEPT_REVISIONS: i64 = 200;

pub(crate) struct Service {
    pub(crate) deployment: Deployment,
    /// The servers that clients connect to.
    pub(crate) access: Access,
    all_ports: Vec<u16>,
    _compaction: JoinSet<()>,
}

impl Service {
    /// Starts three servers if `kind` is Redlock, etcd or ZooKeeper, and one server for any other backend.
    pub(crate) async fn start(kind: Kind, round_trip: Option<Duration>, compaction_interval: Duration) -> Self {
        Self::start_with(kind, round_trip, compaction_interval, &[]).await
    }

    /// Like [`start`](Self::start), with further settings for the servers.
    pub(crate) async fn start_with(
        kind: Kind,
        round_trip: Option<Duration>,
        compaction_interval: Duration,
        further: &[&str],
    ) -> Self {
        let settings: &[&str] = match kind {
            Kind::Etcd => &["--unsafe-no-fsync=false"],
            Kind::ZooKeeper => &["forceSync=yes"],
            Kind::MySql => &["--max-connections=2000"],
            _ => &[],
        };
        let settings = &[settings, further].concat();
        let is_large = matches!(kind, Kind::Etcd | Kind::ZooKeeper);
        let environment = &[("JVMFLAGS", "-XX:TieredStopAtLevel=4 -Xmx512m")];
        let options = Options { is_large, settings, environment, ..Options::default() };
        let deployment = Deployment::start_with(kind, options).await.unwrap();
        let mut compaction = JoinSet::new();
        match kind {
            Kind::Etcd => {
                compaction.spawn(compact(deployment.addresses()[0].to_string(), compaction_interval));
            }
            Kind::Redlock => sleep(REDLOCK_WARM_UP).await,
            _ => {}
        }
        let mut access = deployment.access.clone();
        if let Some(round_trip) = round_trip.filter(|round_trip| !round_trip.is_zero()) {
            assert!(kind != Kind::RedisCluster, "a cluster would redirect its clients past the relays");
            let relays = deployment.addresses().into_iter().map(|server| delay::start(server, round_trip));
            access.ports = relays.map(|relay| relay.port()).collect();
        }
        Self { all_ports: access.ports.clone(), access, deployment, _compaction: compaction }
    }

    /// Makes all clients that are created from now on connect to the same server of an etcd or ZooKeeper cluster. With
    /// few clients, the result would otherwise depend on which client happens to connect to the leader.
    pub(crate) fn use_one_member(&mut self) {
        if matches!(self.deployment.kind, Kind::Etcd | Kind::ZooKeeper) {
            self.access.ports.truncate(1);
        }
    }

    pub(crate) fn use_all_members(&mut self) {
        self.access.ports.clone_from(&self.all_ports);
    }

    /// Returns the `HOST:PORT` of each server.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.access.hosts().split(',').map(str::to_owned).collect()
    }

    pub(crate) fn url(&self) -> String {
        self.deployment.url_for(self.access.clone())
    }

    pub(crate) fn builder(&self) -> LockClientBuilder {
        LockConfig::from(&self.url()).builder().unwrap()
    }
}

/// Compacts etcd's history at each `interval`. Without compaction, reading a lock's queue gets slower with every claim
/// that has ever been in that queue.
async fn compact(address: String, interval: Duration) {
    let mut keys = etcd_client::Client::connect([address], None).await.unwrap().kv_client();
    loop {
        sleep(interval).await;
        if let Ok(response) = keys.get("any", None).await {
            // Ignore the error: a compaction fails if nothing has changed since the previous one.
            let _ = keys.compact(response.header().unwrap().revision() - KEPT_REVISIONS, None).await;
        }
    }
}
