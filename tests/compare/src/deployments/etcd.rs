use std::net::SocketAddr;

use etcd_client::Client;
use lock_core::async_trait;
use lock_lab::{ETCD, Probe, Server, etcd};

use super::{Deployment, redlock};
use crate::servers::Servers;
use crate::trouble::Played;

pub(super) const DEPLOYMENT: Deployment = Deployment {
    name: "etcd",
    about: "three-node etcd cluster",
    program: Some(ETCD),
    start: || {
        Box::pin(async {
            let servers = Server::start_together(|[a, b, c, x, y, z]| etcd([a, b, c], [x, y, z])).await?;
            Ok(Box::new(Cluster(servers)) as _)
        })
    },
};

#[derive(Debug)]
struct Cluster([Server; 3]);

#[async_trait]
impl Servers for Cluster {
    fn all(&self) -> &[Server] {
        &self.0
    }

    fn url(&self, addresses: &[SocketAddr]) -> String {
        redlock::url("etcd", addresses)
    }

    fn leader_says(&self) -> Option<Probe> {
        Some(Probe::new("GET /metrics HTTP/1.0\r\n\r\n", "\netcd_server_is_leader 1"))
    }

    async fn hand_over(&self) -> Played<Option<Vec<SocketAddr>>> {
        let leader = self.leader().await?;
        let connect = async |server: usize| Client::connect([self.0[server % 3].address().to_string()], None).await;
        let transfer = async {
            let successor = connect(leader + 1).await?.status().await?.header().map_or(0, |header| header.member_id());
            connect(leader).await?.move_leader(successor).await
        };
        transfer.await.map_err(std::io::Error::other)?;
        Ok(None)
    }
}
