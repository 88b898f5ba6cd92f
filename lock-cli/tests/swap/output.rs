//! lockctl's output means the same on every backend.
use std::time::Duration;

use lock_core::{Clock, Holder};
use lock_matrix::{Deployment, Kind, until};
use serde_json::json;
use tokio::time::sleep;

use crate::support::service::{connect_to, lists_waiters};
use crate::support::{Locks, WITHOUT_NAMESPACE, done};

pub(super) async fn times_count_from_the_grant_and_from_the_start_of_the_wait(kind: Kind) {
    let service = Deployment::start(kind).await;
    let has_queue = lists_waiters(kind, &service.url()).await;
    // With the short TTL, the waiter renews its entry. With the long one, no extension hides a missing update.
    for ttl in ["3s", "20s"] {
        let first = connect_to(&service, json!({})).await.lock("job");
        let second = connect_to(&service, json!({ "ttl": ttl })).await.lock("job").auto_extend(ttl == "3s");
        let guard = first.acquire().await.unwrap();
        let waiter = tokio::spawn(second.acquire());
        until(async || !has_queue || !first.waiters().await.unwrap().is_empty()).await;
        let queued = Clock::wall();
        sleep(Duration::from_millis(2500)).await;
        for waiter in first.waiters().await.unwrap_or_default() {
            assert!(waiter.since.is_none_or(|since| since <= queued), "{waiter:?}");
        }

        // The request that is granted may have been sent just before the release.
        let earliest = Clock::wall() - Duration::from_secs(1);
        guard.release().await.unwrap();
        let guard = waiter.await.unwrap().unwrap();
        let is_recent = |holder: Holder| holder.since.unwrap() >= earliest;
        until(async || is_recent(first.inspect().await.unwrap().unwrap())).await;
        guard.finish().await.unwrap();
    }
}

pub(super) async fn what_the_backend_cannot_do_is_reported(kind: Kind) {
    let service = Deployment::start(kind).await;
    let locks = Locks::at(service.url());
    let _guard = connect_to(&service, json!({})).await.lock("job").await.unwrap();
    let inspected = done(&mut locks.lockctl(&["inspect", "job"])).await;
    match kind {
        Kind::Etcd | Kind::ZooKeeper | Kind::Postgres => assert_eq!(inspected.stderr, ""),
        Kind::File | Kind::S3 => assert!(inspected.stderr.contains("the waiters are unknown"), "{inspected:?}"),
        _ => assert!(inspected.stderr.contains("there may be other waiters"), "{inspected:?}"),
    }
    let released = done(&mut locks.lockctl(&["release", "job", "--force"])).await;
    let warns = released.stderr.contains("it keeps running, concurrently with the next one, until its next extension");
    let holder_polls = matches!(kind, Kind::MySql | Kind::S3) || (kind == Kind::File && cfg!(fencelock_portable));
    assert_eq!((released.status, warns), (Some(0), holder_polls), "{released:?}");
    let repeated = done(&mut locks.lockctl(&["release", "job", "--force"])).await;
    assert!(repeated.stderr.starts_with(WITHOUT_NAMESPACE) && repeated.stderr.lines().count() == 1, "{repeated:?}");
}
