use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::async_trait;
use lock_lab::{Data, Probe, REDIS, RedisCluster, Server, Setup, WallClocks};
use tokio::time::{sleep, timeout};

use super::redis::{primary_probe, replication_commands, save};
use super::{Deployment, Starting};
use crate::error::{TrialError, TrialResult};
use crate::servers::Servers;

pub(super) const DEPLOYMENT: Deployment = Deployment {
    name: "cluster",
    about: "Redis Cluster with replicas=1: three primaries, each with a replica that confirms each grant",
    program: Some(REDIS),
    start: || start(&["--cluster-node-timeout", "1000"]),
};

const SHARDS: usize = 3;
const REPLICAS_PER_SHARD: usize = 1;

/// With this key prefix, the lock that the scenarios use is stored on the first node.
const PREFIX: &str = "locks:";

/// Long enough to outlast a failover, including the time that the old primary needs to rejoin as a replica.
const RECOVERY_TTL: Duration = Duration::from_secs(8);

pub(super) fn with_default_timing() -> Starting {
    start(&["--cluster-node-timeout", "15000", "--repl-diskless-sync-delay", "5"])
}

fn start(timing: &'static [&'static str]) -> Starting {
    Box::pin(async move {
        let clocks = WallClocks::new(2 * SHARDS)?;
        let customize = |setup: Setup, index| clocks.for_server(setup.with_args(timing).with_persistent_files(), index);
        let cluster = RedisCluster::start(SHARDS, REPLICAS_PER_SHARD, customize).await?;
        Ok(Box::new(Sharded { cluster, clocks, migrations: 0.into() }) as _)
    })
}

#[derive(Debug)]
struct Sharded {
    cluster: RedisCluster,
    clocks: WallClocks,
    /// How many slot migrations have started. Each one takes its slots from the next shard in turn.
    migrations: AtomicUsize,
}

/// The indexes of a shard's two servers.
struct ShardRoles {
    primary: usize,
    replica: usize,
}

impl Sharded {
    async fn roles(&self, shard: usize) -> ShardRoles {
        let initial = ShardRoles { primary: shard, replica: shard + SHARDS };
        let has_failed_over = primary_probe().succeeds(self.all()[initial.replica].address()).await;
        if has_failed_over { ShardRoles { primary: initial.replica, replica: initial.primary } } else { initial }
    }
}

#[async_trait]
impl Servers for Sharded {
    fn all(&self) -> &[Server] {
        self.cluster.servers()
    }

    fn url(&self, addresses: &[SocketAddr]) -> String {
        format!("{}?replicas=1&prefix={PREFIX}", self.cluster.url_via_addresses(addresses))
    }

    fn direct_url(&self) -> String {
        format!("{}?replicas=1&prefix={PREFIX}", self.cluster.url())
    }

    fn granting_servers(&self) -> usize {
        1
    }

    fn recovery_ttl(&self) -> Option<Duration> {
        Some(RECOVERY_TTL)
    }

    fn waits_for_all_replicas(&self) -> bool {
        true
    }

    fn primary_probe(&self) -> Option<Probe> {
        Some(primary_probe())
    }

    fn replaces_leader(&self) -> bool {
        true
    }

    async fn save(&self) -> TrialResult {
        save(self.all()).await
    }

    fn clocks(&self) -> Option<&WallClocks> {
        Some(&self.clocks)
    }

    async fn set_partitioned(&self, server: usize, is_partitioned: bool) -> TrialResult {
        for command in replication_commands(is_partitioned) {
            self.cluster.command(server, command).await?;
        }
        Ok(())
    }

    async fn migrate_slots(&self, time: Duration) -> TrialResult {
        let shard = self.migrations.fetch_add(1, Ordering::Relaxed);
        let from = self.roles(shard % SHARDS).await.primary;
        let to = self.roles((shard + 1) % SHARDS).await.primary;

        let mut slots = Vec::new();
        let keys = self.cluster.command(from, &format!("KEYS {PREFIX}[a-z]*")).await?;
        for key in keys.lines().filter(|line| line.starts_with(PREFIX)) {
            let response = self.cluster.command(from, &format!("CLUSTER KEYSLOT {key}")).await?;
            if let Ok(slot) = response.trim().trim_start_matches(':').parse::<u16>() {
                slots.push(slot);
            }
        }
        if slots.is_empty() {
            return Err(TrialError::NotApplicable("the shard has no locks"));
        }

        join_all(slots.into_iter().map(async |slot| {
            self.cluster.begin_migration(slot, from, to).await;
            sleep(time / 2).await;
            self.cluster.move_keys(slot, from, to).await;
            sleep(time / 2).await;
            self.cluster.finish_migration(slot, from, to).await;
        }))
        .await;
        Ok(())
    }

    async fn stop_replication(&self) -> TrialResult<bool> {
        self.set_partitioned(0, true).await?;
        Ok(true)
    }

    async fn fail_over(&self) -> TrialResult<Option<Vec<SocketAddr>>> {
        self.kill(0)?;
        // In the list of servers, the replicas come after the primaries.
        let first_replica = SHARDS;
        let required_replicas = 0;
        self.cluster.wait_for_primary(first_replica, required_replicas).await;
        // Restart the old primary, because the new primary needs it as a replica that confirms grants.
        self.all()[0].restart(Data::Kept).await?;
        Ok(None)
    }

    async fn hand_over(&self) -> TrialResult<Option<Vec<SocketAddr>>> {
        let replica = self.roles(0).await.replica;
        self.cluster.wait_until(replica, "CLUSTER FAILOVER", |response| response.starts_with("+OK")).await;
        let required_replicas = 0;
        self.cluster.wait_for_primary(replica, required_replicas).await;
        Ok(None)
    }

    async fn restart(&self, servers: &[usize]) -> TrialResult {
        for server in servers {
            self.all()[*server].restart(Data::Kept).await?;
        }
        // A restarted primary refuses writes for 2 s, so wait until server 0 accepts them. If a failover has made
        // server 0 a replica, the wait times out, which is not an error.
        let _ = timeout(RECOVERY_TTL / 2, self.cluster.wait_for_primary(0, REPLICAS_PER_SHARD)).await;
        Ok(())
    }
}
