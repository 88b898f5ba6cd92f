//! A test cluster, with a plain etcd client that checks and changes its data.
use std::net::SocketAddr;
use std::time::Duration;

use etcd_client::{Client, ConnectOptions};
use lock_core::{Claim, FencingToken, Finding, LockClient, LockGuard, LossReason};
use lock_etcd::{EtcdBackend, EtcdConfig};
use lock_lab::{Server, etcd, soon};
use tokio::time::{sleep, timeout};

use crate::common::PASSWORD;

/// Longer than any test takes.
pub(crate) const LONG: Duration = Duration::from_secs(600);

pub(crate) struct Etcd {
    pub(crate) servers: Vec<Server>,
    pub(crate) plain: Client,
}

impl Etcd {
    pub(crate) async fn start() -> Self {
        Self::start_with(&[]).await
    }

    pub(crate) async fn start_with(args: &[&str]) -> Self {
        let server = Server::start_together(|[client, peer]| etcd([client], [peer]).map(|setup| setup.with_args(args)));
        Self::of(Vec::from(server.await.unwrap())).await
    }

    pub(crate) async fn start_three() -> Self {
        let servers = Server::start_together(|[a, b, c, x, y, z]| etcd([a, b, c], [x, y, z]));
        Self::of(Vec::from(servers.await.unwrap())).await
    }

    pub(crate) async fn of(servers: Vec<Server>) -> Self {
        let plain = Client::connect([servers[0].address().to_string()], None).await.unwrap();
        Self { servers, plain }
    }

    pub(crate) fn config(&self) -> EtcdConfig {
        config(self.servers.iter().map(Server::address))
    }

    pub(crate) fn backend(&self) -> EtcdBackend {
        EtcdBackend::new(self.config())
    }

    pub(crate) fn client(&self) -> LockClient {
        LockClient::new(self.backend())
    }

    /// Connects as root, once authentication is enabled.
    pub(crate) async fn root(&self) -> Client {
        let options = ConnectOptions::new().with_user("root", PASSWORD).with_auto_token_refresh(true);
        Client::connect([self.servers[0].address().to_string()], Some(options)).await.unwrap()
    }

    /// Returns the server's major, minor and patch version.
    pub(crate) async fn version(&self) -> [u32; 3] {
        let status = self.plain.maintenance_client().status().await.unwrap();
        let mut numbers = status.version().split(['.', '-']);
        std::array::from_fn(|_| numbers.next().unwrap().parse().unwrap())
    }

    /// Returns all keys with this prefix.
    pub(crate) async fn keys(&self, prefix: &str) -> Vec<String> {
        let options = etcd_client::GetOptions::new().with_prefix().with_keys_only();
        let found = self.plain.kv_client().get(prefix, Some(options)).await.unwrap();
        found.kvs().iter().map(|kv| kv.key_str().unwrap().to_owned()).collect()
    }
}

pub(crate) fn config(addresses: impl IntoIterator<Item = SocketAddr>) -> EtcdConfig {
    EtcdConfig::new(addresses.into_iter().map(|address| (address.ip().to_string(), address.port())))
}

pub(crate) fn backend(url: &str) -> EtcdBackend {
    EtcdBackend::new(EtcdConfig::from_url(&url.parse().unwrap()).unwrap())
}

/// Returns a backend that authenticates as the non-root user.
pub(crate) fn as_app(address: SocketAddr) -> EtcdBackend {
    backend(&format!("etcd://app:s3cret%2F%40@{address}"))
}

#[track_caller]
pub(crate) fn finding<'a>(findings: &'a [Finding], check: &str) -> &'a Finding {
    findings.iter().find(|finding| finding.check == check).unwrap_or_else(|| panic!("no {check} in {findings:?}"))
}

/// Acquires a lock whose first extension is minutes away, and gives the holder time to watch it.
pub(crate) async fn hold(client: &LockClient, name: &str) -> LockGuard {
    let guard = soon(client.lock(name).ttl(LONG).acquire()).await.unwrap();
    sleep(Duration::from_millis(700)).await;
    guard
}

/// Force-releases a lock from [`hold`], and asserts that a watch notifies the holder.
pub(crate) async fn assert_watched(guard: &LockGuard, operator: &LockClient) {
    operator.lock(guard.name().as_str()).force_release(None).await.unwrap();
    assert_eq!(timeout(Duration::from_secs(10), guard.lost()).await, Ok(LossReason::Gone), "{guard:?}");
}

pub(crate) fn claim(name: &str) -> Claim {
    Claim::new(name.parse().unwrap(), LONG)
}

/// Returns the revision that created the key of the grant with this token.
pub(crate) fn revision(token: FencingToken) -> i64 {
    token.as_i64()
}
