//! `inspect`, `list` and `queued_claims` report the current state, and change nothing.
use std::time::Duration;

use futures_util::{StreamExt, stream};
use lock_core::{Backend, ErrorKind, LockName, Mode};
use tokio::time::sleep;

use crate::suite::case::cases;
use crate::suite::failure::{bail, ensure, too_slow};
use crate::trial::client_checks::{LockChecks, ResultChecks};
use crate::{Contender, Trial};

cases! { "looking":
    a_holder_is_shown_with_what_it_said_of_itself,
    what_is_left_is_shown_and_falls,
    what_is_left_of_the_longest_ttl_is_shown,
    what_is_left_after_an_extension_is_shown needs TtlChange,
    held_locks_are_listed_in_the_order_of_their_names needs List,
    names_are_listed_in_the_order_of_their_bytes needs List,
    many_held_locks_are_all_listed needs List,
    what_ran_out_is_not_listed needs List,
    a_listing_goes_on_after_a_name needs List,
    waiters_are_listed_unless_that_is_unsupported since 7,
}

/// `inspect` returns the holder's metadata. A service may omit a field, but every field that it reports is correct.
async fn a_holder_is_shown_with_what_it_said_of_itself(t: &Trial) {
    let lock = t.lock().label("the conformance suite");
    ensure!(lock.inspect().await.succeeds().is_none(), "a lock that was never acquired has a holder");
    let guard = lock.acquires().await;
    let Some(holder) = t.lock().inspect().await.succeeds() else {
        bail!("inspect reports no holder for {guard:?}");
    };
    ensure!(holder.name == *guard.name(), "inspect reports the lock {:?} as {:?}", guard.name(), holder.name);
    ensure!(!holder.owner.is_empty(), "the holder has no owner: {holder:?}");
    let is_correct = holder.token.is_none_or(|token| token == guard.token());
    ensure!(is_correct, "inspect reports the wrong token for {guard:?}: {holder:?}");
    let label = holder.label.as_deref();
    ensure!(label.is_none_or(|label| label == "the conformance suite"), "inspect reports the wrong label: {label:?}");
    ensure!(holder.pid.is_none_or(|pid| pid == std::process::id()), "inspect reports the wrong PID: {:?}", holder.pid);
}

/// The reported remaining time is within the grant's TTL, and decreases.
async fn what_is_left_is_shown_and_falls(t: &Trial) {
    let mut first = t.contender();
    let granted = first.acquires().await.ttl;
    let before = t.holder().await.and_then(|holder| holder.remaining);
    sleep(OVER_A_SECOND).await;
    let after = t.holder().await.and_then(|holder| holder.remaining);
    let max_left = t.capabilities().longest_life(granted) + OVER_A_SECOND;
    ensure!(
        before.is_none_or(|left| left <= max_left),
        "{granted:?} was granted, but inspect reports {before:?} remaining"
    );
    ensure!(before.is_none() || after < before, "the remaining time did not decrease: {before:?}, then {after:?}");
}

/// Slightly more than a second, since some services report the remaining time in whole seconds.
const OVER_A_SECOND: Duration = Duration::from_millis(1100);

/// The case cannot wait for the maximum TTL to expire. Instead, it checks that the remaining time that `inspect`
/// reports, if any, covers the TTL that the acquire returned.
async fn what_is_left_of_the_longest_ttl_is_shown(t: &Trial) {
    let mut holder = t.contender().with_ttl(t.capabilities().ttl_max);
    holder.acquires().await;
    ensure_remaining_covers_lease(t, &holder).await;
    holder.releases().await;
}

async fn what_is_left_after_an_extension_is_shown(t: &Trial) {
    let mut holder = t.contender().with_ttl(t.long_ttl() / 4);
    holder.acquires().await;
    holder = holder.with_ttl(t.long_ttl());
    holder.extends().await;
    ensure_remaining_covers_lease(t, &holder).await;
}

async fn ensure_remaining_covers_lease(t: &Trial, holder: &Contender) {
    let sent = t.clock().now();
    let left = t.holder().await.and_then(|holder| holder.remaining);
    let guaranteed = holder.valid_until().since(sent);
    let elapsed = t.clock().now().since(sent);
    let is_enough = left.is_none_or(|left| left + elapsed + OVER_A_SECOND >= guaranteed);
    ensure!(is_enough, "{holder} is guaranteed {guaranteed:?}, but inspect reports only {left:?} remaining");
}

/// `list` returns the held locks in the order of their names. It treats its prefix as literal text, even if the prefix
/// contains the service's wildcards or separators.
async fn held_locks_are_listed_in_the_order_of_their_names(t: &Trial) {
    let client = t.client();
    let mut guards = Vec::new();
    for suffix in ["*b", "*", "*a", "*/", "x", "", "?b"] {
        let name = t.name_with(suffix);
        guards.push(client.lock(name.as_str()).ttl(t.long_ttl()).acquires().await);
    }
    client.lock(t.name_with("*free").as_str()).ttl(t.long_ttl()).acquires_and_releases().await;
    let listed = t.client().list(t.name_with("*").as_str()).await.succeeds();
    let listed: Vec<_> = listed.into_iter().map(|holder| holder.name).collect();
    let expected = ["*", "*/", "*a", "*b"].map(|suffix| t.name_with(suffix));
    ensure!(listed == expected, "expected list with a prefix to return {expected:?}, got {listed:?}");
}

/// The order is that of the UTF-8 bytes, not that of a locale's collation or of UTF-16 code units.
async fn names_are_listed_in_the_order_of_their_bytes(t: &Trial) {
    let one = t.contender();
    let names = ["B", "Z", "_", "a", "b", "z", "\u{e9}", "\u{ffff}", "🔒"].map(|suffix| t.name_with(suffix));
    for name in &names {
        one.sibling_for(name).acquires().await;
    }
    let listed = listed_names(t).await;
    ensure!(listed == names, "expected list to return {names:?}, got {listed:?}");
}

async fn many_held_locks_are_all_listed(t: &Trial) {
    let one = t.contender();
    let count = t.capped_count(300);
    let acquires = stream::iter(0..count).map(|number| {
        let mut holder = one.sibling_for(&t.name_with(format_args!("/{number}")));
        async move {
            holder.acquires().await;
            holder.valid_until()
        }
    });
    // A busy service cannot grant all locks within the backend's request timeout, which the time scale does not change.
    let expiries: Vec<_> = acquires.buffer_unordered(16).collect().await;
    let first_expiry = expiries.into_iter().min();
    let listed = listed_names(t).await.len();
    if listed < count && first_expiry.is_some_and(|expiry| expiry <= t.clock().now()) {
        too_slow("the first lease expired before all locks were listed");
    }
    ensure!(listed == count, "{count} locks are held, but list returned {listed}");
}

async fn waiters_are_listed_unless_that_is_unsupported(t: &Trial) {
    let guard = t.lock().acquires().await;
    let observer = t.lock();
    let waiters = match observer.waiters().await {
        // `Denied` is allowed too, because a client can use locks without having permission to read the service's
        // queue.
        Err(error) if matches!(error.kind(), ErrorKind::Unsupported | ErrorKind::Denied) => return,
        waiters => waiters.succeeds(),
    };
    ensure!(waiters.is_empty(), "no client waits for {guard:?}, but the queue has {waiters:?}");
    let wait_for_queue_length = async |length: usize| {
        let deadline = t.clock().now() + t.wait_limit();
        loop {
            let waiters = observer.waiters().await.succeeds();
            if waiters.len() == length {
                return waiters;
            }
            ensure!(t.clock().now() < deadline, "{length} clients wait, but the queue has {waiters:?}");
            sleep(t.ttl() / 10).await;
        }
    };
    let start = |label: &str| tokio::spawn(t.lock().label(label).wait(t.wait_limit() * 4).acquire());
    let first = start("first");
    wait_for_queue_length(1).await;
    let second = start("second");
    let waiters = wait_for_queue_length(2).await;
    for (waiter, label) in waiters.iter().zip(["first", "second"]) {
        let is_right = waiter.mode == Mode::Exclusive && waiter.label.as_deref().is_none_or(|shown| shown == label);
        ensure!(is_right, "expected the {label} waiter, got {waiter:?}");
    }
    for waiting in [first, second] {
        waiting.abort();
    }
    wait_for_queue_length(0).await;
}

/// An expired lock is not listed.
async fn what_ran_out_is_not_listed(t: &Trial) {
    let mut first = t.contender().with_ttl(t.ttl());
    first.acquires().await;
    first.waits_for_expiry().await;
    let listed = listed_names(t).await;
    ensure!(listed.is_empty(), "the lease of {first} expired, but list returned {listed:?}");
}

/// Lists the held locks whose names start with the case's name.
async fn listed_names(t: &Trial) -> Vec<LockName> {
    let listed = t.client().list(t.name().as_str()).await.succeeds();
    listed.into_iter().map(|holder| holder.name).collect()
}

/// A listing resumes after the given name, and does not include it.
async fn a_listing_goes_on_after_a_name(t: &Trial) {
    let one = t.contender();
    let backend = t.open();
    let names: Vec<_> = (0..5).map(|number| t.name_with(format_args!("/{number}"))).collect();
    for name in &names {
        one.sibling_for(name).acquires().await;
    }
    let mut listed = Vec::new();
    let mut after = Some(names[1].clone());
    while let Some(name) = after {
        let page = backend.list(t.name().as_str(), Some(&name)).await.succeeds();
        listed.extend(page.items.into_iter().map(|holder| holder.name));
        after = page.next;
    }
    ensure!(listed == names[2..], "expected list after {:?} to return {:?}, got {listed:?}", names[1], &names[2..]);
}
