//! Observing the holder of a lock.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt;
use lock_core::{ErrorKind, Leader, Observer, Op, TestLocks};
use tokio::time::{sleep, timeout};

use super::{SECOND, settle};

/// Polls the stream in a task. The returned function takes the items since its last call.
fn follow(observer: Observer) -> impl Fn() -> Vec<String> {
    let items = Arc::new(Mutex::new(Vec::new()));
    let sink = Arc::clone(&items);
    tokio::spawn(observer.for_each(move |leader| {
        sink.lock().unwrap().push(match leader {
            Leader::Is(holder) => format!("term {}", holder.token.unwrap()),
            Leader::Unknown(error) => error.kind().to_string(),
            other => format!("{other:?}"),
        });
        async {}
    }));
    move || std::mem::take(&mut items.lock().unwrap())
}

#[tokio::test(start_paused = true)]
async fn changes_are_pushed_and_an_extension_is_no_change() {
    let locks = TestLocks::new();
    let items = follow(locks.client().election("leader").observe());
    sleep(SECOND * 10).await;
    assert_eq!(items(), ["Nobody"]);
    let guard = locks.hold_elsewhere("leader").await;
    settle().await;
    assert_eq!(items(), ["term 1"]);
    let reads = locks.calls(Op::Inspect);
    sleep(SECOND * 100 + SECOND / 2).await;
    assert!(items().is_empty());
    assert_eq!(locks.calls(Op::Inspect) - reads, 100);
    // There was one watch for the vacancy, and there is one for this term.
    assert_eq!(locks.calls(Op::WatchHolder), 2);
    drop(guard);
    settle().await;
    assert_eq!(items(), ["Nobody"]);
    assert_eq!(locks.calls(Op::TryAcquire), 0);
}

#[tokio::test(start_paused = true)]
async fn without_notifications_changes_are_found_by_polling() {
    let locks = TestLocks::new();
    locks.hang(Op::WatchHolder);
    let guard = locks.hold_elsewhere("leader").await;
    let items = follow(locks.client().lock("leader").observe());
    settle().await;
    drop(guard);
    sleep(SECOND).await;
    assert_eq!(items(), ["term 1", "Nobody"]);
    // A successor is found sooner.
    let _successor = locks.hold_elsewhere("leader").await;
    sleep(Duration::from_millis(10)).await;
    assert_eq!(items(), ["term 2"]);
}

#[tokio::test(start_paused = true)]
async fn an_outage_is_reported_once_and_the_state_again_after_it() {
    let locks = TestLocks::new();
    let items = follow(locks.client().lock("leader").observe());
    settle().await;
    locks.hang(Op::Inspect);
    sleep(SECOND * 60).await;
    locks.heal();
    sleep(SECOND * 2).await;
    assert_eq!(items(), ["Nobody", "unavailable", "Nobody"]);
}

#[tokio::test(start_paused = true)]
async fn the_stream_ends_after_an_invalid_name_or_a_close() {
    let client = TestLocks::new().client();
    let invalid = client.lock("").observe();
    let mut closed = client.lock("leader").observe();
    closed.next().await.unwrap();
    let items = timeout(SECOND, invalid.collect::<Vec<_>>()).await.unwrap();
    assert!(matches!(&items[..], [Leader::Unknown(error)] if error.kind() == ErrorKind::InvalidName), "{items:?}");
    let (item, _) = tokio::join!(closed.next(), client.close(SECOND));
    assert!(matches!(&item, Some(Leader::Unknown(error)) if error.kind() == ErrorKind::Closed), "{item:?}");
    assert!(closed.next().await.is_none() && closed.next().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_call_loses_no_item_and_a_dropped_observer_stops_reading() {
    let locks = TestLocks::new();
    let mut observer = locks.client().lock("leader").observe();
    observer.next().await.unwrap();
    timeout(SECOND, observer.next()).await.unwrap_err();
    let _guard = locks.hold_elsewhere("leader").await;
    assert!(matches!(observer.next().await, Some(Leader::Is(_))));
    timeout(SECOND, observer.next()).await.unwrap_err();
    drop(observer);
    settle().await;
    let reads = locks.calls(Op::Inspect);
    sleep(SECOND * 10).await;
    assert_eq!(locks.calls(Op::Inspect), reads);
}
