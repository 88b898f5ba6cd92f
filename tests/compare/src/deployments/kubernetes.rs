use std::net::SocketAddr;
use std::time::Duration;

use lock_core::async_trait;
use lock_lab::{KUBE_APISERVER, Kubernetes, Server};

use super::Deployment;
use crate::servers::Servers;
use crate::trouble::{Played, Trouble};

pub(super) const DEPLOYMENT: Deployment = Deployment {
    name: "kubernetes",
    about: "one Kubernetes API server; its etcd gets no faults",
    program: Some(KUBE_APISERVER),
    start: || Box::pin(async { Ok(Box::new(Cluster(Kubernetes::start().await?)) as _) }),
};

#[derive(Debug)]
struct Cluster(Kubernetes);

#[async_trait]
impl Servers for Cluster {
    fn all(&self) -> &[Server] {
        std::slice::from_ref(&self.0.api_server)
    }

    fn url(&self, addresses: &[SocketAddr]) -> String {
        self.0.url(addresses[0], "default", "admin")
    }

    fn recovery_ttl(&self) -> Option<Duration> {
        Some(Duration::from_secs(15))
    }

    fn set_clock_offset(&self, _: usize, _: i64) -> Played {
        Err(Trouble::NotApplicable("Go reads the clock without libc, so LD_PRELOAD cannot change it"))
    }

    async fn restart(&self, _: &[usize]) -> Played {
        Ok(self.0.restart().await?)
    }
}
