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

/// A session's timeout can't change.
const EXPECTED_SKIPS: [&str; 4] = [
    "4_idempotence::an_ask_for_less_shortens_nothing",
    "4_idempotence::an_extension_by_less_shortens_nothing",
    "client_holding::a_lock_can_be_extended_to_a_longer_ttl",
    "looking::what_is_left_after_an_extension_is_shown",
];

fn main() -> ExitCode {
    let one = || {
        Runtime::new().expect("the system gives threads").block_on(async {
            Server::start_together(|[client, peer, election]| zookeeper([client], [peer], [election]))
                .await
                .map(Vec::from)
        })
    };
    let three = || {
        Runtime::new().expect("the system gives threads").block_on(async {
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
        .with_processes(|addresses| backend(addresses.split(' ').map(|address| address.parse().expect("it is one"))))
        .with_expected_skips(EXPECTED_SKIPS)
        .with_version(Suite::VERSION)
}

fn backend(addresses: impl IntoIterator<Item = SocketAddr>) -> ZooKeeperBackend {
    let addresses = addresses.into_iter().map(|address| (address.ip().to_string(), address.port()));
    ZooKeeperBackend::new(ZooKeeperConfig::new(addresses))
}

/// Servers of their own, with what an operator can do to them.
fn service(servers: Vec<Server>) -> Service {
    let addresses = servers.iter().map(Server::address).collect::<Vec<_>>();
    let text = addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
    let (evicted, looked, linked, servers) = (addresses[0], addresses[0], addresses.clone(), Arc::new(servers));
    Service::new(move || backend(addresses.clone()))
        .with_address(text)
        .with_evict(move |name| async move {
            let first = queue(evicted, &name).await.into_iter().next().expect("somebody has the lock");
            let delete = |client: Client| {
                let first = first.clone();
                async move { client.delete(&first, None).await }
            };
            ask(evicted, delete).await;
        })
        .with_look(move |name| async move { queue(looked, &name).await.into_iter().map(|_| Entry::new()).collect() })
        .with_link(move || {
            let (addresses, networks): (Vec<_>, Vec<_>) = linked.iter().copied().map(link).unzip();
            (backend(addresses), move |network| networks.iter().for_each(|set| set(network)))
        })
        .with_restart(move || {
            let servers = Arc::clone(&servers);
            async move {
                servers.iter().for_each(|server| server.kill().expect("it can be killed"));
                for restarted in join_all(servers.iter().map(|server| server.restart(Data::Kept))).await {
                    restarted.expect("it starts again");
                }
            }
        })
}

/// What the server itself keeps of a lock, in its order.
async fn queue(address: SocketAddr, name: &LockName) -> Vec<String> {
    let directory = format!("/lock/{}", name.as_str().replace('%', "%25").replace('/', "%2F"));
    let look = |client: Client| {
        let directory = directory.clone();
        async move {
            client.sync(&directory).await?;
            client.list_children(&directory).await
        }
    };
    let mut nodes = ask(address, look).await.unwrap_or_default();
    nodes.sort_unstable_by_key(|node| node[node.len() - 10..].to_owned());
    nodes.into_iter().map(|node| format!("{directory}/{node}")).collect()
}

/// Asks the server with a plain client, until it answers. An overloaded server may refuse at first. `None` if the node
/// isn't there.
async fn ask<T, A: Future<Output = Result<T, Error>>>(address: SocketAddr, ask: impl Fn(Client) -> A) -> Option<T> {
    loop {
        let answer = match Client::connect(&address.to_string()).await {
            Ok(client) => ask(client).await,
            Err(error) => Err(error),
        };
        match answer {
            Ok(answer) => return Some(answer),
            Err(Error::NoNode) => return None,
            Err(error) => eprintln!("asking {address} again: {error}"),
        }
    }
}
