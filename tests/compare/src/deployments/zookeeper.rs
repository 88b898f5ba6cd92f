use std::net::SocketAddr;
use std::time::Duration;

use lock_core::async_trait;
use lock_lab::{PeerNetwork, Probe, Server, WallClocks, ZOOKEEPER};

use super::{Deployment, Starting, multi_host_url};
use crate::error::{TrialError, TrialResult};
use crate::servers::Servers;

pub(super) const DEPLOYMENT: Deployment = Deployment {
    name: "zookeeper",
    about: "three-node ZooKeeper ensemble",
    program: Some(ZOOKEEPER),
    start: || start("syncLimit=10\n"),
};

/// Starts an ensemble with the timing of `zoo_sample.cfg`.
pub(super) fn with_default_timing() -> Starting {
    start("tickTime=2000\ninitLimit=10\nsyncLimit=5\nmaxSessionTimeout=-1\n")
}

fn start(timing: &'static str) -> Starting {
    Box::pin(async move {
        let clocks = WallClocks::new(3)?;
        let started =
            PeerNetwork::zookeeper(|setup, index| clocks.for_server(setup.with_file("zoo.cfg", timing), index));
        let (network, servers) = started.await?;
        Ok(Box::new(Ensemble { servers, network, clocks }) as _)
    })
}

#[derive(Debug)]
struct Ensemble {
    servers: [Server; 3],
    network: PeerNetwork,
    clocks: WallClocks,
}

#[async_trait]
impl Servers for Ensemble {
    fn all(&self) -> &[Server] {
        &self.servers
    }

    fn url(&self, addresses: &[SocketAddr]) -> String {
        multi_host_url("zookeeper", addresses)
    }

    fn leader_says(&self) -> Option<Probe> {
        Some(Probe::new("srvr", "Mode: leader"))
    }

    fn recovery_ttl(&self) -> Option<Duration> {
        // This is twice the time that the ensemble needs to detect an unresponsive leader and elect another. The
        // detection takes `syncLimit` ticks.
        Some(Duration::from_secs(8))
    }

    async fn hand_over(&self) -> TrialResult<Option<Vec<SocketAddr>>> {
        Err(TrialError::NotApplicable("it has no command that transfers the leadership"))
    }

    async fn set_partitioned(&self, server: usize, is_partitioned: bool) -> TrialResult {
        if is_partitioned {
            self.network.partition(server)
        } else {
            self.network.heal()
        }
        Ok(())
    }

    fn clocks(&self) -> Option<&WallClocks> {
        Some(&self.clocks)
    }
}
