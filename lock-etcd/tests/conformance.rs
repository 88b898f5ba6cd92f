//! The backend passes the whole suite, on one real server and on three, and as a non-root user.
mod common;

use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;

use etcd_client::{Client, ConnectOptions, GetOptions, KeyValue, SortOrder, SortTarget};
use futures_util::TryFutureExt;
use lock_conformance::{Entry, Service, Suite};
use lock_core::LockName;
use lock_etcd::{EtcdBackend, EtcdConfig};
use lock_lab::{Data, Extra, ServerError};
use lock_matrix::{Deployment, Kind, Options, Subject};

use crate::common::{PASSWORD, enable_auth};

const SUBJECT: Subject<EtcdBackend> =
    Subject { kind: Kind::Etcd, open: |url| EtcdConfig::from_url(&url.parse()?).map(EtcdBackend::new), lacks: &[] };

#[derive(Clone, Copy, PartialEq, Eq)]
enum Setup {
    OneServer,
    ThreeServers,
    NonRootUser,
}

fn main() -> ExitCode {
    let mut suites = vec![SUBJECT.suite("one server", || start(Setup::OneServer))];
    if Extra::enabled() {
        suites.push(SUBJECT.suite(&Extra::TOPOLOGIES.tag("three servers"), || start(Setup::ThreeServers)));
        suites.push(SUBJECT.suite(&Extra::TOPOLOGIES.tag("non-root user"), || start(Setup::NonRootUser)));
    }
    Suite::run_together(suites)
}

async fn start(setup: Setup) -> Result<Service, ServerError> {
    let is_large = setup == Setup::ThreeServers;
    let user = if setup == Setup::NonRootUser { Some("app") } else { None };
    let mut deployment = Deployment::start_with(Kind::Etcd, Options { is_large, ..Options::default() }).await?;
    let address = deployment.addresses()[0];
    if let Some(user) = user {
        let client = Client::connect([address.to_string()], None).await.expect("the address is valid");
        enable_auth(&client).await.expect("the server is new");
        deployment.access.userinfo = Some(format!("{user}:{}@", PASSWORD.replace("/@", "%2F%40")));
    }
    Ok(SUBJECT
        .service(&deployment, "")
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
        .with_restart(move || deployment.restart(Data::Kept)))
}

/// Returns a lock's keys as the server stores them, in queue order.
async fn queue(user: Option<&str>, address: SocketAddr, name: &LockName) -> Vec<KeyValue> {
    let options = GetOptions::new().with_prefix().with_sort(SortTarget::Create, SortOrder::Ascend);
    let key = format!("lock/{}/", name.as_str().replace('/', "\t"));
    request(user, address, |mut client| {
        let key = key.clone();
        let options = options.clone();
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
