use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use lock_core::async_trait;
use lock_lab::{Data, Probe, REDIS, REDIS_DURABLE, SentinelGroup, Server, Setup, WallClocks};
use tokio::time::timeout;

use super::redis::{primary_probe, replication_commands, save};
use super::{Deployment, Starting, after_lock_delay};
use crate::DEFAULT_TTL;
use crate::error::TrialResult;
use crate::servers::Servers;

pub(super) const UNCONFIRMED: Deployment = Deployment {
    name: "sentinel",
    about: "Redis primary with two replicas and three sentinels",
    program: Some(REDIS),
    start: || start(0, None, DOWN_AFTER, &[]),
};

pub(super) const ONE_REPLICA: Deployment = Deployment {
    name: "sentinel-wait-1",
    about: "Sentinel with replicas=1: one of two replicas confirms each grant",
    program: Some(REDIS),
    start: || start(1, None, DOWN_AFTER, &[]),
};

pub(super) const BOTH_REPLICAS: Deployment = Deployment {
    name: "sentinel-wait-2",
    about: "Sentinel with replicas=2: both replicas confirm each grant",
    program: Some(REDIS),
    start: || start(2, None, DOWN_AFTER, &[]),
};

pub(super) const DELAYED: Deployment = Deployment {
    name: "sentinel-delay",
    about: "Sentinel with replicas=2 and a lock_delay of 6 s",
    program: Some(REDIS),
    start: || start(2, Some(RECOVERY_TTL), DOWN_AFTER, &[]),
};

pub(super) const TAKEOVER: Deployment = Deployment {
    name: "sentinel-takeover",
    about: "sentinel-delay with appendfsync always and a takeover_delay",
    program: Some(REDIS),
    start: || start(2, Some(RECOVERY_TTL), DOWN_AFTER, &REDIS_DURABLE),
};

/// The number of Redis servers. They come first in the list of servers, followed by the same number of sentinels.
const DATA_SERVERS: usize = 3;

/// How long the sentinels wait for an unresponsive primary, in the fast profile.
const DOWN_AFTER: Duration = Duration::from_millis(500);

const DEFAULT_DOWN_AFTER: Duration = Duration::from_secs(30);

/// Long enough to outlast a failover that starts after [`DOWN_AFTER`], and the resynchronization of the replicas that
/// follows.
const RECOVERY_TTL: Duration = Duration::from_secs(6);

/// Long enough to outlast a failover with the default timing. A timeout is needed because the sentinels promote no
/// replica if all replicas have been disconnected for too long.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Debug)]
struct Monitored {
    group: SentinelGroup,
    /// How many replicas have to confirm each grant.
    replicas: u32,
    lock_delay: Option<Duration>,
    clocks: WallClocks,
}

pub(super) fn with_default_timing(replicas: u32, lock_delay: Option<Duration>) -> Starting {
    start(replicas, lock_delay, DEFAULT_DOWN_AFTER, &[])
}

pub(super) fn durable_with_default_timing() -> Starting {
    start(2, Some(DEFAULT_TTL), DEFAULT_DOWN_AFTER, &REDIS_DURABLE)
}

fn start(replicas: u32, lock_delay: Option<Duration>, down_after: Duration, settings: &'static [&str]) -> Starting {
    Box::pin(async move {
        let clocks = WallClocks::new(DATA_SERVERS)?;
        let customize = |setup: Setup, index| clocks.for_server(setup.with_args(settings), index);
        let group = SentinelGroup::start(down_after, customize).await?;
        if down_after == DEFAULT_DOWN_AFTER {
            for server in 0..DATA_SERVERS {
                group.command(server, "CONFIG SET repl-diskless-sync-delay 5").await?;
                group.command(DATA_SERVERS + server, "SENTINEL SET main failover-timeout 180000").await?;
            }
        }
        let servers = Monitored { group, replicas, lock_delay, clocks };
        if lock_delay.is_some() { after_lock_delay(servers).await } else { Ok(Box::new(servers) as _) }
    })
}

#[async_trait]
impl Servers for Monitored {
    fn all(&self) -> &[Server] {
        self.group.servers()
    }

    fn url(&self, addresses: &[SocketAddr]) -> String {
        let delay = self.lock_delay.map(|delay| format!("&lock_delay={delay:?}")).unwrap_or_default();
        format!("{}?replicas={}{delay}", self.group.url_via(addresses), self.replicas)
    }

    fn granting_servers(&self) -> usize {
        1
    }

    fn recovery_ttl(&self) -> Option<Duration> {
        Some(RECOVERY_TTL)
    }

    async fn save(&self) -> TrialResult {
        save(&self.all()[..DATA_SERVERS]).await
    }

    fn clocks(&self) -> Option<&WallClocks> {
        Some(&self.clocks)
    }

    fn data_servers(&self) -> usize {
        DATA_SERVERS
    }

    fn waits_for_all_replicas(&self) -> bool {
        self.replicas == 2
    }

    fn primary_probe(&self) -> Option<Probe> {
        Some(primary_probe())
    }

    fn replaces_leader(&self) -> bool {
        true
    }

    async fn set_partitioned(&self, server: usize, is_partitioned: bool) -> TrialResult {
        for command in replication_commands(is_partitioned) {
            self.group.command(server, command).await?;
        }
        Ok(())
    }

    async fn restore_primary(&self, server: usize) -> TrialResult {
        self.group.command(server, "REPLICAOF NO ONE").await?;
        Ok(())
    }

    async fn stop_replication(&self) -> TrialResult<bool> {
        self.set_partitioned(0, true).await?;
        Ok(true)
    }

    async fn fail_over(&self) -> TrialResult<Option<Vec<SocketAddr>>> {
        self.kill(0)?;
        let promotion = timeout(FAILOVER_TIMEOUT, self.group.wait_for_failover(0)).await;
        promotion.map_err(|_| io::Error::other("the sentinels promoted no replica; run fewer jobs"))?;
        // Restart the old primary, because the new primary needs it as its second replica. The sentinels demote it to a
        // replica after about 10 s.
        self.all()[0].restart(Data::Kept).await?;
        Ok(None)
    }

    async fn hand_over(&self) -> TrialResult<Option<Vec<SocketAddr>>> {
        // Find the current primary. `wait_for_failover` waits for a primary other than the server whose index it is
        // given. No server has the index `usize::MAX`, so any primary qualifies.
        let primary = self.group.wait_for_failover(usize::MAX).await;
        self.group.begin_failover(primary).await;
        Ok(None)
    }

    async fn restart(&self, servers: &[usize]) -> TrialResult {
        for server in servers {
            self.all()[*server].restart(Data::Kept).await?;
        }
        // Wait until both replicas follow server 0 again. After a failover they follow another primary, so the wait
        // times out, which is not an error.
        let _ = timeout(RECOVERY_TTL / 3, self.group.wait_for_replicas(0, 2)).await;
        Ok(())
    }
}
