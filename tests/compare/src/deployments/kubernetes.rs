use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::try_join_all;
use lock_core::async_trait;
use lock_lab::{ControlPlane, Data, KUBE_APISERVER, Server};
use lock_matrix::DateShift;

use super::{Deployment, etcd};
use crate::error::{TrialError, TrialResult};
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

/// The number of API servers. They come first in the list of servers, followed by the etcd members.
const API_SERVERS: usize = 2;
const ETCD_MEMBERS: usize = 3;

/// Clients use the first API server until a failover moves them to the second, as a virtual IP address would.
#[derive(Debug)]
struct Cluster {
    plane: ControlPlane,
    /// One proxy for each API server. It simulates a change of that server's clock by shifting the `Date` header.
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
        match self.dates.get(server) {
            Some(proxy) => proxy.address,
            None => self.all()[server].address(),
        }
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

    fn set_clock_offset(&self, server: usize, seconds: i64) -> TrialResult {
        let dates = self.dates.get(server).ok_or(TrialError::NotApplicable("no lock expires by the clock of etcd"))?;
        dates.set_offset(seconds);
        Ok(())
    }

    async fn set_partitioned(&self, server: usize, is_partitioned: bool) -> TrialResult {
        let member =
            server.checked_sub(API_SERVERS).ok_or(TrialError::NotApplicable("API servers do not replicate"))?;
        if is_partitioned {
            self.plane.network.partition(member)
        } else {
            self.plane.network.heal()
        }
        Ok(())
    }

    async fn elected_leader(&self) -> TrialResult<Option<usize>> {
        Ok(Some(API_SERVERS + self.leading_member().await))
    }

    async fn majority(&self) -> TrialResult<Vec<usize>> {
        let leader = self.leading_member().await;
        Ok(vec![API_SERVERS + leader, API_SERVERS + (leader + 1) % ETCD_MEMBERS])
    }

    /// Kills both etcd's leader and the API server that the clients use, as if the two had shared a host.
    async fn fail_over(&self) -> TrialResult<Option<Vec<SocketAddr>>> {
        self.kill(API_SERVERS + self.leading_member().await)?;
        self.kill(0)?;
        self.hand_over().await
    }

    async fn hand_over(&self) -> TrialResult<Option<Vec<SocketAddr>>> {
        Ok(Some(vec![self.client_address(1)]))
    }

    async fn restart(&self, servers: &[usize]) -> TrialResult {
        let (api_servers, members): (Vec<usize>, Vec<usize>) = servers.iter().partition(|index| **index < API_SERVERS);
        try_join_all(members.iter().map(|index| self.all()[*index].restart(Data::Kept))).await?;
        try_join_all(api_servers.iter().map(|index| self.all()[*index].restart(Data::Kept))).await?;
        try_join_all(api_servers.iter().map(|index| self.plane.wait_until_ready(*index))).await?;
        Ok(())
    }
}
