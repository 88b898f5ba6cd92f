//! Two processes increment a counter under a lock, which the first one loses after its read.
use std::time::Duration;

use lock_lab::{Direction, Flow, Relay, soon};
use lock_matrix::{Deployment, Kind};

use crate::holder::{Holder, SHORT_TTL, Settings};
use crate::locks::{connect, writer};
use crate::store::Store;

/// Within the limits of every backend.
const TTL: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug)]
enum Scenario {
    /// The first holder is paused until its lease has expired and the second one has written.
    PausedHolder,
    /// The first holder's write is sent under the lock, and arrives after the second one's. A local store has no
    /// network, so the write waits in the holder.
    DelayedWrite,
    /// The first holder writes between the second one's read and its write.
    WriteAfterNextRead,
}

#[derive(Clone, Copy, PartialEq)]
enum Fence {
    On,
    Off,
}

pub(crate) async fn updates_are_lost_only_without_the_fence(store: &Store) {
    let locks = format!("file:{}/locks", store.directory.path().display());
    for scenario in [Scenario::PausedHolder, Scenario::DelayedWrite, Scenario::WriteAfterNextRead] {
        assert_eq!(lost_updates(store, &locks, scenario, Fence::Off).await, 1, "{scenario:?} without the fence");
        assert_eq!(lost_updates(store, &locks, scenario, Fence::On).await, 0, "{scenario:?} with the fence");
    }
}

pub(crate) async fn no_update_is_lost_with_any_lock_backend(kind: Kind, stores: &[&'static str]) {
    let locks = Deployment::start(kind).await;
    for name in stores {
        let store = Store::start(name).await;
        assert_eq!(lost_updates(&store, &locks.url(), Scenario::WriteAfterNextRead, Fence::On).await, 0, "{name}");
    }
}

/// Returns how many of the acknowledged increments the counter lacks.
async fn lost_updates(store: &Store, locks: &str, scenario: Scenario, fence: Fence) -> usize {
    let is_fenced = fence == Fence::On;
    let name = &lock_core::OwnerId::random().to_string();
    let counter = store.create(name, "0").await;
    let relay = match &store.server {
        Some(server) => Some(Relay::to(server.address()).await.unwrap()),
        None => None,
    };
    let direct = Settings { locks, kind: store.kind, location: &store.location(), name, is_fenced };
    let location = &relay.as_ref().map_or_else(|| store.location(), |relay| relay.address().to_string());
    let ttl = if matches!(scenario, Scenario::PausedHolder) { SHORT_TTL } else { TTL };
    let mut first = Holder::start(&Settings { location, ..direct }, ttl).await;

    let delaying_relay = if matches!(scenario, Scenario::DelayedWrite) { relay.as_ref() } else { None };
    if let Some(relay) = delaying_relay {
        relay.set(Direction::ToServer, Flow::Hold);
        first.start_write().await;
        soon(relay.until(|counts| counts.to_server.bytes > counts.to_server.delivered)).await;
    }
    match scenario {
        Scenario::PausedHolder => first.pause(),
        _ => {
            connect(locks).unwrap().lock(name).force_release(None).await.unwrap();
        }
    }

    let mut second = Holder::start(&direct, TTL).await;
    let results = if matches!(scenario, Scenario::WriteAfterNextRead) {
        [first.write().await, second.write().await]
    } else {
        let second_result = second.write().await;
        first.resume();
        match delaying_relay {
            Some(relay) => relay.heal(),
            None => first.start_write().await,
        }
        [first.result().await, second_result]
    };

    let stale = format!("stale fencing token {}: the resource has seen token {}", first.token, second.token);
    assert_eq!(results, [if is_fenced { &stale } else { "written" }, "written"], "{scenario:?}");
    let counter = if is_fenced { counter.enter(&*writer(second.token).await).await.unwrap() } else { counter };
    let value: usize = counter.read().await.unwrap().parse().unwrap();
    results.iter().filter(|result| *result == "written").count() - value
}
