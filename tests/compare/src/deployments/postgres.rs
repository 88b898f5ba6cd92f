use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use lock_core::async_trait;
use lock_lab::{POSTGRES, Probe, Relay, Server, WallClocks, postgres, postgres_standby, psql};
use tokio::process::Command;
use tokio::time::sleep;

use super::Deployment;
use crate::error::Played;
use crate::servers::Servers;

pub(super) const ASYNCHRONOUS: Deployment = Deployment {
    name: "postgres",
    about: "PostgreSQL primary with synchronous_commit=off, and an asynchronous standby that is promoted on failover",
    program: Some(POSTGRES),
    start: || Box::pin(async { Ok(Box::new(Replicated::start(false).await?) as _) }),
};

pub(super) const SYNCHRONOUS: Deployment = Deployment {
    name: "postgres-sync",
    about: "the same with a synchronous standby",
    program: Some(POSTGRES),
    start: || Box::pin(async { Ok(Box::new(Replicated::start(true).await?) as _) }),
};

pub(super) const TAKEOVER: Deployment =
    Deployment { name: "postgres-takeover", about: "postgres-sync with a takeover_delay", ..SYNCHRONOUS };

#[derive(Debug)]
struct Replicated {
    /// The primary first.
    servers: [Server; 2],
    replication: Relay,
    clocks: WallClocks,
    is_synchronous: bool,
}

impl Replicated {
    async fn start(is_synchronous: bool) -> Played<Self> {
        let clocks = WallClocks::new(2)?;
        let standby_names = format!("synchronous_standby_names={}", if is_synchronous { "standby" } else { "" });
        let settings = ["-c", "synchronous_commit=off", "-c", &standby_names];
        let primary = Server::start(|port| clocks.for_server(postgres(port).with_args(settings), 0)).await?;
        let replication = Relay::to(primary.address()).await?;
        let standby = Server::start(|port| clocks.for_server(postgres_standby(port, replication.address()), 1)).await?;
        wait_for_standby(&primary).await?;
        Ok(Self { servers: [primary, standby], replication, clocks, is_synchronous })
    }
}

async fn wait_for_standby(primary: &Server) -> Played {
    let sql = "SELECT FROM pg_stat_replication WHERE replay_lsn >= pg_current_wal_flush_lsn()";
    while query(primary, &format!("SELECT EXISTS ({sql})")).await? != "t" {
        sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

async fn query(server: &Server, sql: &str) -> io::Result<String> {
    let output = Command::from(psql(server.address())).args(["-c", sql]).kill_on_drop(true).output().await?;
    if !output.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&output.stderr).into_owned()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

#[async_trait]
impl Servers for Replicated {
    fn all(&self) -> &[Server] {
        &self.servers
    }

    fn addresses(&self) -> Vec<SocketAddr> {
        vec![self.servers[0].address()]
    }

    fn url(&self, addresses: &[SocketAddr]) -> String {
        format!("postgres://postgres@{}", addresses[0])
    }

    fn recovery_ttl(&self) -> Option<Duration> {
        Some(Duration::from_secs(6))
    }

    fn set_clock_offset(&self, server: usize, seconds: i64) -> Played {
        Ok(self.clocks.set_offset(server, seconds)?)
    }

    fn waits_for_all_replicas(&self) -> bool {
        self.is_synchronous
    }

    fn primary_probe(&self) -> Option<Probe> {
        // A startup message and a Terminate message. PostgreSQL reports the parameter since version 14.
        Some(Probe::new("\0\0\0\x17\0\x03\0\0user\0postgres\0\0X\0\0\0\x04", "in_hot_standby\0off"))
    }

    async fn set_partitioned(&self, _: usize, is_partitioned: bool) -> Played {
        if is_partitioned {
            self.replication.black_hole()
        } else {
            self.replication.heal()
        }
        Ok(())
    }

    async fn stop_replication(&self) -> Played<bool> {
        // A release does not wait for its commit, and the standby receives only what has been flushed.
        query(&self.servers[0], "CHECKPOINT").await?;
        wait_for_standby(&self.servers[0]).await?;
        self.replication.black_hole();
        Ok(true)
    }

    async fn fail_over(&self) -> Played<Option<Vec<SocketAddr>>> {
        self.kill(0)?;
        self.hand_over().await
    }

    async fn hand_over(&self) -> Played<Option<Vec<SocketAddr>>> {
        query(&self.servers[1], "SELECT pg_promote()").await?;
        Ok(Some(vec![self.servers[1].address()]))
    }
}
