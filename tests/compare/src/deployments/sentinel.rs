use std::net::SocketAddr;
use std::time::Duration;

use lock_core::async_trait;
use lock_lab::{Data, REDIS, SentinelGroup, Server, WallClocks};
use tokio::time::timeout;

use super::{Deployment, after_lock_delay};
use crate::servers::Servers;
use crate::trouble::Played;

pub(super) const UNCONFIRMED: Deployment = Deployment {
    name: "sentinel",
    about: "Redis primary with two replicas and three sentinels",
    program: Some(REDIS),
    start: || Box::pin(start(0)),
};

pub(super) const ONE_REPLICA: Deployment = Deployment {
    name: "sentinel-wait-1",
    about: "Sentinel with replicas=1: one of two replicas confirms each grant",
    program: Some(REDIS),
    start: || Box::pin(start(1)),
};

pub(super) const BOTH_REPLICAS: Deployment = Deployment {
    name: "sentinel-wait-2",
    about: "Sentinel with replicas=2: both replicas confirm each grant",
    program: Some(REDIS),
    start: || Box::pin(start(2)),
};

pub(super) const DELAYED: Deployment = Deployment {
    name: "sentinel-delay",
    about: "Sentinel with replicas=2 and a lock_delay of 6 s",
    program: Some(REDIS),
    start: || {
        Box::pin(async { after_lock_delay(monitor(format!("replicas=2&lock_delay={RECOVERY_TTL:?}")).await?).await })
    },
};

const DOWN_AFTER: Duration = Duration::from_millis(500);

/// Outlasts a failover after [`DOWN_AFTER`], and a resynchronization of the replicas.
const RECOVERY_TTL: Duration = Duration::from_secs(6);

#[derive(Debug)]
struct Monitored {
    group: SentinelGroup,
    /// Those of the URL.
    options: String,
    clocks: WallClocks,
}

async fn start(replicas: u32) -> Played<Box<dyn Servers>> {
    Ok(Box::new(monitor(format!("replicas={replicas}")).await?))
}

async fn monitor(options: String) -> Played<Monitored> {
    let clocks = WallClocks::new(3)?;
    let group = SentinelGroup::start(DOWN_AFTER, |setup, index| clocks.for_server(setup, index)).await?;
    Ok(Monitored { group, options, clocks })
}

#[async_trait]
impl Servers for Monitored {
    fn all(&self) -> &[Server] {
        self.group.servers()
    }

    fn url(&self, addresses: &[SocketAddr]) -> String {
        format!("{}?{}", self.group.url_via(addresses), self.options)
    }

    fn granting_servers(&self) -> usize {
        1
    }

    fn recovery_ttl(&self) -> Option<Duration> {
        Some(RECOVERY_TTL)
    }

    async fn set_clock_forward(&self, server: usize, by: Duration) -> Played {
        Ok(self.clocks.set_offset(server, by.as_secs().cast_signed())?)
    }

    async fn stop_replication(&self) -> Played<bool> {
        // A relay in between would make the sentinels reconfigure the replicas.
        self.group.command(0, "ACL SETUSER default -psync -sync").await?;
        self.group.command(0, "CLIENT KILL TYPE replica").await?;
        Ok(true)
    }

    async fn fail_over(&self) -> Played<Option<Vec<SocketAddr>>> {
        self.kill(0)?;
        self.group.wait_for_failover(0).await;
        // Without it, there is no second replica. The sentinels demote it after about 10 s.
        self.all()[0].restart(Data::Kept).await?;
        Ok(None)
    }

    async fn hand_over(&self) -> Played<Option<Vec<SocketAddr>>> {
        self.group.begin_failover(0).await;
        Ok(None)
    }

    async fn restart(&self, servers: &[usize]) -> Played {
        for server in servers {
            self.all()[*server].restart(Data::Kept).await?;
        }
        // After a failover, the replicas follow another primary.
        let _ = timeout(RECOVERY_TTL / 3, self.group.wait_for_replicas(0, 2)).await;
        Ok(())
    }
}
