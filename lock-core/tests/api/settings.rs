//! The settings of a client: which are accepted, and what they apply to.
use std::sync::Arc;
use std::time::Duration;

use lock_core::unstable::migration::Migration;
use lock_core::{Backend, Capabilities, LockClient, LockClientBuilder, MemoryBackend, Scope, TestLocks, TtlPer};
use tokio::runtime::Handle;

use crate::recorder::Recorder;
use crate::scripted::locked;
use crate::stub::Stub;
use crate::takeover::{DELAY, SECOND};

fn builder_with(capabilities: &Capabilities) -> LockClientBuilder {
    LockClient::builder(Stub { capabilities: Some(capabilities.clone()), ..Stub::default() })
}

fn builder_on(service: &TestLocks) -> LockClientBuilder {
    LockClient::builder(service.clone()).clock(service.clock().clone()).on_runtime(Handle::current())
}

#[test]
fn any_timeout_above_zero_passes_the_check() {
    let builder = || LockClient::builder(MemoryBackend::new());
    builder().check().unwrap();
    let shortest = Duration::from_nanos(1);
    builder().op_timeout(shortest).connect_timeout(shortest).check().unwrap();
}

#[test]
fn an_unlimited_timeout_lasts_a_year() {
    let service = Arc::new(Recorder::default());
    LockClient::builder(Arc::clone(&service)).op_timeout(Duration::MAX).into_backend();
    let timeouts = locked(&service.timeouts).unwrap();
    assert_eq!([timeouts.op_timeout, timeouts.connect_timeout], [humantime::parse_duration("365days").unwrap(); 2]);
}

#[test]
fn only_a_ttl_above_the_maximum_is_blamed_on_the_delay_that_sets_it() {
    let mut plain = MemoryBackend::new().capabilities();
    plain.ttl_max = DELAY;
    let mut with_lock_delay = plain.clone();
    with_lock_delay.has_lock_delay = true;
    let with_takeover_delay = |delay| builder_with(&plain).takeover_delay(delay).unwrap().capabilities();
    for (mut capabilities, advice) in [
        (plain.clone(), None),
        (with_lock_delay, Some("lock_delay")),
        (with_takeover_delay(DELAY), Some("takeover_delay")),
        (with_takeover_delay(DELAY * 2), None),
    ] {
        // No TTL is valid, as in a migration between services whose ranges do not overlap.
        capabilities.ttl_min = DELAY * 2;
        for (ttl, expected) in [(DELAY - SECOND, None), (DELAY, None), (DELAY + SECOND, advice)] {
            let message = builder_with(&capabilities).ttl(ttl).check().unwrap_err().to_string();
            assert_eq!(message.split("; a longer TTL needs a longer ").nth(1), expected, "{message}");
        }
    }
}

#[test]
fn the_capabilities_show_the_takeover_delay() {
    let builder = LockClient::builder(MemoryBackend::new());
    assert_eq!(builder.capabilities().takeover_delay(), None);
    assert_eq!(builder.takeover_delay(DELAY).unwrap().capabilities().takeover_delay(), Some(DELAY));
}

#[test]
#[expect(deprecated)]
fn a_backend_may_declare_its_sessions_in_the_deprecated_field() {
    for declared in [TtlPer::Claim, TtlPer::Session] {
        let mut capabilities = Capabilities::new(Scope::Process, "nothing");
        capabilities.ceiling = declared;
        assert_eq!(builder_with(&capabilities).capabilities().ttl_per, declared);
    }
}

#[test]
fn a_migrating_client_has_the_longer_of_each_timeout() {
    for seconds in [[(1, 4), (2, 3)], [(2, 3), (1, 4)]] {
        let service = Arc::new(Recorder::default());
        let builders = seconds.map(|(op, connect)| {
            LockClient::builder(Arc::clone(&service)).op_timeout(SECOND * op).connect_timeout(SECOND * connect)
        });
        Migration::builder(builders, "memory", 0).unwrap().into_backend();
        let timeouts = locked(&service.timeouts).unwrap();
        assert_eq!([timeouts.op_timeout, timeouts.connect_timeout], [SECOND * 2, SECOND * 4]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_switch_writes_no_takeover_mark_and_copies_no_other_namespace() {
    let [old, new] = [TestLocks::new(), TestLocks::new()];
    let staging = builder_on(&old).namespace("staging").unwrap().into_backend();
    staging.raise_watermark(&"nightly".parse().unwrap(), 7).await.unwrap();
    let builders = [&old, &new].map(|service| builder_on(service).takeover_delay(DELAY).unwrap());
    let migration = Migration::new(builders, "memory", 0).unwrap();
    migration.switch(false, false).await.unwrap();
    assert_eq!(new.list_watermarks(None).await.unwrap().items, [migration.record_name().clone()]);
}
