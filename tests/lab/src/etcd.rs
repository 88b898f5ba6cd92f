use crate::{Port, Probe, Program, Setup};

/// The etcd server.
pub const ETCD: Program = Program { name: "etcd", package: "etcd-server" };

/// Returns the setups for an etcd cluster, given a client port and a peer port for each member.
///
/// ```no_run
/// # use lock_lab::{Server, ServerError, etcd};
/// # async fn example() -> Result<(), ServerError> {
/// let [server] = Server::start_together(|[client, peer]| etcd([client], [peer])).await?;
/// let cluster = Server::start_together(|[a, b, c, x, y, z]| etcd([a, b, c], [x, y, z])).await?;
/// # Ok(())
/// # }
/// ```
///
/// The cluster runs without fsync, so acknowledged writes survive a killed server but not a machine crash.
pub fn etcd<const SERVERS: usize>(clients: [Port; SERVERS], peers: [Port; SERVERS]) -> [Setup; SERVERS] {
    let peer_urls = peers.each_ref().map(|port| format!("http://{}", port.address()));
    let cluster = peer_urls.iter().map(|url| format!("{url}={url}")).collect::<Vec<_>>().join(",");
    let mut peers_with_urls = peers.into_iter().zip(peer_urls);
    clients.map(|client| {
        let (peer, peer_url) = peers_with_urls.next().expect("each member has a peer port");
        let url = format!("http://{}", client.address());
        Setup::new(ETCD, client)
            .with_port(peer)
            .with_args(["--name", &peer_url, "--data-dir", "data", "--unsafe-no-fsync"])
            .with_args(["--listen-client-urls", &url, "--advertise-client-urls", &url])
            .with_args(["--listen-peer-urls", &peer_url, "--initial-advertise-peer-urls", &peer_url])
            .with_args(["--initial-cluster", &cluster, "--initial-cluster-token", &cluster])
            // A member listens before the cluster has a leader, so an open port does not show that it is ready.
            .with_probe(Probe::new("GET /health HTTP/1.0\r\n\r\n", "\"health\":\"true\""))
    })
}
