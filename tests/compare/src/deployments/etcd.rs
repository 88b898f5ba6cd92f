use std::net::SocketAddr;
use std::time::Duration;

use etcd_client::Client;
use lock_core::async_trait;
use lock_lab::{ETCD, PeerNetwork, Probe, Server, WallClocks};

use super::{Deployment, multi_host_url};
use crate::error::TrialResult;
use crate::servers::Servers;

pub(super) const DEPLOYMENT: Deployment = Deployment {
    name: "etcd",
    about: "three-node etcd cluster",
    program: Some(ETCD),
    start: || {
        Box::pin(async {
            let clocks = WallClocks::new(3)?;
            let (network, servers) = PeerNetwork::etcd(|setup, index| clocks.for_server(setup, index)).await?;
            Ok(Box::new(Cluster { servers, network, clocks }) as _)
        })
    },
};

pub(super) const TAKEOVER: Deployment =
    Deployment { name: "etcd-takeover", about: "etcd with a takeover_delay", ..DEPLOYMENT };

/// Returns a probe that succeeds on the leader.
pub(super) fn leader_probe() -> Probe {
    Probe::new("GET /metrics HTTP/1.0\r\n\r\n", "\netcd_server_is_leader 1")
}

#[derive(Debug)]
struct Cluster {
    servers: [Server; 3],
    network: PeerNetwork,
    clocks: WallClocks,
}

#[async_trait]
impl Servers for Cluster {
    fn all(&self) -> &[Server] {
        &self.servers
    }

    fn url(&self, addresses: &[SocketAddr]) -> String {
        multi_host_url("etcd", addresses)
    }

    fn leader_says(&self) -> Option<Probe> {
        Some(leader_probe())
    }

    fn recovery_ttl(&self) -> Option<Duration> {
        Some(Duration::from_secs(9))
    }

    fn clocks(&self) -> Option<&WallClocks> {
        Some(&self.clocks)
    }

    async fn set_partitioned(&self, server: usize, is_partitioned: bool) -> TrialResult {
        if is_partitioned {
            self.network.partition(server)
        } else {
            self.network.heal()
        }
        Ok(())
    }

    async fn hand_over(&self) -> TrialResult<Option<Vec<SocketAddr>>> {
        let leader = self.leader().await?;
        let successor = (leader + 1) % self.servers.len();
        let connect = async |server: usize| Client::connect([self.servers[server].address().to_string()], None).await;
        let transfer = async {
            let status = connect(successor).await?.status().await?;
            let successor_id = status.header().map_or(0, |header| header.member_id());
            connect(leader).await?.move_leader(successor_id).await
        };
        transfer.await.map_err(std::io::Error::other)?;
        Ok(None)
    }
}
