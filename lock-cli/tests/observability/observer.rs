//! Observers on real services.
use std::time::Duration;

use lock_config::Schemes;
use lock_core::{Backend, Holder, LockName};
use lock_lab::Relay;
use lock_matrix::{Deployment, Kind};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::logs::take_down;
use crate::support::{Locks, Output, TEST_TIMEOUT, within};

/// Checks that `watch_holder` waits until `change` has happened, and that it returns for a stale `seen`.
async fn assert_announced<T>(backend: &dyn Backend, seen: Option<&Holder>, change: impl Future<Output = T>) -> T {
    let name = LockName::new("leader").unwrap();
    let mut watch = backend.watch_holder(&name, seen);
    // One hint too many is allowed, such as for a late cleanup.
    for hints in 0.. {
        if timeout(Duration::from_millis(200), &mut watch).await.is_err() {
            break;
        }
        assert!(hints < 3, "the watch keeps returning, although the holder is still {seen:?}");
        watch = backend.watch_holder(&name, seen);
    }
    let (changed, ()) = within(TEST_TIMEOUT, async { tokio::join!(change, watch) }).await;
    within(TEST_TIMEOUT, backend.watch_holder(&name, seen)).await;
    changed
}

pub(crate) async fn the_backend_announces_a_new_holder(kind: Kind) {
    let deployment = Deployment::start(kind).await;
    let url = deployment.url();
    let backend = Schemes::builtin().builder(url.as_str()).unwrap().into_backend();
    let connect = async || lock_config::connect(&url).await.unwrap().lock("leader").ttl(Duration::from_secs(2));
    let first = connect().await;
    let second = connect().await;
    let inspect = async || backend.inspect(&LockName::new("leader").unwrap()).await.unwrap();
    // Redis and PostgreSQL announce only releases.
    let acquire = async || match kind {
        Kind::Redis | Kind::Redlock | Kind::Postgres => first.acquire().await.unwrap(),
        _ => assert_announced(&backend, None, first.acquire()).await.unwrap(),
    };

    let leader = acquire().await;
    let waiting = tokio::spawn(second.acquire());
    let hand_over = async {
        drop(leader);
        waiting.await.unwrap().unwrap()
    };
    let successor = assert_announced(&backend, inspect().await.as_ref(), hand_over).await;
    assert_announced(&backend, inspect().await.as_ref(), successor.release()).await.unwrap();
    drop(acquire().await);
}

pub(crate) async fn follow_reports_an_outage_and_the_recovery() {
    let service = Deployment::relayed(Kind::Redis).await;
    let mut follower = Locks::at(service.url()).lockctl(&["inspect", "-f", "--json", "a"]).spawn().unwrap();
    let mut output = Output::of(&mut follower);
    let mut next = async || serde_json::from_str::<Value>(&output.line().await).unwrap();
    assert_eq!(next().await["state"], "free");
    service.each_relay(take_down);
    let unknown = next().await;
    assert!(unknown["state"] == "unknown" && unknown["error"].is_string(), "{unknown}");
    service.each_relay(Relay::heal);
    assert_eq!(next().await, json!({ "state": "free", "holder": null, "error": null }));
}
