//! The backend passes the whole suite, on one real server and on three.
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;

use futures_util::future::join_all;
use lock_conformance::{Entry, Service, Suite};
use lock_core::LockName;
use lock_lab::{Data, Extra, Server, ServerError, ZOOKEEPER, link, zookeeper};
use lock_zookeeper::{ZooKeeperBackend, ZooKeeperConfig};
use tokio::runtime::Runtime;
use zookeeper_client::{Client, Error};

/// These cases change the TTL of a held lock, and a session's timeout is fixed.
const EXPECTED_SKIPS: [&str; 4] = [
    "4_idempotence::an_ask_for_less_shortens_nothing",
    "4_idempotence::an_extension_by_less_shortens_nothing",
    "client_holding::a_lock_can_be_extended_to_a_longer_ttl",
    "looking::what_is_left_after_an_extension_is_shown",
];

fn main() -> ExitCode {
    let one = || {
        Runtime::new().expect("cannot start a runtime").block_on(async {
            Server::start_together(|[client, peer, election]| zookeeper([client], [peer], [election]))
                .await
                .map(Vec::from)
        })
    };
    let three = || {
        Runtime::new().expect("cannot start a runtime").block_on(async {
            let ensemble =
                Server::start_together(|[a, b, c, u, v, w, x, y, z]| zookeeper([a, b, c], [u, v, w], [x, y, z]));
            ensemble.await.map(Vec::from)
        })
    };
    let mut suites = vec![suite("one server", one)];
    if Extra::enabled() {
        suites.push(suite(&Extra::TOPOLOGIES.tag("three servers"), three));
    }
    Suite::run_together(suites)
}

fn suite(name: &str, start: impl Fn() -> Result<Vec<Server>, ServerError> + Send + Sync + 'static) -> Suite {
    let start = move || match ZOOKEEPER.reason_to_skip() {
        Some(reason) => Err(reason),
        None => start().map(service).map_err(|error| error.to_string()),
    };
    Suite::starting(name, start)
        .with_processes(|addresses| {
            backend(addresses.split(' ').map(|address| address.parse().expect("invalid address")))
        })
        .with_expected_skips(EXPECTED_SKIPS)
        .with_version(Suite::VERSION)
}

fn backend(addresses: impl IntoIterator<Item = SocketAddr>) -> ZooKeeperBackend {
    let addresses = addresses.into_iter().map(|address| (address.ip().to_string(), address.port()));
    ZooKeeperBackend::new(ZooKeeperConfig::new(addresses))
}

/// Gives the suite dedicated servers, and the hooks to inspect, partition and restart them.
fn service(servers: Vec<Server>) -> Service {
    let addresses = servers.iter().map(Server::address).collect::<Vec<_>>();
    let text = addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
    let address = addresses[0];
    let linked = addresses.clone();
    let servers = Arc::new(servers);
    Service::new(move || backend(addresses.clone()))
        .with_address(text)
        .with_evict(move |name| async move {
            let first = queue(address, &name).await.into_iter().next().expect("the lock has no holder");
            let delete = |client: Client| {
                let first = first.clone();
                async move { client.delete(&first, None).await }
            };
            request(address, delete).await;
        })
        .with_look(move |name| async move { queue(address, &name).await.into_iter().map(|_| Entry::new()).collect() })
        .with_link(move || {
            let (addresses, networks): (Vec<_>, Vec<_>) = linked.iter().copied().map(link).unzip();
            (backend(addresses), move |network| networks.iter().for_each(|set| set(network)))
        })
        .with_restart(move || {
            let servers = Arc::clone(&servers);
            async move {
                servers.iter().for_each(|server| server.kill().expect("cannot kill a server"));
                for restarted in join_all(servers.iter().map(|server| server.restart(Data::Kept))).await {
                    restarted.expect("cannot restart a server");
                }
            }
        })
}

/// Returns the paths of a lock's claims in queue order, read directly from the server.
async fn queue(address: SocketAddr, name: &LockName) -> Vec<String> {
    let path = format!("/lock/{}", name.as_str().replace('%', "%25").replace('/', "%2F"));
    let list = |client: Client| {
        let path = path.clone();
        async move {
            client.sync(&path).await?;
            client.list_children(&path).await
        }
    };
    let mut znodes = request(address, list).await.unwrap_or_default();
    znodes.sort_unstable_by_key(|znode| znode[znode.len() - 10..].to_owned());
    znodes.into_iter().map(|znode| format!("{path}/{znode}")).collect()
}

/// Retries a request with a plain client until it succeeds, since an overloaded server may reject it at first. Returns
/// `None` if the znode does not exist.
async fn request<T, A: Future<Output = Result<T, Error>>>(
    address: SocketAddr,
    send: impl Fn(Client) -> A,
) -> Option<T> {
    loop {
        let response = match Client::connect(&address.to_string()).await {
            Ok(client) => send(client).await,
            Err(error) => Err(error),
        };
        match response {
            Ok(response) => return Some(response),
            Err(Error::NoNode) => return None,
            Err(error) => eprintln!("retrying a request to {address}: {error}"),
        }
    }
}
