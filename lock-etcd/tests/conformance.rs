//! The backend passes the whole suite, on one real server and on three, and as a non-root user.
mod common;

use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Client, ConnectOptions, GetOptions, KeyValue, SortOrder, SortTarget};
use futures_util::TryFutureExt;
use futures_util::future::join_all;
use lock_conformance::{Entry, Service, Suite};
use lock_core::{LockName, Password, Secret};
use lock_etcd::{EtcdBackend, EtcdConfig};
use lock_lab::{Data, ETCD, Extra, Server, ServerError, etcd, link};
use tokio::runtime::Runtime;

use crate::common::{PASSWORD, enable_auth};

const EXPECTED_SKIPS: [&str; 0] = [];

fn main() -> ExitCode {
    let one = || {
        Runtime::new()
            .expect("a runtime can be created")
            .block_on(async { Server::start_together(|[client, peer]| etcd([client], [peer])).await.map(Vec::from) })
    };
    let three = || {
        Runtime::new().expect("a runtime can be created").block_on(async {
            Server::start_together(|[a, b, c, x, y, z]| etcd([a, b, c], [x, y, z])).await.map(Vec::from)
        })
    };
    let with_auth = || {
        Runtime::new().expect("a runtime can be created").block_on(async {
            let setup =
                |[client, peer]: [_; 2]| etcd([client], [peer]).map(|setup| setup.with_args(["--bcrypt-cost", "4"]));
            let [server] = Server::start_together(setup).await?;
            let client = Client::connect([server.address().to_string()], None).await.expect("the address is valid");
            enable_auth(&client).await.expect("the server is new");
            Ok(vec![server])
        })
    };
    let mut suites = vec![suite("one server", None, one)];
    if Extra::enabled() {
        suites.push(suite(&Extra::TOPOLOGIES.tag("three servers"), None, three));
        suites.push(suite(&Extra::TOPOLOGIES.tag("non-root user"), Some("app"), with_auth));
    }
    Suite::run_together(suites)
}

fn suite(
    name: &str,
    user: Option<&'static str>,
    start: impl Fn() -> Result<Vec<Server>, ServerError> + Send + Sync + 'static,
) -> Suite {
    let start = move || match ETCD.reason_to_skip() {
        Some(reason) => Err(reason),
        None => start().map(|servers| service(user, servers)).map_err(|error| error.to_string()),
    };
    Suite::starting(name, start)
        .with_processes(|text| {
            let (user, addresses) = text.split_once('@').map_or((None, text), |(user, rest)| (Some(user), rest));
            backend(user, addresses.split(' ').map(|address| address.parse().expect("the address is valid")))
        })
        .with_expected_skips(EXPECTED_SKIPS)
        .with_version(Suite::VERSION)
}

fn backend(user: Option<&str>, addresses: impl IntoIterator<Item = SocketAddr>) -> EtcdBackend {
    let config = EtcdConfig::new(addresses.into_iter().map(|address| (address.ip().to_string(), address.port())));
    EtcdBackend::new(match user {
        Some(user) => config.with_login(user, Password::Given(Secret::new(PASSWORD))),
        None => config,
    })
}

/// Describes dedicated servers to the suite, with the operations that inspect and disrupt them.
fn service(user: Option<&'static str>, servers: Vec<Server>) -> Service {
    let addresses = servers.iter().map(Server::address).collect::<Vec<_>>();
    let text = addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
    let address = addresses[0];
    let linked = addresses.clone();
    let servers = Arc::new(servers);
    Service::new(move || backend(user, addresses.clone()))
        .with_address(user.map(|user| format!("{user}@")).unwrap_or_default() + &text)
        .with_evict(move |name| async move {
            let first = queue(user, address, &name).await.into_iter().next().expect("the lock has a holder");
            request(user, address, |mut client| {
                let key = first.key().to_owned();
                async move { client.delete(key, None).await }
            })
            .await;
        })
        .with_look(move |name| async move {
            let mut entries = Vec::new();
            for key in queue(user, address, &name).await {
                let lease = request(user, address, |mut client| {
                    let lease = key.lease();
                    async move { client.lease_time_to_live(lease, None).await }
                })
                .await;
                let remaining = Duration::from_secs(lease.ttl().try_into().unwrap_or_default());
                entries.push(Entry::new().with_remaining(remaining));
            }
            entries
        })
        .with_link(move || {
            let (addresses, networks): (Vec<_>, Vec<_>) = linked.iter().copied().map(link).unzip();
            (backend(user, addresses), move |network| networks.iter().for_each(|set| set(network)))
        })
        .with_restart(move || {
            let servers = Arc::clone(&servers);
            async move {
                servers.iter().for_each(|server| server.kill().expect("the server can be killed"));
                for restarted in join_all(servers.iter().map(|server| server.restart(Data::Kept))).await {
                    restarted.expect("the server restarts");
                }
            }
        })
}

/// Returns a lock's keys as the server stores them, in queue order.
async fn queue(user: Option<&str>, address: SocketAddr, name: &LockName) -> Vec<KeyValue> {
    let options = GetOptions::new().with_prefix().with_sort(SortTarget::Create, SortOrder::Ascend);
    let key = format!("lock/{}/", name.as_str().replace('/', "\t"));
    request(user, address, |mut client| {
        let (key, options) = (key.clone(), options.clone());
        async move { client.get(key, Some(options)).await }
    })
    .await
    .take_kvs()
}

/// Sends a request with a plain client, and retries until it succeeds. An overloaded server may reject it at first.
async fn request<T, A>(user: Option<&str>, address: SocketAddr, send: impl Fn(Client) -> A) -> T
where
    A: Future<Output = Result<T, etcd_client::Error>>,
{
    loop {
        let options = user.map(|user| ConnectOptions::new().with_user(user, PASSWORD));
        match Client::connect([address.to_string()], options).and_then(&send).await {
            Ok(response) => return response,
            Err(error) => eprintln!("retrying a request to {address}: {error}"),
        }
    }
}
