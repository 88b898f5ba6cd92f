//! The backend passes the whole suite, on one real server and on three.
use std::net::SocketAddr;
use std::process::ExitCode;

use lock_conformance::{Entry, Need, Service, Suite};
use lock_core::LockName;
use lock_lab::{Data, Extra, ServerError};
use lock_matrix::{Deployment, Kind, Options, Subject};
use lock_zookeeper::{ZooKeeperBackend, ZooKeeperConfig};
use zookeeper_client::{Client, Error};

const SUBJECT: Subject<ZooKeeperBackend> = Subject {
    kind: Kind::ZooKeeper,
    open: |url| ZooKeeperConfig::from_url(&url.parse()?).map(ZooKeeperBackend::new),
    lacks: &[Need::TtlChange, Need::Detach],
};

fn main() -> ExitCode {
    let mut suites = vec![SUBJECT.suite("one server", || start(Options::default()))];
    if Extra::enabled() {
        let start_three = || start(Options { is_large: true, ..Options::default() });
        suites.push(SUBJECT.suite(&Extra::TOPOLOGIES.tag("three servers"), start_three));
    }
    Suite::run_together(suites)
}

async fn start(options: Options<'_>) -> Result<Service, ServerError> {
    let deployment = Deployment::start_with(Kind::ZooKeeper, options).await?;
    let address = deployment.addresses()[0];
    Ok(SUBJECT
        .service(&deployment, "")
        .with_evict(move |name| async move {
            let first = queue(address, &name).await.into_iter().next().expect("the lock has no holder");
            let delete = |client: Client| {
                let first = first.clone();
                async move { client.delete(&first, None).await }
            };
            request(address, delete).await;
        })
        .with_look(move |name| async move { queue(address, &name).await.into_iter().map(|_| Entry::new()).collect() })
        .with_restart(move || deployment.restart(Data::Kept)))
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
    // The last ten characters are the sequence number.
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
