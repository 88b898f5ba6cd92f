use std::fmt::Write;
use std::io;
use std::net::SocketAddr;
use std::sync::Mutex;

use futures_util::future::try_join_all;
use lock_core::internal::lock;
use tokio::task::JoinSet;

use crate::port_translator::PortMapping;
use crate::redis::{self, redis};
use crate::{Port, Server, ServerError, Setup, background_runtime, port_translator};

const SLOTS: usize = 16384;

/// On Redis 6, the port of the cluster bus is always the client port plus this offset.
const BUS_OFFSET: u16 = 10_000;

/// A Redis Cluster whose primaries serve equal ranges of slots, in order.
///
/// The primaries come first among the nodes. Node `n` is in the same shard as node `n % primaries`, which is its
/// primary.
///
/// The cluster detects no failure until a test lowers `cluster-node-timeout`. A restart resets a node to its initial
/// view of the cluster, unless the node has [persistent files](Setup::with_persistent_files).
///
/// The methods that wait have no timeout.
#[derive(Debug)]
#[non_exhaustive]
pub struct RedisCluster {
    servers: Vec<Server>,
    translators: Mutex<JoinSet<()>>,
}

impl RedisCluster {
    /// Starts `primaries` shards with `replicas` replicas each, and waits until they accept and replicate writes.
    /// `customize` receives the setup and the index of each node.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Server::start`].
    pub async fn start(
        primaries: usize,
        replicas: usize,
        customize: impl Fn(Setup, usize) -> Setup,
    ) -> Result<Self, ServerError> {
        let node_count = primaries * (1 + replicas);
        let ports = (0..node_count).map(|_| NodePorts::reserve()).collect::<Result<Vec<_>, _>>()?;
        let setup = |index: usize| {
            let setup = redis(ports[index].client.clone())
                .with_port(ports[index].bus.clone())
                .with_file("nodes.conf", nodes_conf(&ports, primaries, index))
                .with_args(["--cluster-enabled", "yes", "--cluster-node-timeout", "600000"])
                // Ping the replicas every second, because the first ping gives a replica something to acknowledge.
                .with_args(["--repl-diskless-sync-delay", "0", "--repl-ping-replica-period", "1"]);
            customize(setup, index)
        };
        let servers = try_join_all((0..node_count).map(|index| Server::start(move |_| setup(index)))).await?;
        let cluster = Self { servers, translators: Mutex::default() };
        for primary in 0..primaries {
            cluster.wait_for_primary(primary, replicas).await;
        }
        Ok(cluster)
    }

    /// Returns the nodes.
    pub fn servers(&self) -> &[Server] {
        &self.servers
    }

    /// Returns the lock URL, with every node as a seed.
    pub fn url(&self) -> String {
        url(self.servers.iter().map(Server::address))
    }

    /// Returns the lock URL for a client that reaches the nodes only through relays.
    ///
    /// `relay` is called once for each node. It receives the address to forward to, and returns the address of a relay.
    /// In `CLUSTER SLOTS` and in redirects, the client sees the relays' ports instead of the nodes' ports.
    ///
    /// # Panics
    ///
    /// Panics if no port is available.
    pub fn url_via(&self, relay: impl FnMut(SocketAddr) -> SocketAddr) -> String {
        let proxies = self.reserve_proxies();
        let relays = Vec::from_iter(proxies.iter().map(Port::address).map(relay));
        self.translate(&proxies, self.servers.iter().map(Server::address), &relays)
    }

    /// Like [`url_via`](Self::url_via), for `relays` that already forward to the nodes.
    ///
    /// # Panics
    ///
    /// Panics if no port is available.
    pub fn url_via_addresses(&self, relays: &[SocketAddr]) -> String {
        let proxies = self.reserve_proxies();
        self.translate(&proxies, relays.iter().copied(), &Vec::from_iter(proxies.iter().map(Port::address)))
    }

    fn reserve_proxies(&self) -> Vec<Port> {
        self.servers.iter().map(|_| Port::reserve().expect("failed to reserve a port")).collect()
    }

    /// Starts a port translator on each of `proxies`, which forwards to the corresponding address in `targets`. The
    /// translators make the nodes appear to be at `seeds`. Returns the URL that lists `seeds`.
    fn translate(&self, proxies: &[Port], targets: impl Iterator<Item = SocketAddr>, seeds: &[SocketAddr]) -> String {
        let mut ports = Vec::new();
        for (server, seed) in self.servers.iter().zip(seeds) {
            ports.push(PortMapping { reported: server.address().port(), replacement: seed.port() });
        }
        let mut translators = lock(&self.translators);
        let _runtime = background_runtime::runtime().enter();
        for (proxy, target) in proxies.iter().zip(targets) {
            let listener = proxy.listen().expect("failed to listen on a reserved port");
            translators.spawn(port_translator::serve(listener, target, ports.clone()));
        }
        url(seeds.iter().copied())
    }

    /// Sends an inline command other than `PING` to a node, and returns the raw RESP2 response.
    ///
    /// # Errors
    ///
    /// Returns the OS error if the connection fails.
    pub async fn command(&self, node: usize, command: &str) -> io::Result<String> {
        redis::command(&self.servers[node], command).await
    }

    /// Repeats a [command](Self::command) until `is_expected` accepts its response.
    pub async fn wait_until(&self, node: usize, command: &str, is_expected: impl Fn(&str) -> bool) {
        redis::wait_until(&self.servers[node], command, is_expected).await;
    }

    /// Waits until `node` is a primary that accepts writes, and has received acknowledgements from `replicas` replicas.
    pub async fn wait_for_primary(&self, node: usize, replicas: usize) {
        self.wait_until(node, "ROLE", |role| role.contains("master")).await;
        self.wait_until(node, "CLUSTER INFO", |info| info.contains("cluster_state:ok")).await;
        redis::wait_for_replicas(&self.servers[node], replicas).await;
    }

    /// Marks `slot` as migrating between two primaries, without moving a key.
    pub async fn begin_migration(&self, slot: u16, from: usize, to: usize) {
        self.set_slot(to, slot, "IMPORTING", from).await;
        self.set_slot(from, slot, "MIGRATING", to).await;
    }

    /// Moves all keys of a migrating slot.
    pub async fn move_keys(&self, slot: u16, from: usize, to: usize) {
        let port = self.servers[to].address().port();
        let request = format!("CLUSTER GETKEYSINSLOT {slot} 100");
        loop {
            let response = redis::wait_until(&self.servers[from], &request, |keys| keys.starts_with('*')).await;
            // After the array's header, each key takes two lines: its length and its name.
            let keys = Vec::from_iter(response.lines().skip(2).step_by(2).map(|key| format!("{key:?}")));
            if keys.is_empty() {
                return;
            }
            // A failure, such as CLUSTERDOWN, leaves the keys for the next round.
            let _ = self.command(from, &format!("MIGRATE 127.0.0.1 {port} \"\" 0 60000 KEYS {}", keys.join(" "))).await;
        }
    }

    /// Moves the remaining keys of a migrating slot, and assigns the slot to the primary `to`.
    pub async fn finish_migration(&self, slot: u16, from: usize, to: usize) {
        self.move_keys(slot, from, to).await;
        self.set_slot(to, slot, "NODE", to).await;
        self.set_slot(from, slot, "NODE", to).await;
    }

    /// Sends `CLUSTER SETSLOT` to `node` until it succeeds. `other` is the node whose ID is the command's last
    /// argument.
    async fn set_slot(&self, node: usize, slot: u16, state: &str, other: usize) {
        let command = format!("CLUSTER SETSLOT {slot} {state} {}", node_id(self.servers[other].address()));
        self.wait_until(node, &command, |response| response.starts_with("+OK")).await;
    }
}

struct NodePorts {
    client: Port,
    bus: Port,
}

impl NodePorts {
    fn reserve() -> Result<Self, ServerError> {
        match Port::reserve_pair(BUS_OFFSET) {
            Ok((client, bus)) => Ok(Self { client, bus }),
            Err(source) => Err(ServerError::System { program: "a cluster node", task: "find ports for", source }),
        }
    }
}

/// Derives a node's ID, which has 40 digits, from its port.
fn node_id(node: SocketAddr) -> String {
    format!("{:040}", node.port())
}

/// Returns the `nodes.conf` for the node with the index `own`. The file lists all nodes, which saves the seconds that
/// they would need to discover each other.
fn nodes_conf(ports: &[NodePorts], primaries: usize, own: usize) -> String {
    let mut nodes = String::new();
    for (node, NodePorts { client, bus }) in ports.iter().enumerate() {
        let shard = node % primaries;
        let myself = if node == own { "myself," } else { "" };
        let epoch = shard + 1;
        let address = client.address();
        let _ = write!(nodes, "{} {address}@{} {myself}", node_id(address), bus.number());
        if node < primaries {
            let first_slot = SLOTS * shard / primaries;
            let last_slot = SLOTS * (shard + 1) / primaries - 1;
            let _ = writeln!(nodes, "master - 0 0 {epoch} connected {first_slot}-{last_slot}");
        } else {
            let primary = node_id(ports[shard].client.address());
            let _ = writeln!(nodes, "slave {primary} 0 0 {epoch} connected");
        }
    }
    format!("{nodes}vars currentEpoch {primaries} lastVoteEpoch 0\n")
}

fn url(seeds: impl Iterator<Item = SocketAddr>) -> String {
    format!("redis+cluster://{}", seeds.map(|address| address.to_string()).collect::<Vec<_>>().join(","))
}
