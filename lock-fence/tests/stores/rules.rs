//! Which holders a fence admits. Every store runs these.
use futures_util::future::join_all;
use lock_core::{FencingToken, LockClient, MemoryBackend};
use lock_fence::Error;

use crate::locks::{reader, stale, writer};
use crate::resource::Resource;

pub(crate) const OLD_DATA: &str = "42\nolder than the fence";

/// Runs each rule on a new resource that contains [`OLD_DATA`].
pub(crate) async fn check_all(create: impl AsyncFn(&str) -> Box<dyn Resource>, has_slots: bool) {
    only_the_newest_writer_is_admitted(&*create("writers").await).await;
    readers_are_stale_only_after_a_later_writer(&*create("readers").await).await;
    a_reader_can_be_the_first_holder(&*create("first").await).await;
    concurrent_holders_lose_no_update(&*create("crowd").await).await;
    each_lock_has_its_own_fence(&*create("orders").await).await;
    a_fence_that_two_locks_share_says_so(&*create("shared").await).await;
    if has_slots {
        permits_are_compared_only_within_a_slot(&*create("permits").await).await;
    }
}

async fn only_the_newest_writer_is_admitted(resource: &dyn Resource) {
    // As text, 9 and 10 have the opposite order.
    let old = resource.enter(&*writer(9).await).await.unwrap();
    assert_eq!(old.read().await.unwrap(), OLD_DATA);
    for value in ["a", "b"] {
        old.write(value).await.unwrap();
    }
    let new = resource.enter(&*writer(10).await).await.unwrap();
    assert_eq!(stale(old.write("stale").await), [9, 10]);
    assert_eq!(stale(old.read().await), [9, 10]);
    assert_eq!(stale(resource.enter(&*writer(9).await).await), [9, 10]);
    assert_eq!(new.read().await.unwrap(), "b");

    // A holder can enter again, and both of its fences remain valid.
    resource.enter(&*writer(10).await).await.unwrap().write("c").await.unwrap();
    new.write("d").await.unwrap();

    let max = FencingToken::MAX.as_u64();
    let second_to_last = resource.enter(&*writer(max - 1).await).await.unwrap();
    let last = resource.enter(&*writer(max).await).await.unwrap();
    assert_eq!(stale(second_to_last.write("stale").await), [max - 1, max]);
    assert_eq!(last.read().await.unwrap(), "d");
}

async fn readers_are_stale_only_after_a_later_writer(resource: &dyn Resource) {
    let first = resource.enter(&*writer(1).await).await.unwrap();
    first.write("a").await.unwrap();
    let high = resource.enter(&*reader(5).await).await.unwrap();
    let low = resource.enter(&*reader(3).await).await.unwrap();
    resource.enter(&*reader(6).await).await.unwrap();
    assert_eq!(stale(first.write("stale").await), [1, 6]);
    assert_eq!(stale(resource.enter(&*writer(4).await).await), [4, 6]);
    assert!(matches!(high.write("shared").await, Err(Error::ReadOnly)));
    assert_eq!([high.read().await.unwrap(), low.read().await.unwrap()], ["a", "a"]);

    // Entering is enough: the writer may be about to change several values.
    resource.enter(&*writer(10).await).await.unwrap();
    assert_eq!(stale(high.read().await), [5, 10]);
    resource.enter(&*reader(12).await).await.unwrap();
    assert_eq!(stale(low.read().await), [3, 10]);
    assert_eq!(stale(resource.enter(&*reader(9).await).await), [9, 10]);
    assert_eq!(resource.enter(&*reader(11).await).await.unwrap().read().await.unwrap(), "a");
}

pub(crate) async fn a_reader_can_be_the_first_holder(resource: &dyn Resource) {
    let leases = join_all((2..10).rev().map(reader)).await;
    for fence in join_all(leases.iter().map(|lease| resource.enter(lease))).await {
        assert_eq!(fence.unwrap().read().await.unwrap(), OLD_DATA);
    }
    assert_eq!(stale(resource.enter(&*writer(1).await).await), [1, 9]);
}

/// No lock orders these holders, so each one's steps race with those of its successors.
async fn concurrent_holders_lose_no_update(resource: &dyn Resource) {
    resource.write("").await.unwrap();
    let mut expected = String::new();
    for round in 0..5 {
        let leases = join_all((1..=4).map(|holder| writer(round * 4 + holder))).await;
        let updates = leases.iter().enumerate().map(async |(index, lease)| {
            tokio::time::sleep(std::time::Duration::from_millis(round * index as u64)).await;
            let fence = resource.enter(lease).await?;
            let entry = format!("{},", lease.token());
            fence.write(&(fence.read().await? + &entry)).await.map(|()| entry)
        });
        for result in join_all(updates).await {
            expected += &result.inspect_err(|error| assert!(error.is_stale(), "{error}")).unwrap_or_default();
        }
    }
    assert!(expected.ends_with("20,"), "{expected}");
    assert_eq!(resource.enter(&*writer(21).await).await.unwrap().read().await.unwrap(), expected);
}

async fn each_lock_has_its_own_fence(resource: &dyn Resource) {
    let locks = LockClient::new(MemoryBackend::new());
    let names = ["order/1", "order/2", "Order/1", "order=2F1", "order//1", "order/1/", "order/1.token", "..", "é {x}"];
    let mut leases = Vec::new();
    for name in names {
        leases.push(locks.lock(name).acquire().await.unwrap().lease());
    }
    let semaphore = locks.semaphore("order/1", 2);
    let permits = [semaphore.acquire().await.unwrap(), semaphore.acquire().await.unwrap()];
    leases.extend(permits.iter().map(|permit| permit.lease()));
    let mut fences = Vec::new();
    for lease in &leases {
        fences.push(resource.enter_for_lock(lease).await.unwrap());
    }

    // The tokens come from one counter, so each holder but the last would be stale at a shared fence.
    let next = locks.lock(names[0]).shared().acquire().await.unwrap();
    let reader = resource.enter_for_lock(&next).await.unwrap();
    assert!(matches!(reader.write("shared").await, Err(Error::ReadOnly)));
    for (fence, lease) in fences.iter().zip(&leases).skip(1) {
        fence.write("valid").await.unwrap_or_else(|error| panic!("{}: {error}", lease.name()));
    }
    let error = fences[0].write("stale").await.unwrap_err();
    let expected = format!("stale fencing token {}: the resource has seen token {}", leases[0].token(), next.token());
    assert_eq!([error.to_string(), format!("{error:?}")], [&*expected; 2]);
}

async fn a_fence_that_two_locks_share_says_so(resource: &dyn Resource) {
    let locks = LockClient::new(MemoryBackend::new());
    let first = locks.lock("shared/1").acquire().await.unwrap();
    let fence = resource.enter(&first).await.unwrap();
    resource.enter(&locks.lock("shared/2").acquire().await.unwrap()).await.unwrap();
    for error in [fence.write("valid").await.unwrap_err(), resource.enter(&first).await.err().unwrap()] {
        assert!(matches!(error, Error::Stale { may_be_other_lock: true, .. }), "{error}");
        assert!(format!("{error:?}").contains("if different locks share this fence"), "{error:?}");
    }
}

async fn permits_are_compared_only_within_a_slot(resource: &dyn Resource) {
    let semaphore = LockClient::new(MemoryBackend::new()).semaphore("gpu", 2);
    let kept = semaphore.acquire().await.unwrap();
    let kept_fence = resource.enter(&kept).await.unwrap();
    let mut holders = Vec::new();
    for _ in 0..3 {
        let permit = semaphore.acquire().await.unwrap();
        assert_eq!(permit.lease().slot(), Some(1 - kept.slot()));
        holders.push((permit.token().as_u64(), resource.enter(&permit).await.unwrap()));
        permit.finish().await.unwrap();
    }
    let [_, (old, old_fence), (new, new_fence)] = &holders[..] else { unreachable!() };
    assert!(kept.token().as_u64() < *new);
    kept_fence.write("a").await.unwrap();
    assert_eq!(stale(old_fence.write("stale").await), [*old, *new]);
    assert_eq!(new_fence.read().await.unwrap(), "a");
    new_fence.write("b").await.unwrap();

    // The token of an ordinary lock is separate, and keeps those of the slots.
    resource.enter(&*writer(100).await).await.unwrap();
    assert_eq!(kept_fence.read().await.unwrap(), "b");
    assert_eq!(stale(old_fence.read().await), [*old, *new]);
}
