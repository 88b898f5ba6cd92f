//! A service with a namespace and a takeover delay.
use std::time::Duration;

use fencelock::{ErrorKind, LockClient, LockClientBuilder, TestLocks};
use tokio::runtime::Handle;

const DELAY: Duration = Duration::from_secs(10);

fn builder(service: &TestLocks) -> LockClientBuilder {
    LockClient::builder(service.clone()).clock(service.clock().clone()).on_runtime(Handle::current())
}

#[tokio::test(start_paused = true)]
async fn namespaces_have_separate_locks() {
    let service = TestLocks::new();
    let [staging, production] = ["staging", "production"].map(|it| builder(&service).namespace(it).unwrap().build());
    let _guard = staging.lock("a").acquire().await.unwrap();
    assert!(production.list("").await.unwrap().is_empty());
    assert_eq!(service.client().list("").await.unwrap()[0].name.as_str(), "@ns:staging/a");
    assert!(production.lock("a").try_acquire().await.unwrap().is_some());
    assert_eq!(builder(&service).namespace("a/b").unwrap_err().kind(), ErrorKind::InvalidConfig);
}

#[tokio::test(start_paused = true)]
async fn only_a_holder_that_did_not_release_is_waited_out() {
    let service = TestLocks::new();
    let [first, second] = [(); 2].map(|()| builder(&service).takeover_delay(DELAY).unwrap().build());
    assert_eq!(first.capabilities().takeover_delay(), Some(DELAY));
    let started = service.clock().now();
    let elapsed = || service.clock().now().since(started);

    first.lock("a").run(async |_| ()).await.unwrap();
    let evicted = second.lock("a").acquire().await.unwrap();
    assert!(elapsed() < DELAY);

    service.evict("a").await;
    assert!(first.lock("a").try_acquire().await.unwrap().is_some());
    assert!(elapsed() >= DELAY && !evicted.is_held());
}
