//! Cases for the contract's section on watermarks. Raising a watermark to 0 changes nothing, so the cases use that to
//! read one.
use lock_core::{Backend, ErrorKind, FencingToken, LockName, Restart};

use crate::suite::case::cases;
use crate::suite::failure::ensure;
use crate::trial::client_checks::ResultChecks;
use crate::{Network, Trial};

cases! { "watermarks":
    watermarks_are_unsupported_unless_declared since 5,
    a_watermark_only_increases since 5 needs Watermarks,
    the_highest_values_are_exact since 5 needs Watermarks,
    concurrent_raises_keep_the_maximum since 5 needs Watermarks,
    similar_names_have_separate_watermarks since 5 needs Watermarks,
    all_watermarks_are_listed since 6 needs Watermarks List,
    clearing_resets_only_that_watermark since 5 needs Watermarks,
    a_watermark_outlives_its_client_and_any_lease since 5 needs Watermarks,
    a_watermark_is_independent_of_its_lock since 5 needs Watermarks,
    a_watermark_without_a_response_is_not_zero since 5 needs Watermarks Link,
    a_watermark_survives_a_restart_as_declared since 5 needs Watermarks Restart,
}

/// Raises the case's watermark to `to` from a new client, and checks that the call returns `expected`. `when` describes
/// the situation for the failure message.
async fn check_raise(t: &Trial, to: u64, expected: u64, when: &str) {
    let value = t.raises_watermark(&t.open(), t.name(), to).await;
    ensure!(value == expected, "{when}, raising the watermark to {to} returned {value} instead of {expected}");
}

async fn watermarks_are_unsupported_unless_declared(t: &Trial) {
    if t.capabilities().has_watermarks {
        return check_raise(t, 0, 0, "before any write").await;
    }
    let backend = t.open();
    backend.raise_watermark(t.name(), 0).await.fails_with(ErrorKind::Unsupported);
    backend.clear_watermark(t.name()).await.fails_with(ErrorKind::Unsupported);
}

async fn a_watermark_only_increases(t: &Trial) {
    let backends = [t.open(), t.open()];
    let mut highest = 0;
    // These values expose a backend that compares them as text, where 9 would be above 10, and 100 below 20.
    for (to, backend) in [9, 0, 9, 10, 3, 0, 20, 100, 20, 0].into_iter().zip(backends.iter().cycle()) {
        highest = to.max(highest);
        let value = t.raises_watermark(backend, t.name(), to).await;
        ensure!(value == highest, "raising the watermark to {to} returned {value} instead of {highest}");
    }
}

async fn the_highest_values_are_exact(t: &Trial) {
    let backend = t.open();
    for to in [FencingToken::MAX.as_u64() - 1, FencingToken::MAX.as_u64()] {
        let values =
            [t.raises_watermark(&backend, t.name(), to).await, t.raises_watermark(&backend, t.name(), 0).await];
        ensure!(values == [to; 2], "raising the watermark to {to} and reading it returned {values:?}");
    }
}

async fn concurrent_raises_keep_the_maximum(t: &Trial) {
    const CLIENTS: u64 = 4;

    let backends = Vec::from_iter((0..CLIENTS).map(|_| t.open()));
    for round in 1..=10 {
        // Start the raise to the highest value first, so that a non-atomic raise to a lower value has a chance to
        // overwrite it.
        let highest = round * CLIENTS;
        let raises = backends.iter().zip((0..=highest).rev()).map(|(backend, to)| {
            let trial = t.clone();
            let backend = backend.clone();
            t.spawn_parallel(async move { (to, trial.raises_watermark(&backend, trial.name(), to).await) })
        });
        for (to, value) in t.join_all(raises).await {
            ensure!((to..=highest).contains(&value), "raising the watermark to {to} returned {value}");
        }
        let value = t.raises_watermark(&backends[0], t.name(), 0).await;
        ensure!(value == highest, "the watermark is {value} after concurrent raises up to {highest}");
    }
}

fn similar_names(t: &Trial) -> Vec<LockName> {
    let long = "é".repeat(200);
    let suffixes = ["", "a", "A", "/", "/a", "%2Fa", "/..", " ", "*", "{a}", "'", "🔒", &long, &format!("{long}a")];
    suffixes.map(|suffix| t.name_with(suffix)).into()
}

async fn similar_names_have_separate_watermarks(t: &Trial) {
    let backend = t.open();
    let names = similar_names(t);
    for is_write in [true, false] {
        for (name, expected) in names.iter().zip(1..) {
            let value = t.raises_watermark(&backend, name, if is_write { expected } else { 0 }).await;
            ensure!(value == expected, "the watermark {name:?} is {value} instead of {expected}");
        }
    }
}

async fn all_watermarks_are_listed(t: &Trial) {
    let backend = t.open();
    let mut names = similar_names(t);
    names.sort();
    for name in &names {
        t.raises_watermark(&backend, name, 7).await;
    }
    let (first_names, later_names) = names.split_at(4);
    for (mut after, expected) in [(None, names.as_slice()), (first_names.last().cloned(), later_names)] {
        let mut listed = Vec::new();
        loop {
            let page = t.retry_while_unavailable(|| backend.list_watermarks(after.as_ref())).await;
            listed.extend(page.items.into_iter().filter(|name| name.as_str().starts_with(t.name().as_str())));
            if page.next.is_none() {
                break;
            }
            ensure!(page.next > after, "the listing of watermarks did not advance after {after:?}");
            after = page.next;
        }
        ensure!(listed == expected, "expected the watermarks {expected:?}, got {listed:?}");
    }
}

async fn clearing_resets_only_that_watermark(t: &Trial) {
    let backend = t.open();
    let other = t.name_with("/other");
    t.retry_while_unavailable(|| backend.clear_watermark(t.name())).await;
    t.raises_watermark(&backend, t.name(), 7).await;
    t.raises_watermark(&backend, &other, 8).await;
    t.retry_while_unavailable(|| backend.clear_watermark(t.name())).await;
    check_raise(t, 0, 0, "after it was cleared").await;
    let values = [t.raises_watermark(&backend, t.name(), 2).await, t.raises_watermark(&backend, &other, 0).await];
    ensure!(values == [2, 8], "expected the watermarks [2, 8] after clearing the first one, got {values:?}");
}

async fn a_watermark_outlives_its_client_and_any_lease(t: &Trial) {
    let backend = t.open_unmanaged();
    t.raises_watermark(&backend, t.name(), 7).await;
    backend.close().await;
    let mut holder = t.contender().with_ttl(t.ttl());
    holder.acquires().await;
    holder.waits_for_expiry().await;
    check_raise(t, 0, 7, "after its client has closed and its lock has expired").await;
}

async fn a_watermark_is_independent_of_its_lock(t: &Trial) {
    let backend = t.open();
    t.raises_watermark(&backend, t.name(), 7).await;
    let holder = t.holder().await;
    ensure!(holder.is_none(), "a watermark is shown as the holder {holder:?}");
    if t.capabilities().can_list {
        let listed = t.retry_while_unavailable(|| backend.list(t.name().as_str(), None)).await.items;
        ensure!(listed.is_empty(), "a watermark is listed as {listed:?}");
    }
    let mut holder = t.contender();
    holder.acquires().await;
    t.retry_while_unavailable(|| backend.clear_watermark(t.name())).await;
    t.raises_watermark(&backend, t.name(), 8).await;
    holder.extends().await;
    holder.releases().await;
    if t.capabilities().can_force_release {
        holder.sibling().acquires().await;
        t.force_releases(None).await;
    }
    check_raise(t, 0, 8, "after its lock was released").await;
}

async fn a_watermark_without_a_response_is_not_zero(t: &Trial) {
    let (backend, link) = t.backend_over_link();
    let client = t.builder(backend.clone()).op_timeout(t.op_timeout()).build();
    t.close_client_at_end(&client);
    t.raises_watermark(&backend, t.name(), 7).await;
    link.set(Network::Refused);
    t.lock_of(&client).last_period().await.fails_with(ErrorKind::Unavailable);
    t.lock_of(&client).reset_period().await.fails_with(ErrorKind::Unavailable);
    link.set(Network::Healthy);
}

async fn a_watermark_survives_a_restart_as_declared(t: &Trial) {
    if t.capabilities().restart < Restart::TokensNoHolders {
        return check_raise(t, 7, 7, "on a service that may lose it").await;
    }
    t.raises_watermark(&t.open(), t.name(), 7).await;
    t.restart_service().await;
    check_raise(t, 0, 7, "after a restart").await;
}
