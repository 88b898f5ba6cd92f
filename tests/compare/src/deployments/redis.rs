use std::net::SocketAddr;
use std::time::Duration;

use lock_core::async_trait;
use lock_lab::{Probe, REDIS, Server, WallClocks, redis};
use redis::AsyncConnectionConfig;
use tokio::time::sleep;

use super::Deployment;
use crate::error::TrialResult;
use crate::servers::Servers;

pub(super) const DEPLOYMENT: Deployment = Deployment {
    name: "redis",
    about: "single Redis server without persistence",
    program: Some(REDIS),
    start: || Box::pin(async { Ok(Box::new(SingleServer::start("redis").await?) as _) }),
};

/// Returns a probe that succeeds on a Redis primary.
pub(super) fn primary_probe() -> Probe {
    Probe::new("INFO replication\r\nQUIT\r\n", "role:master")
}

/// Returns the commands that stop (if `is_stopped`) or resume a server's replication, both as a primary and as a
/// replica.
///
/// A relay cannot block this traffic, because sentinels and cluster nodes point each replica directly at the address of
/// its primary.
pub(super) fn replication_commands(is_stopped: bool) -> &'static [&'static str] {
    if is_stopped {
        &[
            "ACL SETUSER default -psync -sync",
            "CLIENT KILL TYPE replica",
            "CONFIG SET masteruser unknown",
            "CONFIG SET masterauth wrong",
            "CLIENT KILL TYPE master",
        ]
    } else {
        // SYNC stays denied. A replica falls back to it after PSYNC was refused, and would then never confirm a write.
        &["ACL SETUSER default +psync", "CONFIG SET masteruser \"\"", "CONFIG SET masterauth \"\""]
    }
}

/// Makes each server write a snapshot. A server loads its snapshot when it restarts.
pub(super) async fn save(servers: &[Server]) -> TrialResult {
    for server in servers {
        // SAVE fails while the server still sends a snapshot to a new replica.
        let is_idle = Probe::new("INFO persistence\r\nQUIT\r\n", "rdb_bgsave_in_progress:0");
        while !is_idle.succeeds(server.address()).await {
            sleep(Duration::from_millis(20)).await;
        }
        command(server, &["SAVE"]).await?;
    }
    Ok(())
}

/// Runs a command without a timeout, because on a busy machine a command can take longer than the client's default
/// timeout.
pub(super) async fn command(server: &Server, words: &[&str]) -> TrialResult {
    let client = redis::Client::open(format!("redis://{}", server.address()))?;
    let config = AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
    let mut connection = client.get_multiplexed_async_connection_with_config(&config).await?;
    Ok(redis::Cmd::new().arg(words).query_async(&mut connection).await?)
}

/// A single Redis server. `scheme` selects the backend that clients use with it.
#[derive(Debug)]
pub(super) struct SingleServer {
    scheme: &'static str,
    server: [Server; 1],
    clocks: WallClocks,
}

impl SingleServer {
    pub(super) async fn start(scheme: &'static str) -> TrialResult<Self> {
        let clocks = WallClocks::new(1)?;
        let server = [Server::start(|port| clocks.for_server(redis(port), 0)).await?];
        Ok(Self { scheme, server, clocks })
    }
}

#[async_trait]
impl Servers for SingleServer {
    fn all(&self) -> &[Server] {
        &self.server
    }

    fn url(&self, addresses: &[SocketAddr]) -> String {
        format!("{}://{}", self.scheme, addresses[0])
    }

    async fn save(&self) -> TrialResult {
        save(&self.server).await
    }

    fn clocks(&self) -> Option<&WallClocks> {
        Some(&self.clocks)
    }
}
