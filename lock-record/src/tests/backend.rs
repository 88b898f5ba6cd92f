//! Which calls the backend makes to its store, and what it derives from the results.
use lock_core::internal::lock;
use lock_core::{Backend, Claim, Error, ErrorKind, Finding, Holder, Timeouts};
use tokio::time::timeout;

use super::store::LoggingStore;
use super::{ms, name};

#[tokio::test(start_paused = true)]
async fn the_preflight_stops_at_its_first_refusal() {
    let warning = |check| vec![Finding::warning(check, "", "", "")];
    let refusal = |check| vec![Finding::refused(check, Error::new(ErrorKind::Denied, "unsafe"), "")];
    let checks = |findings: Vec<Finding>| Vec::from_iter(findings.iter().map(|finding| finding.check));
    for (preflight, diagnosis, expected) in [
        (refusal("quick"), warning("slow"), vec!["quick"]),
        (warning("quick"), refusal("slow"), vec!["quick", "slow"]),
        (warning("quick"), warning("slow"), vec!["quick", "slow", "records"]),
    ] {
        let backend = LoggingStore { preflight, diagnosis, ..LoggingStore::default() }.backend();
        assert_eq!(checks(backend.quick_preflight(ms(1000)).await), ["quick"]);
        assert_eq!(checks(backend.preflight(ms(1000)).await), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn preflights_share_a_trial_lock_only_if_the_store_cannot_delete() {
    for (can_delete, records) in [(false, 1), (true, 2)] {
        let store = LoggingStore { can_delete, ..LoggingStore::default() };
        store.backend().preflight(ms(1000)).await;
        store.backend().preflight(ms(1000)).await;
        assert_eq!(lock(&store.records).len(), records);
    }
}

#[tokio::test(start_paused = true)]
async fn by_default_a_release_reads_before_it_writes() {
    let store = LoggingStore::default();
    let backend = store.backend();
    let claim = Claim::new(name("a"), ms(30_000));
    backend.try_acquire(&claim).await.unwrap();
    store.take_calls();
    backend.release(&claim).await.unwrap();
    assert_eq!(store.take_calls(), ["read", "write"]);
}

#[tokio::test(start_paused = true)]
async fn a_listing_has_the_names_with_the_prefix_that_follow_the_cursor() {
    let backend = LoggingStore::default().backend();
    for held in ["a", "b1", "b2", "b3", "c"] {
        backend.try_acquire(&Claim::new(name(held), ms(1000))).await.unwrap();
    }
    for (after, expected) in [(None, vec!["b1", "b2", "b3"]), (Some(name("b2")), vec!["b3"])] {
        let page = backend.list("b", after.as_ref()).await.unwrap();
        assert_eq!(Vec::from_iter(page.items.iter().map(|holder| holder.name.as_str())), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn an_observer_waits_only_while_the_holder_is_the_one_that_it_has_seen() {
    let backend = LoggingStore::default().backend();
    assert!(backend.has_independent_watches());
    backend.try_acquire(&Claim::new(name("a"), ms(30_000))).await.unwrap();
    let current = backend.inspect(&name("a")).await.unwrap();
    for (seen, waits) in [(current, true), (Some(Holder::new(name("a"), "former")), false), (None, false)] {
        let result = timeout(ms(1000), backend.watch_holder(&name("a"), seen.as_ref())).await;
        assert_eq!(result.is_err(), waits, "{seen:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_cleared_watermark_is_neither_listed_nor_written_again() {
    let store = LoggingStore::default();
    let backend = store.backend();
    for watermark in ["cleared", "set"] {
        backend.raise_watermark(&name(watermark), 1).await.unwrap();
    }
    store.take_calls();
    for expected in [vec!["read", "write"], vec!["read"]] {
        backend.clear_watermark(&name("cleared")).await.unwrap();
        assert_eq!(store.take_calls(), expected);
    }
    assert_eq!(backend.list_watermarks(None).await.unwrap().items, [name("set")]);
}

#[tokio::test(start_paused = true)]
async fn closing_deletes_an_emptied_record_once_and_then_closes_the_store() {
    let store = LoggingStore { can_delete: true, ..LoggingStore::default() };
    let backend = store.backend();
    backend.raise_watermark(&name("a"), 1).await.unwrap();
    backend.clear_watermark(&name("a")).await.unwrap();
    assert_eq!(backend.leftovers(), [("records to delete", 1)]);
    store.take_calls();
    for expected in [vec!["delete", "close"], vec!["close"]] {
        backend.close().await;
        assert_eq!(store.take_calls(), expected);
    }
}

#[test]
fn the_store_manages_the_connection() {
    for needs_connection in [false, true] {
        let store = LoggingStore { needs_connection, ..LoggingStore::default() };
        assert_eq!(store.backend().needs_connection(), needs_connection);
        store.backend().set_timeouts(Timeouts::default());
        assert_eq!(store.take_calls(), ["set_timeouts"]);
    }
}

#[test]
fn a_grant_may_outlast_its_ttl_by_two_steps_of_the_stores_clock() {
    assert_eq!(LoggingStore::default().backend().capabilities().expiry_slack, ms(2000));
}
