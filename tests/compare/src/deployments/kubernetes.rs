use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::try_join_all;
use lock_core::async_trait;
use lock_lab::{ControlPlane, Data, KUBE_APISERVER, Server};
use lock_matrix::DateShift;

use super::{Deployment, etcd};
use crate::error::{Played, Trouble};
use crate::servers::{Servers, wait_for_leader};

pub(super) const DEPLOYMENT: Deployment = Deployment {
    name: "kubernetes",
    about: "two Kubernetes API servers on three etcd members",
    program: Some(KUBE_APISERVER),
    start: || {
        Box::pin(async {
            let plane = ControlPlane::start().await?;
            let [first, second] = plane.proxies.each_ref().map(Server::address);
            let dates = [DateShift::to(first).await, DateShift::to(second).await];
            Ok(Box::new(Cluster { plane, dates }) as _)
        })
    },
};

pub(super) const TAKEOVER: Deployment =
    Deployment { name: "kubernetes-takeover", about: "kubernetes with a takeover_delay", ..DEPLOYMENT };

/// The etcd members follow these.
const API_SERVERS: usize = 2;

/// Clients use the first API server until a failover moves them to the second, as a virtual IP address would.
#[derive(Debug)]
struct Cluster {
    plane: ControlPlane,
    dates: [DateShift; API_SERVERS],
}

impl Cluster {
    /// Returns the index of etcd's leader among the members.
    async fn leading_member(&self) -> usize {
        wait_for_leader(&self.all()[API_SERVERS..], &etcd::leader_probe()).await
    }
}

#[async_trait]
impl Servers for Cluster {
    fn all(&self) -> &[Server] {
        &self.plane.servers
    }

    fn addresses(&self) -> Vec<SocketAddr> {
        vec![self.client_address(0)]
    }

    fn client_address(&self, server: usize) -> SocketAddr {
        self.dates.get(server).map_or(self.all()[server].address(), |dates| dates.address)
    }

    fn url(&self, addresses: &[SocketAddr]) -> String {
        format!("kubernetes://default?server=http://{}", addresses[0])
    }

    fn direct_url(&self) -> String {
        self.plane.url(self.all()[0].address())
    }

    fn is_record_store(&self) -> bool {
        true
    }

    fn has_standby(&self) -> bool {
        true
    }

    fn recovery_ttl(&self) -> Option<Duration> {
        Some(Duration::from_secs(15))
    }

    fn set_clock_offset(&self, server: usize, seconds: i64) -> Played {
        let dates = self.dates.get(server).ok_or(Trouble::NotApplicable("no lock expires by the clock of etcd"))?;
        dates.set_offset(seconds);
        Ok(())
    }

    async fn set_partitioned(&self, server: usize, is_partitioned: bool) -> Played {
        let member = server.checked_sub(API_SERVERS).ok_or(Trouble::NotApplicable("API servers do not replicate"))?;
        if is_partitioned {
            self.plane.network.partition(member)
        } else {
            self.plane.network.heal()
        }
        Ok(())
    }

    async fn elected_leader(&self) -> Played<Option<usize>> {
        Ok(Some(API_SERVERS + self.leading_member().await))
    }

    async fn majority(&self) -> Played<Vec<usize>> {
        let leader = self.leading_member().await;
        Ok(vec![API_SERVERS + leader, API_SERVERS + (leader + 1) % 3])
    }

    /// Kills the API server that is in use and etcd's leader, as if they had shared a host.
    async fn fail_over(&self) -> Played<Option<Vec<SocketAddr>>> {
        self.kill(API_SERVERS + self.leading_member().await)?;
        self.kill(0)?;
        self.hand_over().await
    }

    async fn hand_over(&self) -> Played<Option<Vec<SocketAddr>>> {
        Ok(Some(vec![self.client_address(1)]))
    }

    async fn restart(&self, servers: &[usize]) -> Played {
        let (api_servers, members): (Vec<usize>, Vec<usize>) = servers.iter().partition(|index| **index < API_SERVERS);
        try_join_all(members.iter().map(|index| self.all()[*index].restart(Data::Kept))).await?;
        try_join_all(api_servers.iter().map(|index| self.all()[*index].restart(Data::Kept))).await?;
        try_join_all(api_servers.iter().map(|index| self.plane.wait_until_ready(*index))).await?;
        Ok(())
    }
}
