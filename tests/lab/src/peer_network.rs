//! The network among three servers. A test can partition one server from the other two.
//!
//! All servers share one configuration, so they all reach a given peer at the same port. A relay in front of that port
//! could not tell which server is connecting. Instead, each server reaches the others through its own SOCKS5 proxy.
use std::io;
use std::net::SocketAddr;
use std::pin::pin;

use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::{Port, Server, ServerError, Setup, etcd, zookeeper};

/// The SOCKS5 response that selects the method "no authentication".
const SOCKS_NO_AUTHENTICATION: [u8; 2] = [5, 0];

/// The SOCKS5 response "succeeded", with the bound address 0.0.0.0:0.
const SOCKS_CONNECTED: [u8; 10] = [5, 0, 0, 1, 0, 0, 0, 0, 0, 0];

/// The SOCKS5 address type of a domain name, which is preceded by its length.
const SOCKS_DOMAIN_NAME: u8 = 3;

const IPV4_ADDRESS_LENGTH: u8 = 4;

/// An address at which a server accepts connections from the other servers.
#[derive(Clone, Copy)]
struct Peer {
    server: usize,
    address: SocketAddr,
}

/// The network among three etcd members or ZooKeeper servers. A test can partition one server from the other two.
///
/// It runs as tasks on the runtime that created it. Dropping it closes its connections.
#[derive(Debug)]
#[non_exhaustive]
pub struct PeerNetwork {
    /// The proxy of each server.
    proxies: [Port; 3],
    /// The index of the server that is partitioned, if any.
    partitioned: watch::Sender<Option<usize>>,
    _accepting: JoinSet<()>,
}

impl PeerNetwork {
    /// Starts an etcd cluster on a new network. `customize` receives the setup and the index of each member.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Server::start`].
    pub async fn etcd(customize: impl Fn(Setup, usize) -> Setup) -> Result<(Self, [Server; 3]), ServerError> {
        let peers = reserve_ports()?;
        let network = Self::new(&[&peers])?;
        // Go bypasses a proxy for loopback addresses, so the peer URLs use a made-up host name. The proxy ignores that
        // name, and selects the peer by its port.
        let urls = peers.each_ref().map(|port| format!("http://peer.invalid:{}", port.number()));
        let cluster = urls.each_ref().map(|url| format!("{url}={url}")).join(",");
        let servers = Server::start_together(|clients| {
            let setups = etcd(clients, peers.clone());
            [0, 1, 2].map(|index| {
                let url = &urls[index];
                let setup = setups[index]
                    .clone()
                    .with_args(["--name", url, "--initial-advertise-peer-urls", url, "--initial-cluster", &cluster])
                    .with_env("HTTP_PROXY", format!("socks5://{}", network.proxies[index].address()))
                    .with_env("NO_PROXY", "localhost");
                customize(setup, index)
            })
        });
        let servers = servers.await?;
        Ok((network, servers))
    }

    /// Starts a ZooKeeper ensemble on a new network. `customize` receives the setup and the index of each server.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Server::start`].
    pub async fn zookeeper(customize: impl Fn(Setup, usize) -> Setup) -> Result<(Self, [Server; 3]), ServerError> {
        let peers = reserve_ports()?;
        let elections = reserve_ports()?;
        let network = Self::new(&[&peers, &elections])?;
        let servers = Server::start_together(|clients| {
            let setups = zookeeper(clients, peers.clone(), elections.clone());
            [0, 1, 2].map(|index| {
                let port = network.proxies[index].number();
                let options = format!("-DsocksProxyHost=127.0.0.1 -DsocksProxyPort={port} -DsocksNonProxyHosts=");
                customize(setups[index].clone().with_env("JAVA_TOOL_OPTIONS", options), index)
            })
        });
        let servers = servers.await?;
        Ok((network, servers))
    }

    /// Starts the proxies. `peer_ports` has an array for each kind of port, such as election ports. Each array is
    /// indexed by server.
    fn new(peer_ports: &[&[Port; 3]]) -> Result<Self, ServerError> {
        let mut peers = Vec::new();
        for one_per_server in peer_ports {
            for (server, port) in one_per_server.iter().enumerate() {
                peers.push(Peer { server, address: port.address() });
            }
        }

        let proxies = reserve_ports()?;
        let partitioned = watch::Sender::new(None);
        let mut accepting = JoinSet::new();
        for (from, port) in proxies.iter().enumerate() {
            let listener = port.listen().map_err(no_port)?;
            let peers = peers.clone();
            let partitioned = partitioned.subscribe();
            accepting.spawn(async move {
                let mut connections = JoinSet::new();
                while let Ok((client, _)) = listener.accept().await {
                    // Reap the connections that have closed.
                    while connections.try_join_next().is_some() {}
                    connections.spawn(proxy(client, from, peers.clone(), partitioned.clone()));
                }
            });
        }
        Ok(Self { proxies, partitioned, _accepting: accepting })
    }

    /// Silently blocks the traffic between `server` and the other servers. Clients can still reach `server`.
    pub fn partition(&self, server: usize) {
        self.partitioned.send_replace(Some(server));
    }

    /// Ends the partition.
    pub fn heal(&self) {
        self.partitioned.send_replace(None);
    }
}

fn reserve_ports() -> Result<[Port; 3], ServerError> {
    let reserve = || Port::reserve().map_err(no_port);
    Ok([reserve()?, reserve()?, reserve()?])
}

fn no_port(source: io::Error) -> ServerError {
    ServerError::System { program: "a server", task: "find a port for", source }
}

/// Performs the SOCKS5 handshake up to the client's request, and returns the requested port.
async fn read_socks_request(client: &mut TcpStream) -> io::Result<u16> {
    let [_version, method_count] = client.read_u16().await?.to_be_bytes();
    skip_bytes(client, method_count).await?;
    client.write_all(&SOCKS_NO_AUTHENTICATION).await?;

    let [_version, _command, _reserved, address_type] = client.read_u32().await?.to_be_bytes();
    let address_length = if address_type == SOCKS_DOMAIN_NAME { client.read_u8().await? } else { IPV4_ADDRESS_LENGTH };
    skip_bytes(client, address_length).await?;
    client.read_u16().await
}

async fn skip_bytes(client: &mut TcpStream, count: u8) -> io::Result<()> {
    client.read_exact(&mut vec![0; count.into()]).await.map(drop)
}

/// Serves one SOCKS5 connection (RFC 1928) that the server with the index `from` has opened. The requested port alone
/// selects the peer.
async fn proxy(
    mut client: TcpStream,
    from: usize,
    peers: Vec<Peer>,
    mut partitioned: watch::Receiver<Option<usize>>,
) -> io::Result<()> {
    client.set_nodelay(true)?;
    let port = read_socks_request(&mut client).await?;
    let target = peers.into_iter().find(|peer| peer.address.port() == port).expect("servers connect only to peers");

    let mut forward = pin!(async {
        let mut peer = TcpStream::connect(target.address).await?;
        peer.set_nodelay(true)?;
        client.write_all(&SOCKS_CONNECTED).await?;
        copy_bidirectional(&mut client, &mut peer).await.map(drop)
    });
    loop {
        let may_forward = match *partitioned.borrow_and_update() {
            // A partitioned server reaches only itself.
            Some(server) if server == from || server == target.server => from == target.server,
            _ => true,
        };
        tokio::select! {
            result = &mut forward, if may_forward => return result,
            changed = partitioned.changed() => changed.map_err(io::Error::other)?,
        }
    }
}
