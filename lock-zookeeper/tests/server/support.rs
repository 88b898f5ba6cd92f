//! Starts an ensemble, with a plain ZooKeeper client that lets tests read and change its znodes.
use std::net::SocketAddr;
use std::time::Duration;

use lock_core::{Claim, LockClient, LockUrl};
use lock_lab::{Server, Setup, zookeeper};
use lock_zookeeper::{ZooKeeperBackend, ZooKeeperConfig};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use zookeeper_client::{Client, Error};

/// Longer than most tests take, and no longer than the servers allow.
pub(crate) const LONG: Duration = Duration::from_secs(24);

pub(crate) struct Ensemble {
    pub(crate) servers: Vec<Server>,
    pub(crate) plain: Client,
}

impl Ensemble {
    pub(crate) async fn start() -> Self {
        Self::start_with("").await
    }

    /// One server, with more lines in its configuration.
    pub(crate) async fn start_with(lines: &str) -> Self {
        let more = |setup: Setup| setup.with_file("zoo.cfg", lines);
        let server =
            Server::start_together(|[client, peer, election]| zookeeper([client], [peer], [election]).map(more));
        Self::of(Vec::from(server.await.unwrap())).await
    }

    pub(crate) async fn start_three() -> Self {
        let ensemble = Server::start_together(|[a, b, c, u, v, w, x, y, z]| zookeeper([a, b, c], [u, v, w], [x, y, z]));
        Self::of(Vec::from(ensemble.await.unwrap())).await
    }

    pub(crate) async fn of(servers: Vec<Server>) -> Self {
        let plain = plain(servers[0].address()).await;
        Self { servers, plain }
    }

    pub(crate) fn backend(&self) -> ZooKeeperBackend {
        backend(self.servers.iter().map(Server::address))
    }

    pub(crate) fn client(&self) -> LockClient {
        LockClient::new(self.backend())
    }

    /// Returns the children of a lock's znode.
    pub(crate) async fn znodes(&self, name: &str) -> Vec<String> {
        let path = format!("/lock/{name}");
        self.plain.sync(&path).await.unwrap();
        match self.plain.list_children(&path).await {
            Err(Error::NoNode) => Vec::new(),
            znodes => znodes.unwrap(),
        }
    }
}

/// A plain client, whose session outlives a stopped server.
pub(crate) async fn plain(address: SocketAddr) -> Client {
    Client::connector().with_session_timeout(LONG).connect(&address.to_string()).await.unwrap()
}

pub(crate) fn backend(addresses: impl IntoIterator<Item = SocketAddr>) -> ZooKeeperBackend {
    let addresses = addresses.into_iter().map(|address| (address.ip().to_string(), address.port()));
    ZooKeeperBackend::new(ZooKeeperConfig::new(addresses))
}

pub(crate) fn from_url(url: &str) -> ZooKeeperBackend {
    ZooKeeperBackend::new(ZooKeeperConfig::from_url(&url.parse::<LockUrl>().unwrap()).unwrap())
}

pub(crate) fn claim(name: &str) -> Claim {
    Claim::new(name.parse().unwrap(), LONG)
}

pub(crate) async fn four_letter_word(server: &Server, word: &str) -> String {
    let mut connection = TcpStream::connect(server.address()).await.unwrap();
    connection.write_all(word.as_bytes()).await.unwrap();
    let mut response = String::new();
    connection.read_to_string(&mut response).await.unwrap();
    response
}
