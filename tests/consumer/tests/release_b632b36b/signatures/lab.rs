//! lock-lab.
use std::fmt::Debug;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use lock_lab::{Extra, Kubernetes, PeerNetwork, Port, Program, RedisCluster, Server, ServerError, Setup};
use static_assertions::assert_impl_all;

use super::{is, send};

const _: [Extra; 3] = [Extra::DEFAULTS, Extra::KUBERNETES, Extra::MYSQL];
const _: [Program; 4] = [lock_lab::KUBE_APISERVER, lock_lab::MARIADB, lock_lab::MINIO, lock_lab::PGPOOL];
const _: (&str, &str) = lock_lab::MINIO_KEYS;
const _: fn(Port) -> Setup = lock_lab::minio;
const _: fn(SocketAddr, &str) -> String = lock_lab::minio_url;
const _: fn(Port) -> Setup = lock_lab::mysql;
const _: fn(Port, SocketAddr, SocketAddr) -> Setup = lock_lab::pgpool;
const _: fn(&RedisCluster, &[SocketAddr]) -> String = RedisCluster::url_via_addresses;
const _: fn(Setup) -> Setup = Setup::with_persistent_files;

async fn mysql_query(address: SocketAddr, sql: &str) -> io::Result<String> {
    send(lock_lab::mysql_query(address, sql)).await
}

assert_impl_all!(Kubernetes: Debug, Send, Sync, Unpin);
const _: fn(Kubernetes) = |cluster| is::<[Server; 3]>([cluster.api_server, cluster.proxy, cluster.etcd]);
const _: fn(&Kubernetes, &str) -> PathBuf = Kubernetes::file;
const _: fn(&Kubernetes, SocketAddr, &str, &str) -> String = Kubernetes::url;
const _: fn(&Kubernetes, &str, &str) = Kubernetes::create_namespace;
const _: fn(&Kubernetes, &str, &str) -> String = Kubernetes::kubectl;

async fn kubernetes_start() -> Result<Kubernetes, ServerError> {
    Kubernetes::start().await
}

async fn kubernetes_restart(this: &Kubernetes) -> Result<(), ServerError> {
    send(Kubernetes::restart(this)).await
}

async fn kubernetes_request(this: &Kubernetes, method: &str, path: &str, body: &str) -> (u16, String) {
    send(Kubernetes::request(this, method, path, body)).await
}

assert_impl_all!(PeerNetwork: Debug, Send, Sync, Unpin);
const _: fn(&PeerNetwork, usize) = PeerNetwork::partition;
const _: fn(&PeerNetwork) = PeerNetwork::heal;

async fn peer_network_etcd(
    customize: impl Fn(Setup, usize) -> Setup,
) -> Result<(PeerNetwork, [Server; 3]), ServerError> {
    PeerNetwork::etcd(customize).await
}

async fn peer_network_zookeeper(
    customize: impl Fn(Setup, usize) -> Setup,
) -> Result<(PeerNetwork, [Server; 3]), ServerError> {
    PeerNetwork::zookeeper(customize).await
}
