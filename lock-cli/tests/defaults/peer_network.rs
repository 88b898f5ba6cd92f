//! The network among three servers, from which one can be partitioned.
//!
//! All servers share one configuration, so a relay in front of a port cannot tell who connects. Instead, each server
//! reaches the others through its own SOCKS5 proxy.
use std::io;
use std::net::SocketAddr;
use std::pin::pin;

use lock_lab::Port;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

pub(crate) struct PeerNetwork {
    /// The proxy of each server. They live as long as the runtime.
    pub(crate) proxies: Vec<SocketAddr>,
    partitioned: watch::Sender<Option<usize>>,
}

impl PeerNetwork {
    /// Each element of `ports` has one port of each server.
    pub(crate) async fn new(ports: &[&[Port; 3]]) -> Self {
        let peers = Vec::from_iter(ports.iter().flat_map(|ports| ports.iter().map(Port::address).enumerate()));
        let mut network = Self { proxies: Vec::new(), partitioned: watch::Sender::new(None) };
        for from in 0..3 {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            network.proxies.push(listener.local_addr().unwrap());
            let (peers, partitioned) = (peers.clone(), network.partitioned.clone());
            tokio::spawn(async move {
                while let Ok((client, _)) = listener.accept().await {
                    tokio::spawn(proxy(client, from, peers.clone(), partitioned.clone()));
                }
            });
        }
        network
    }

    /// Silently blocks the traffic between `server` and the others. Clients still reach it.
    pub(crate) fn partition(&self, server: usize) {
        self.partitioned.send_replace(Some(server));
    }

    pub(crate) fn heal(&self) {
        self.partitioned.send_replace(None);
    }
}

/// Serves one connection of the server `from`, as in RFC 1928. The port alone selects the peer.
async fn proxy(
    mut client: TcpStream,
    from: usize,
    peers: Vec<(usize, SocketAddr)>,
    partitioned: watch::Sender<Option<usize>>,
) -> io::Result<()> {
    client.set_nodelay(true)?;
    let [_version, methods] = client.read_u16().await?.to_be_bytes();
    client.read_exact(&mut vec![0; methods.into()]).await?;
    client.write_all(&[5, 0]).await?;
    let [_version, _command, _, address_type] = client.read_u32().await?.to_be_bytes();
    let length = if address_type == 3 { client.read_u8().await? } else { 4 };
    client.read_exact(&mut vec![0; length.into()]).await?;
    let port = client.read_u16().await?;
    let (to, address) = peers.into_iter().find(|(_, address)| address.port() == port).expect("a peer's port");

    let mut forward = pin!(async {
        let mut peer = TcpStream::connect(address).await?;
        peer.set_nodelay(true)?;
        client.write_all(&[5, 0, 0, 1, 0, 0, 0, 0, 0, 0]).await?;
        copy_bidirectional(&mut client, &mut peer).await.map(drop)
    });
    let is_blocked = |server: &Option<usize>| (*server == Some(from)) != (*server == Some(to));
    let mut partitioned = partitioned.subscribe();
    loop {
        let may_forward = !is_blocked(&partitioned.borrow_and_update());
        tokio::select! {
            result = &mut forward, if may_forward => return result,
            changed = partitioned.changed() => changed.map_err(io::Error::other)?,
        }
    }
}
