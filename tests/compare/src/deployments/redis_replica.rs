use std::net::SocketAddr;
use std::time::Duration;

use lock_core::async_trait;
use lock_lab::{Probe, REDIS, Relay, Server, WallClocks, redis};

use super::{Deployment, PRIMARY, REPLICA, Starting, after_lock_delay};
use crate::error::TrialResult;
use crate::servers::Servers;
use crate::{DEFAULT_TTL, TTL};

pub(super) const DEPLOYMENT: Deployment = Deployment {
    name: "redis-replica",
    about: "Redis primary with one replica, which is promoted on failover",
    program: Some(REDIS),
    start: || Box::pin(async { Ok(Box::new(Replicated::start("redis").await?) as _) }),
};

pub(super) const DELAYED: Deployment = Deployment {
    name: "redis-delay",
    about: "redis-replica with a lock_delay of one TTL",
    program: Some(REDIS),
    start: || start_delayed(TTL),
};

pub(super) const CONFIRMED: Deployment = Deployment {
    name: "redis-wait-1",
    about: "redis-replica with replicas=1; the promoted replica gets a new one",
    program: Some(REDIS),
    start: || {
        Box::pin(async {
            let mut servers = Replicated::start("redis").await?;
            servers.spare = Some(Server::start(redis).await?);
            Ok(Box::new(servers) as _)
        })
    },
};

pub(super) fn delayed_with_default_timing() -> Starting {
    start_delayed(DEFAULT_TTL)
}

fn start_delayed(delay: Duration) -> Starting {
    Box::pin(async move {
        let mut servers = Replicated::start("redis").await?;
        servers.lock_delay = Some(delay);
        after_lock_delay(servers).await
    })
}

/// A Redis primary and its replica. `scheme` selects the backend that clients use with them.
#[derive(Debug)]
pub(super) struct Replicated {
    scheme: &'static str,
    lock_delay: Option<Duration>,
    servers: [Server; 2],
    /// If grants need the replica's confirmation, this server becomes the replica after a failover.
    spare: Option<Server>,
    replication: Relay,
    clocks: WallClocks,
}

impl Replicated {
    pub(super) async fn start(scheme: &'static str) -> TrialResult<Self> {
        let clocks = WallClocks::new(2)?;
        let setup = |port, index| clocks.for_server(redis(port).with_args(["--repl-diskless-sync-delay", "0"]), index);
        let primary = Server::start(|port| setup(port, PRIMARY)).await?;
        let replication = Relay::to(primary.address()).await?;
        let replica_args = ["--replicaof".to_owned(), "127.0.0.1".to_owned(), replication.address().port().to_string()];
        let is_synchronized = Probe::new("INFO replication\r\nQUIT\r\n", "master_link_status:up");
        let replica_setup = |port| setup(port, REPLICA).with_args(replica_args.clone());
        let replica = Server::start(|port| replica_setup(port).with_probe(is_synchronized.clone())).await?;
        let servers = [primary, replica];
        Ok(Self { scheme, lock_delay: None, servers, spare: None, replication, clocks })
    }
}

#[async_trait]
impl Servers for Replicated {
    fn all(&self) -> &[Server] {
        &self.servers
    }

    fn addresses(&self) -> Vec<SocketAddr> {
        vec![self.servers[PRIMARY].address()]
    }

    fn url(&self, addresses: &[SocketAddr]) -> String {
        let options = match self.lock_delay {
            Some(delay) => format!("?lock_delay={delay:?}"),
            None if self.waits_for_all_replicas() => "?replicas=1".to_owned(),
            None => String::new(),
        };
        format!("{}://{}{options}", self.scheme, addresses[0])
    }

    fn waits_for_all_replicas(&self) -> bool {
        self.spare.is_some()
    }

    fn recovery_ttl(&self) -> Option<Duration> {
        // No grant is confirmed until a replica has synchronized, which can take two seconds.
        self.waits_for_all_replicas().then_some(Duration::from_secs(6))
    }

    fn clocks(&self) -> Option<&WallClocks> {
        Some(&self.clocks)
    }

    async fn save(&self) -> TrialResult {
        super::redis::save(&self.servers).await
    }

    fn primary_probe(&self) -> Option<Probe> {
        Some(super::redis::primary_probe())
    }

    async fn set_partitioned(&self, _: usize, is_partitioned: bool) -> TrialResult {
        if is_partitioned {
            self.replication.black_hole()
        } else {
            self.replication.heal()
        }
        Ok(())
    }

    async fn restore_primary(&self, server: usize) -> TrialResult {
        // A promoted replica restarts with `--replicaof`, so it has to be promoted again.
        if server != PRIMARY {
            self.hand_over().await?;
        }
        Ok(())
    }

    async fn stop_replication(&self) -> TrialResult<bool> {
        self.replication.black_hole();
        Ok(true)
    }

    async fn fail_over(&self) -> TrialResult<Option<Vec<SocketAddr>>> {
        self.kill(PRIMARY)?;
        self.hand_over().await
    }

    async fn hand_over(&self) -> TrialResult<Option<Vec<SocketAddr>>> {
        super::redis::command(&self.servers[REPLICA], &["REPLICAOF", "NO", "ONE"]).await?;
        let promoted = self.servers[REPLICA].address();
        if let Some(spare) = &self.spare {
            super::redis::command(spare, &["REPLICAOF", "127.0.0.1", &promoted.port().to_string()]).await?;
        }
        Ok(Some(vec![promoted]))
    }
}
