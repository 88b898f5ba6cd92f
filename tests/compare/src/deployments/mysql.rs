use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use lock_core::async_trait;
use lock_lab::{MARIADB, Probe, Relay, Server, WallClocks, mysql, mysql_query};
use tokio::time::sleep;

use super::{Deployment, PRIMARY, REPLICA, ReplicationMode};
use crate::error::TrialResult;
use crate::servers::Servers;

pub(super) const DEPLOYMENT: Deployment = Deployment {
    name: "mysql",
    about: "MariaDB primary, and an asynchronous replica that is promoted on failover",
    program: Some(MARIADB),
    start: || Box::pin(async { Ok(Box::new(Replicated::start(ReplicationMode::Asynchronous).await?) as _) }),
};

pub(super) const TAKEOVER: Deployment = Deployment {
    name: "mysql-takeover",
    about: "mysql with semi-synchronous replication that never times out, and a takeover_delay",
    program: Some(MARIADB),
    start: || Box::pin(async { Ok(Box::new(Replicated::start(ReplicationMode::Synchronous).await?) as _) }),
};

/// The primary's options for semi-synchronous replication. The timeout is practically infinite: by default, the primary
/// would fall back to asynchronous replication after waiting 10 s for its replica.
const SEMI_SYNCHRONOUS_PRIMARY: &[&str] = &[
    "--rpl-semi-sync-master-enabled=1",
    "--rpl-semi-sync-master-wait-point=AFTER_SYNC",
    "--rpl-semi-sync-master-timeout=4000000000",
];

/// The replica's options for semi-synchronous replication. During its promotion, the replica first tries to connect to
/// the primary. The second option shortens that attempt from the default of 5 s to 1 s.
const SEMI_SYNCHRONOUS_REPLICA: &[&str] =
    &["--rpl-semi-sync-slave-enabled=1", "--rpl-semi-sync-slave-kill-conn-timeout=1"];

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
        let setup = |port, index, semi_synchronous_args: &[&str]| {
            let mut setup = mysql(port).with_args(["--log-bin=log", "--sync-binlog=1"]);
            if is_synchronous {
                setup = setup.with_args(semi_synchronous_args);
            }
            clocks.for_server(setup, index)
        };
        let servers = Server::start_together(|[primary_port, replica_port]| {
            [
                setup(primary_port, PRIMARY, SEMI_SYNCHRONOUS_PRIMARY),
                setup(replica_port, REPLICA, SEMI_SYNCHRONOUS_REPLICA),
            ]
        })
        .await?;

        let replication = Relay::to(servers[PRIMARY].address()).await?;
        let follow = format!(
            "SET GLOBAL read_only = 1; CHANGE MASTER TO master_host = '127.0.0.1', master_port = {}, \
             master_user = 'root', master_connect_retry = 1, master_use_gtid = slave_pos; START REPLICA",
            replication.address().port(),
        );
        mysql_query(servers[REPLICA].address(), &follow).await?;
        Ok(Self { servers, replication, clocks, is_synchronous })
    }
}

async fn has_applied_all(replica: SocketAddr) -> TrialResult<bool> {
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
        vec![self.servers[PRIMARY].address()]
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

    fn clocks(&self) -> Option<&WallClocks> {
        Some(&self.clocks)
    }

    fn primary_probe(&self) -> Option<Probe> {
        // `Slaves_running` is 0 on a primary. In a row of the response, a length byte precedes each column, so the
        // expected bytes are the name, the length 1 and the value "0".
        Some(Probe::new(raw_query("SHOW STATUS LIKE 'Slaves_running'"), "Slaves_running\u{1}0"))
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
        let position = mysql_query(self.servers[PRIMARY].address(), "SELECT @@gtid_binlog_pos").await?;
        mysql_query(self.servers[REPLICA].address(), &format!("SELECT MASTER_GTID_WAIT('{position}')")).await?;
        self.replication.black_hole();
        Ok(true)
    }

    async fn fail_over(&self) -> TrialResult<Option<Vec<SocketAddr>>> {
        self.kill(PRIMARY)?;
        self.hand_over().await
    }

    async fn hand_over(&self) -> TrialResult<Option<Vec<SocketAddr>>> {
        let replica = self.servers[REPLICA].address();
        // Before its promotion, the replica applies the changes that it has received.
        mysql_query(replica, "STOP REPLICA IO_THREAD").await?;
        while !has_applied_all(replica).await? {
            sleep(Duration::from_millis(10)).await;
        }
        mysql_query(replica, "STOP REPLICA; RESET REPLICA ALL; SET GLOBAL read_only = 0").await?;
        Ok(Some(vec![replica]))
    }
}

/// Returns the packets of the MySQL protocol that authenticate as root, run `sql` and disconnect.
///
/// The user root has no password, so no packet depends on the server's greeting, and a [`Probe`] can send all packets
/// together.
fn raw_query(sql: &str) -> String {
    const COM_QUIT: u8 = 0x01;
    const COM_QUERY: u8 = 0x03;

    // The server's greeting has the sequence number 0, so the handshake response has 1. Each command starts again from
    // 0.
    let handshake = packet(1, &handshake_response());
    let query = packet(0, &[&[COM_QUERY], sql.as_bytes()].concat());
    let quit = packet(0, &[COM_QUIT]);
    String::from_utf8([handshake, query, quit].concat()).expect("the packets of a short query are valid UTF-8")
}

/// Returns the payload that authenticates as root.
fn handshake_response() -> Vec<u8> {
    const CLIENT_PROTOCOL_41: u32 = 0x0200;
    const CLIENT_SECURE_CONNECTION: u32 = 0x8000;
    // A probe's request is a string, so it must be valid UTF-8. The two flags above produce the byte 0x82, which UTF-8
    // allows only after a lead byte. This constant supplies the lead byte. As a side effect, it sets the flags
    // FOUND_ROWS, ODBC and LOCAL_FILES, none of which affects the query.
    const UTF8_LEAD_BYTE: u32 = 0x00c2;
    const MAX_PACKET_SIZE: u32 = 1 << 24;
    const LATIN1: u8 = 8;
    const RESERVED: [u8; 23] = [0; 23];
    const PASSWORD_LENGTH: u8 = 0;

    let mut payload = Vec::new();
    payload.extend((CLIENT_PROTOCOL_41 | CLIENT_SECURE_CONNECTION | UTF8_LEAD_BYTE).to_le_bytes());
    payload.extend(MAX_PACKET_SIZE.to_le_bytes());
    payload.push(LATIN1);
    payload.extend(RESERVED);
    payload.extend(b"root\0");
    payload.push(PASSWORD_LENGTH);
    payload
}

/// Prefixes `payload` with its length in three little-endian bytes, and a sequence number.
fn packet(sequence_number: u8, payload: &[u8]) -> Vec<u8> {
    let length = u8::try_from(payload.len()).expect("the payload is short");
    [&[length, 0, 0, sequence_number], payload].concat()
}
