use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use lock_core::async_trait;
use lock_lab::{POSTGRES, Probe, Relay, Server, WallClocks, postgres, postgres_standby, psql};
use tokio::process::Command;
use tokio::time::sleep;

use super::{Deployment, PRIMARY, REPLICA, ReplicationMode};
use crate::error::TrialResult;
use crate::servers::Servers;

pub(super) const ASYNCHRONOUS: Deployment = Deployment {
    name: "postgres",
    about: "PostgreSQL primary with synchronous_commit=off, and an asynchronous standby that is promoted on failover",
    program: Some(POSTGRES),
    start: || Box::pin(async { Ok(Box::new(Replicated::start(ReplicationMode::Asynchronous).await?) as _) }),
};

pub(super) const SYNCHRONOUS: Deployment = Deployment {
    name: "postgres-sync",
    about: "the same with a synchronous standby",
    program: Some(POSTGRES),
    start: || Box::pin(async { Ok(Box::new(Replicated::start(ReplicationMode::Synchronous).await?) as _) }),
};

pub(super) const TAKEOVER: Deployment =
    Deployment { name: "postgres-takeover", about: "postgres-sync with a takeover_delay", ..SYNCHRONOUS };

#[derive(Debug)]
struct Replicated {
    servers: [Server; 2],
    replication: Relay,
    clocks: WallClocks,
    is_synchronous: bool,
}

impl Replicated {
    async fn start(mode: ReplicationMode) -> TrialResult<Self> {
        let is_synchronous = mode == ReplicationMode::Synchronous;
        let clocks = WallClocks::new(2)?;
        let standby_names = format!("synchronous_standby_names={}", if is_synchronous { "standby" } else { "" });
        let settings = ["-c", "synchronous_commit=off", "-c", &standby_names];
        let primary = Server::start(|port| clocks.for_server(postgres(port).with_args(settings), PRIMARY)).await?;
        let replication = Relay::to(primary.address()).await?;
        let standby =
            Server::start(|port| clocks.for_server(postgres_standby(port, replication.address()), REPLICA)).await?;
        wait_for_standby(&primary).await?;
        Ok(Self { servers: [primary, standby], replication, clocks, is_synchronous })
    }
}

async fn wait_for_standby(primary: &Server) -> TrialResult {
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
        vec![self.servers[PRIMARY].address()]
    }

    fn url(&self, addresses: &[SocketAddr]) -> String {
        format!("postgres://postgres@{}", addresses[0])
    }

    fn recovery_ttl(&self) -> Option<Duration> {
        Some(Duration::from_secs(6))
    }

    fn clocks(&self) -> Option<&WallClocks> {
        Some(&self.clocks)
    }

    fn waits_for_all_replicas(&self) -> bool {
        self.is_synchronous
    }

    fn primary_probe(&self) -> Option<Probe> {
        // The startup message consists of its length (23 bytes), the protocol version (3.0), and a list of parameters
        // that ends with a zero byte.
        const STARTUP: &str = concat!("\0\0\0\x17", "\0\x03\0\0", "user\0postgres\0", "\0");
        // The terminate message consists of its type and its length (4 bytes).
        const TERMINATE: &str = concat!("X", "\0\0\0\x04");
        // Since version 14, PostgreSQL reports `in_hot_standby` to each new session.
        Some(Probe::new([STARTUP, TERMINATE].concat(), "in_hot_standby\0off"))
    }

    async fn set_partitioned(&self, _: usize, is_partitioned: bool) -> TrialResult {
        if is_partitioned {
            self.replication.black_hole()
        } else {
            self.replication.heal()
        }
        Ok(())
    }

    async fn stop_replication(&self) -> TrialResult<bool> {
        // Let the standby catch up first. It receives only what the primary has flushed, and a release does not wait
        // for its commit to be flushed, so force a flush with a checkpoint.
        query(&self.servers[PRIMARY], "CHECKPOINT").await?;
        wait_for_standby(&self.servers[PRIMARY]).await?;
        self.replication.black_hole();
        Ok(true)
    }

    async fn fail_over(&self) -> TrialResult<Option<Vec<SocketAddr>>> {
        self.kill(PRIMARY)?;
        self.hand_over().await
    }

    async fn hand_over(&self) -> TrialResult<Option<Vec<SocketAddr>>> {
        query(&self.servers[REPLICA], "SELECT pg_promote()").await?;
        Ok(Some(vec![self.servers[REPLICA].address()]))
    }
}
