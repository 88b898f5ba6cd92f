//! Announced addresses that the client cannot reach, as behind Docker's port mapping.
use std::time::Duration;

use lock_conformance::Network;
use lock_core::{Backend, ErrorKind, Finding, Level, LockClient};
use lock_lab::{link, refusal, soon};

use crate::support::{LONG, NAMES, backend_at, cluster, finding, sentinel_group};

async fn preflight(url: &str) -> Vec<Finding> {
    LockClient::builder(backend_at(url)).connect_timeout(Duration::from_secs(3)).build().preflight().await.unwrap()
}

/// `primary` and `replica` set the state of the network to these servers.
async fn assert_explained(url: &str, primary: &dyn Fn(Network), replica: &dyn Fn(Network), setting: &str) {
    let assert_topology_warns = |findings: &[Finding]| {
        let topology = finding(findings, "topology");
        assert!(topology.level == Level::Warning && topology.remedy.contains(setting), "{topology:?}");
        assert!(topology.found.contains("unreachable"), "{topology:?}");
    };
    assert_eq!(finding(&backend_at(url).preflight(LONG).await, "topology").level, Level::Good);
    for network in [Network::Refused, Network::Silent] {
        replica(network);
        let findings = preflight(url).await;
        assert_topology_warns(&findings);
        assert_ne!(finding(&findings, "clock").level, Level::Good);
        assert!(refusal(findings).is_none());
        replica(Network::Healthy);

        primary(network);
        let locks = LockClient::builder(backend_at(url)).connect_timeout(Duration::from_secs(3)).build();
        let (result, findings) = tokio::join!(locks.lock(NAMES[0]).try_acquire(), preflight(url));
        let error = result.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unavailable);
        assert!(error.to_string().contains("announced") && error.to_string().contains(setting), "{error}");
        assert_topology_warns(&findings);
        primary(Network::Healthy);
    }
}

pub(crate) async fn an_address_from_the_sentinels_is_explained() {
    let group = sentinel_group().await;
    let (addresses, links): (Vec<_>, Vec<_>) = group.servers().iter().map(|server| link(server.address())).unzip();
    let url = group.url_via(&addresses);
    assert_explained(&url, &links[0], &links[1], "replica-announce-ip").await;
}

pub(crate) async fn an_address_from_the_cluster_is_explained() {
    let cluster = cluster(2, 1).await;
    soon(cluster.wait_until(1, "CLUSTER SLOTS", |slots| slots.matches("127.0.0.1").count() == 4)).await;
    let mut links = Vec::new();
    let mut addresses = Vec::new();
    cluster.url_via(|target| {
        let (address, set_network) = link(target);
        addresses.push(address);
        links.push(set_network);
        address
    });
    // The second primary is the seed. The faults affect the first primary and its replica.
    let url = format!("redis+cluster://{}", addresses[1]);
    assert_explained(&url, &links[0], &links[2], "cluster-announce-ip").await;
}
