//! Three etcd members or ZooKeeper servers, with their default timing.
use std::time::Duration;

use etcd_client::Client;
use lock_lab::{PeerNetwork, Port, Server, soon};
use lock_matrix::Kind;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// The timing of `zoo_sample.cfg`, and the session limits that follow from it.
const ZOO_SAMPLE: &str = "tickTime=2000\ninitLimit=10\nsyncLimit=5\nmaxSessionTimeout=-1\nmaxClientCnxns=60\n";

pub(crate) struct Ensemble {
    pub(crate) kind: Kind,
    pub(crate) servers: [Server; 3],
    pub(crate) network: PeerNetwork,
    userinfo: &'static str,
}

pub(crate) fn ports() -> [Port; 3] {
    [(); 3].map(|()| Port::reserve().unwrap())
}

impl Ensemble {
    pub(crate) async fn etcd(args: &[&str]) -> Self {
        let (network, servers) = PeerNetwork::etcd(|setup, _| setup.with_args(args)).await.unwrap();
        Self { kind: Kind::Etcd, servers, network, userinfo: "" }
    }

    pub(crate) async fn zookeeper() -> Self {
        let (network, servers) =
            PeerNetwork::zookeeper(|setup, _| setup.with_file("zoo.cfg", ZOO_SAMPLE)).await.unwrap();
        Self { kind: Kind::ZooKeeper, servers, network, userinfo: "" }
    }

    /// Enables etcd's authentication.
    pub(crate) async fn with_password(self) -> Self {
        let mut client = self.etcd_client(0).await;
        client.user_add("root", "s3cret", None).await.unwrap();
        client.user_grant_role("root", "root").await.unwrap();
        client.auth_enable().await.unwrap();
        Self { userinfo: "root:s3cret@", ..self }
    }

    pub(crate) fn url(&self) -> String {
        let hosts = self.servers.each_ref().map(|server| server.address().to_string()).join(",");
        format!("{}://{}{hosts}", self.kind.scheme(), self.userinfo)
    }

    pub(crate) async fn etcd_client(&self, server: usize) -> Client {
        Client::connect([self.servers[server].address().to_string()], None).await.unwrap()
    }

    /// Waits until a server other than `except` leads.
    pub(crate) async fn leader(&self, except: Option<usize>) -> usize {
        soon(async {
            loop {
                for server in (0..3).filter(|server| except != Some(*server)) {
                    let status = self.status(server).await;
                    if status.lines().any(|line| ["Mode: leader", "etcd_server_is_leader 1"].contains(&line)) {
                        return server;
                    }
                }
                sleep(Duration::from_millis(100)).await;
            }
        })
        .await
    }

    /// Returns etcd's metrics or ZooKeeper's statistics, or nothing if the server does not respond.
    pub(crate) async fn status(&self, server: usize) -> String {
        let request = if matches!(self.kind, Kind::Etcd) { "GET /metrics HTTP/1.0\r\n\r\n" } else { "srvr" };
        let mut response = String::new();
        let read = async {
            let mut socket = TcpStream::connect(self.servers[server].address()).await?;
            socket.write_all(request.as_bytes()).await?;
            socket.read_to_string(&mut response).await
        };
        let _ = timeout(Duration::from_secs(5), read).await;
        response
    }
}
