//! How often a client authenticates. Each `Authenticate` request costs a member a bcrypt hash.
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{Backend, ErrorKind, LockClient};
use lock_lab::{Data, Direction, Flow, Relay, USUAL_TTL, refusal, soon};

use crate::common::{PASSWORD, enable_auth};
use crate::credentials::with_each_token_type;
use crate::grpc_relay::{Difference, relay};
use crate::support::{Etcd, LONG, as_app, backend};

/// Longer than the client waits before it tries another connection or another member.
const SLOW: Duration = Duration::from_millis(2500);

async fn with_auth() -> Etcd {
    let etcd = Etcd::start_with(&["--bcrypt-cost", "4"]).await;
    enable_auth(&etcd.plain).await.unwrap();
    etcd
}

pub(crate) async fn one_slow_authentication_serves_all_members_and_requests() {
    with_each_token_type("600", async |etcd| {
        enable_auth(&etcd.plain).await.unwrap();
        let requests = &*Box::leak(Box::new(AtomicUsize::new(0)));
        let slow = Difference::Delays("Authenticate", SLOW, requests);
        let slow_member = || relay(etcd.servers[0].address(), slow);
        let (a, b, c) = tokio::join!(slow_member(), slow_member(), slow_member());
        let client = LockClient::new(backend(&format!("etcd://app:s3cret%2F%40@{a},{b},{c}")));
        let acquire_many = async |prefix: &str| {
            let locks = (0..10).map(|number| client.lock(format!("{prefix}{number}")).ttl(LONG).acquire());
            for guard in soon(join_all(locks)).await {
                drop(guard.unwrap());
            }
        };
        assert!(refusal(client.preflight().await.unwrap()).is_none());
        acquire_many("a").await;
        assert_eq!(requests.load(Ordering::Relaxed), 1);

        // This invalidates the auth token.
        etcd.root().await.user_change_password("app", PASSWORD).await.unwrap();
        acquire_many("b").await;
        assert_eq!(requests.load(Ordering::Relaxed), 2);
    })
    .await;
}

pub(crate) async fn concurrent_requests_share_a_failed_authentication() {
    let etcd = with_auth().await;
    let requests = &*Box::leak(Box::new(AtomicUsize::new(0)));
    let address = relay(etcd.servers[0].address(), Difference::Delays("Authenticate", Duration::ZERO, requests)).await;
    let backend = as_app(address);
    let name = "a".parse().unwrap();
    backend.inspect(&name).await.unwrap();
    etcd.root().await.user_change_password("app", "another").await.unwrap();
    for inspected in join_all((0..40).map(|_| backend.inspect(&name))).await {
        assert_eq!(inspected.unwrap_err().kind(), ErrorKind::Denied);
    }
    // On a busy machine, the client also tries new connections meanwhile.
    assert!(requests.load(Ordering::Relaxed) < 10, "{requests:?} Authenticate requests");
}

pub(crate) async fn an_authentication_without_a_response_times_out() {
    let etcd = with_auth().await;
    let healthy = etcd.servers[0].address();
    let requests = &*Box::leak(Box::new(AtomicUsize::new(0)));
    let stuck = relay(healthy, Difference::Delays("Authenticate", LONG, requests)).await;
    // Each client starts at a random member.
    while requests.load(Ordering::Relaxed) == 0 {
        let url = format!("etcd://app:s3cret%2F%40@{stuck},{healthy}");
        let client = LockClient::builder(backend(&url)).connect_timeout(Duration::from_secs(2)).build();
        soon(client.lock("a").wait(LONG).acquire()).await.unwrap().release().await.unwrap();
    }
}

pub(crate) async fn a_member_that_hangs_during_authentication_does_not_block_the_others() {
    let etcd = with_auth().await;
    let healthy = etcd.servers[0].address();
    let hangs = &*Box::leak(Box::new(AtomicBool::new(false)));
    let hanging = relay(healthy, Difference::HangsAtAuthentication(hangs)).await;
    // Each client starts at a random member.
    while !hangs.load(Ordering::SeqCst) {
        acquire_without_connect_timeout(&format!("{hanging},{healthy}")).await;
    }
}

pub(crate) async fn an_authentication_that_is_lost_in_an_election_is_retried() {
    let etcd = with_auth().await;
    let steps = &*Box::leak(Box::new(AtomicUsize::new(0)));
    let address = relay(etcd.servers[0].address(), Difference::LosesAuthentication(steps)).await;
    acquire_without_connect_timeout(&address.to_string()).await;
    assert_eq!(steps.load(Ordering::SeqCst), 2);
}

async fn acquire_without_connect_timeout(members: &str) {
    let backend = backend(&format!("etcd://app:s3cret%2F%40@{members}"));
    let client = LockClient::builder(backend).connect_timeout(LONG).build();
    soon(client.lock("a").acquire()).await.unwrap().release().await.unwrap();
}

/// A simple token contains a log index, and a member does not respond to it until its log is that long.
pub(crate) async fn a_token_from_before_a_loss_of_data_is_replaced() {
    let mut etcd = with_auth().await;
    let mut root = etcd.root().await;
    for _ in 0..200 {
        root.put("filler", "", None).await.unwrap();
    }
    let client = LockClient::builder(as_app(etcd.servers[0].address())).connect_timeout(Duration::from_secs(1)).build();
    let cycle = async |name| soon(client.lock(name).acquire()).await.unwrap().release().await.unwrap();
    cycle("before").await;
    etcd.servers[0].restart(Data::Lost).await.unwrap();
    etcd.plain = etcd_client::Client::connect([etcd.servers[0].address().to_string()], None).await.unwrap();
    enable_auth(&etcd.plain).await.unwrap();
    cycle("after").await;
}

pub(crate) async fn different_clusters_with_the_same_password_are_refused() {
    let (short, long) = tokio::join!(with_auth(), with_auth());
    let mut root = long.root().await;
    for _ in 0..200 {
        root.put("filler", "", None).await.unwrap();
    }
    let first = long.servers[0].address();
    // The first token comes from the longer log, and from a majority of the listed members.
    let second = Relay::to(first).await.unwrap();
    let late = Relay::to(short.servers[0].address()).await.unwrap();
    late.set(Direction::ToClient, Flow::Delay(Duration::from_millis(20)));
    let url = format!("etcd://app:s3cret%2F%40@{first},{},{}", second.address(), late.address());
    let findings = backend(&url).preflight(USUAL_TTL).await;
    assert!(findings[0].found.contains("different clusters") && findings[0].error.is_some(), "{findings:?}");
}
