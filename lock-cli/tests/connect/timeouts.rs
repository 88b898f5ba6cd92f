//! `op_timeout`, `connect_timeout`, and their defaults on a slow network.
use std::time::Duration;

use lock_core::Release;
use lock_lab::Relay;
use lock_matrix::{Access, Certificate, Deployment, Kind, Options};
use serde_json::json;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::support::service::{assert_failed, assert_ran, connect_to, forward, run_on};
use crate::support::{Locks, TEST_TIMEOUT, done, within};

/// Longer than the default `op_timeout`.
const STALL: Duration = Duration::from_millis(5500);

pub(crate) async fn a_long_op_timeout_outlasts_a_stall(kind: Kind) {
    let service = Deployment::relayed(kind).await;
    let locks = connect_to(&service, json!({ "op_timeout": "30s" })).await;
    locks.lock("warm").acquire().await.unwrap().release().await.unwrap();
    let connecting = Locks::at("");
    let mut connecting = connecting.run("b", &["-n"], "echo ran");
    connecting.env_remove("LOCK_URL").env("LOCK_CONFIG", json!({ "url": service.url(), "op_timeout": 30 }).to_string());
    let lock = locks.lock("a");
    service.each_relay(Relay::black_hole);
    let (guard, connected, ()) = tokio::join!(lock.try_acquire(), done(&mut connecting), async {
        sleep(STALL).await;
        service.each_relay(Relay::heal);
    });
    assert_ran(&connected);
    assert!(guard.unwrap().is_some());
}

/// Each connection needs longer than ZooKeeper's limit for a dead connection, which still applies afterwards.
pub(crate) async fn a_slow_handshake_may_take_the_connect_timeout(kind: Kind) {
    let service = Deployment::relayed(kind).await;
    let mut gates = JoinSet::new();
    let mut ports = Vec::new();
    for target in service.relays.iter().map(Relay::address) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        ports.push(listener.local_addr().unwrap().port());
        gates.spawn(forward(listener, target, Duration::from_secs(2)));
    }
    let url = service.url_for(Access { ports, options: "connect_timeout=1h".into(), ..service.access.clone() });
    let locks = lock_config::LockConfig::from(&url).builder().unwrap().ttl(Duration::from_secs(6)).build();
    within(TEST_TIMEOUT, locks.lock("a").acquire()).await.unwrap().release().await.unwrap();
    service.each_relay(Relay::forget);
    assert!(within(TEST_TIMEOUT, locks.lock("b").acquire()).await.unwrap().is_held());
}

pub(crate) async fn connect_timeout_limits_connecting(kind: Kind) {
    let mut service = Deployment::relayed(kind).await;
    // Plain HTTP has no handshake, so it has connected once the relay accepts.
    service.access.has_tls = kind == Kind::S3;
    service.each_relay(Relay::black_hole);
    assert_failed(&run_on(&service, "op_timeout=1h&connect_timeout=1s", &[]).await, 69, "no response");
}

pub(crate) async fn a_dead_connection_is_replaced_despite_long_timeouts(kind: Kind) {
    let service = Deployment::relayed(kind).await;
    let locks = connect_to(&service, json!({ "op_timeout": "1h", "ttl": "6s" })).await;
    locks.lock("a").acquire().await.unwrap().release().await.unwrap();
    service.each_relay(Relay::forget);
    assert!(within(TEST_TIMEOUT, locks.lock("b").acquire()).await.unwrap().is_held());
}

pub(crate) async fn a_write_pause_is_not_a_dead_connection() {
    let service = Deployment::relayed(Kind::Redis).await;
    let locks = connect_to(&service, json!({ "op_timeout": "30s" })).await;
    let admin = redis::Client::open(format!("redis://{}", service.addresses()[0])).unwrap();
    redis::cmd("CLIENT").arg(("PAUSE", 4000, "WRITE")).exec(&mut admin.get_connection().unwrap()).unwrap();
    assert!(locks.lock("a").try_acquire().await.unwrap().is_some());
}

pub(crate) async fn defaults_work_over_tls_at_300_ms(kind: Kind) {
    let certificate = Certificate::for_names("IP:127.0.0.1").await;
    // The relay does not delay the TCP handshake. An extra 50 ms per round trip makes up for that.
    let options =
        Options { tls: Some(&certificate), round_trip: Some(Duration::from_millis(350)), ..Options::default() };
    let service = Deployment::start_with(kind, options).await.unwrap();
    let ca = format!("ca={}", certificate.path());
    let (done, ()) = tokio::join!(run_on(&service, &ca, &["-n"]), async {
        let locks = lock_config::connect(&service.url()).await.unwrap();
        let guard = locks.lock("b").try_acquire().await.unwrap().unwrap();
        for _ in 0..3 {
            guard.extend(Duration::from_secs(30)).await.unwrap();
        }
        assert_eq!(guard.release().await.unwrap(), Release::Released);
    });
    assert_ran(&done);
    assert_eq!(done.stderr, "");
}

pub(crate) async fn invalid_timeouts_are_refused() {
    for (config, message) in [
        (json!({ "url": "redis://unused", "connect_timeout": 0 }), "invalid connect_timeout 0"),
        (json!("etcd://unused?connect_timeout=0"), "expected a positive duration"),
        (json!("zookeeper://unused?op_timeout=soon"), "expected seconds"),
        (json!("memory:?connect_timeout=1"), "unknown option"),
    ] {
        let error = serde_json::from_value::<lock_config::LockConfig>(config).unwrap().builder().unwrap_err();
        assert!(error.to_string().contains(message), "{error}");
    }
}
