//! A watch waits on the service where the change will happen.
use futures_util::FutureExt;
use lock_core::{Backend, Watching};

use super::services::{RECORD, Services, Side, acquire, name, waiter};
use super::spy::migrate;
use crate::scripted::{locked, token};

#[tokio::test(start_paused = true)]
async fn a_waiter_that_has_the_old_lock_is_woken_by_its_turn_and_by_the_loss_of_that_lock() {
    for side in Side::BOTH {
        let services = Services::new().await;
        let backend = services.backend();
        let _outsider = services.new.hold_elsewhere("a").await;
        let mut claim = waiter();
        acquire(&backend, &mut claim).await;
        let mut watch = backend.watch(&claim, Watching::Turn);
        assert_eq!((&mut watch).now_or_never(), None, "{side:?}");
        services.side(side).evict("a").await;
        assert_eq!(watch.now_or_never(), Some(()), "{side:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_holder_on_one_service_is_watched_there_until_it_has_gone() {
    for side in Side::BOTH {
        let services = Services::new().await;
        let backend = services.backend();
        let name = name("a");
        let _holder = services.side(side).hold_elsewhere("a").await;
        let seen = backend.inspect(&name).await.unwrap();
        let mut watch = backend.watch_holder(&name, seen.as_ref());
        assert_eq!((&mut watch).now_or_never(), None, "{side:?}");
        services.side(side).evict("a").await;
        assert_eq!(watch.now_or_never(), Some(()), "{side:?}");

        let _successor = services.side(side).hold_elsewhere("a").await;
        assert_eq!(backend.watch_holder(&name, seen.as_ref()).now_or_never(), Some(()), "{side:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_active_service_watches_a_holder_by_its_token_without_the_offset() {
    let (backend, [_, new]) = migrate(Default::default());
    backend.raise_watermark(&name(RECORD), 10_002).await.unwrap();
    backend.try_acquire(&waiter()).await.unwrap();
    let seen = backend.inspect(&name("a")).await.unwrap().unwrap();
    assert_eq!(seen.token, Some(token(2_000_000_000_001)));
    backend.watch_holder(&name("a"), Some(&seen)).await;
    assert_eq!(*locked(&new.watched_holder), Some(seen.with_token(token(1))));
}
