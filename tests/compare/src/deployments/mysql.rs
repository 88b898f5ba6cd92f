use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use lock_core::async_trait;
use lock_lab::{MARIADB, Probe, Relay, Server, WallClocks, mysql, mysql_query};
use tokio::time::sleep;

use super::Deployment;
use crate::error::Played;
use crate::servers::Servers;

pub(super) const DEPLOYMENT: Deployment = Deployment {
    name: "mysql",
    about: "MariaDB primary, and an asynchronous replica that is promoted on failover",
    program: Some(MARIADB),
    start: || Box::pin(async { Ok(Box::new(Replicated::start(false).await?) as _) }),
};

pub(super) const TAKEOVER: Deployment = Deployment {
    name: "mysql-takeover",
    about: "mysql with semi-synchronous replication that never times out, and a takeover_delay",
    program: Some(MARIADB),
    start: || Box::pin(async { Ok(Box::new(Replicated::start(true).await?) as _) }),
};

/// With the default timeout of 10 s, replication would become asynchronous.
const SEMI_SYNCHRONOUS_PRIMARY: &[&str] = &[
    "--rpl-semi-sync-master-enabled=1",
    "--rpl-semi-sync-master-wait-point=AFTER_SYNC",
    "--rpl-semi-sync-master-timeout=4000000000",
];

/// When it is promoted, the replica first tries to connect to the primary, by default for 5 s.
const SEMI_SYNCHRONOUS_REPLICA: &[&str] =
    &["--rpl-semi-sync-slave-enabled=1", "--rpl-semi-sync-slave-kill-conn-timeout=1"];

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
        let settings = if is_synchronous { [SEMI_SYNCHRONOUS_PRIMARY, SEMI_SYNCHRONOUS_REPLICA] } else { [&[][..]; 2] };
        let setup = |port, index: usize| {
            let setup = mysql(port).with_args(["--log-bin=log", "--sync-binlog=1"]).with_args(settings[index]);
            clocks.for_server(setup, index)
        };
        let servers = Server::start_together(|[primary, replica]| [setup(primary, 0), setup(replica, 1)]).await?;
        let replication = Relay::to(servers[0].address()).await?;
        let follow = format!(
            "SET GLOBAL read_only = 1; CHANGE MASTER TO master_host = '127.0.0.1', master_port = {}, \
             master_user = 'root', master_connect_retry = 1, master_use_gtid = slave_pos; START REPLICA",
            replication.address().port(),
        );
        mysql_query(servers[1].address(), &follow).await?;
        Ok(Self { servers, replication, clocks, is_synchronous })
    }
}

async fn has_applied_all(replica: SocketAddr) -> Played<bool> {
    let sql = "SELECT state FROM information_schema.processlist WHERE command = 'Slave_SQL'";
    match mysql_query(replica, sql).await?.as_str() {
        "" => Err(io::Error::other("the replica has stopped applying changes").into()),
        state => Ok(state.starts_with("Slave has read all relay log")),
    }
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
        format!("mysql://root@{}/shop", addresses[0])
    }

    fn is_record_store(&self) -> bool {
        true
    }

    fn waits_for_all_replicas(&self) -> bool {
        self.is_synchronous
    }

    fn recovery_ttl(&self) -> Option<Duration> {
        Some(Duration::from_secs(6))
    }

    fn set_clock_offset(&self, server: usize, seconds: i64) -> Played {
        Ok(self.clocks.set_offset(server, seconds)?)
    }

    fn primary_probe(&self) -> Option<Probe> {
        // A login as root, a query and a disconnect. In UTF-8, U+0082 has the flags of protocol 4.1.
        let login = format!("\x26\0\0\x01\u{82}\0\0\0\0\0\x01\x08{}root\0\0", "\0".repeat(23));
        let request = login + "\x22\0\0\0\x03SHOW STATUS LIKE 'Slaves_running'\x01\0\0\0\x01";
        Some(Probe::new(request, "Slaves_running\x010"))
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
        let position = mysql_query(self.servers[0].address(), "SELECT @@gtid_binlog_pos").await?;
        mysql_query(self.servers[1].address(), &format!("SELECT MASTER_GTID_WAIT('{position}')")).await?;
        self.replication.black_hole();
        Ok(true)
    }

    async fn fail_over(&self) -> Played<Option<Vec<SocketAddr>>> {
        self.kill(0)?;
        self.hand_over().await
    }

    async fn hand_over(&self) -> Played<Option<Vec<SocketAddr>>> {
        let replica = self.servers[1].address();
        // It first applies what it has received.
        mysql_query(replica, "STOP REPLICA IO_THREAD").await?;
        while !has_applied_all(replica).await? {
            sleep(Duration::from_millis(10)).await;
        }
        mysql_query(replica, "STOP REPLICA; RESET REPLICA ALL; SET GLOBAL read_only = 0").await?;
        Ok(Some(vec![replica]))
    }
}
