//! Looking shows what is there, and changes nothing.
use std::time::Duration;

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

/// What a service can't tell is not shown; what is shown is true.
async fn a_holder_is_shown_with_what_it_said_of_itself(t: &Trial) {
    let lock = t.lock().label("the conformance suite");
    ensure!(lock.inspect().await.succeeds().is_none(), "a lock that was never acquired has a holder");
    let guard = lock.acquires().await;
    let Some(holder) = t.lock().inspect().await.succeeds() else {
        bail!("inspect reports no holder for {guard:?}");
    };
    ensure!(holder.name == *guard.name(), "inspect reports the lock {:?} as {:?}", guard.name(), holder.name);
    ensure!(!holder.owner.is_empty(), "the holder has no owner: {holder:?}");
    ensure!(
        holder.token.is_none_or(|token| token == guard.token()),
        "inspect reports the wrong token for {guard:?}: {holder:?}"
    );
    let label = holder.label.as_deref();
    ensure!(label.is_none_or(|label| label == "the conformance suite"), "inspect reports the wrong label: {label:?}");
    ensure!(holder.pid.is_none_or(|pid| pid == std::process::id()), "inspect reports the wrong PID: {:?}", holder.pid);
}

async fn what_is_left_is_shown_and_falls(t: &Trial) {
    let mut first = t.contender();
    let granted = first.acquires().await.ttl;
    let before = t.holder().await.and_then(|holder| holder.remaining);
    sleep(A_SECOND).await;
    let after = t.holder().await.and_then(|holder| holder.remaining);
    let most = t.capabilities().longest_life(granted) + A_SECOND;
    ensure!(
        before.is_none_or(|left| left <= most),
        "{granted:?} was granted, but inspect reports {before:?} remaining"
    );
    ensure!(before.is_none() || after < before, "the remaining time did not decrease: {before:?}, then {after:?}");
}

/// A bit more than a second, since some services tell what is left in whole seconds.
const A_SECOND: Duration = Duration::from_millis(1100);

/// Nobody can wait for its end: a service that keeps less than it promised shows that, if it shows anything.
async fn what_is_left_of_the_longest_ttl_is_shown(t: &Trial) {
    let mut holder = t.contender().with_ttl(t.capabilities().ttl_max);
    holder.acquires().await;
    what_is_shown_to_be_left_is_as_promised(t, &holder).await;
    holder.releases().await;
}

async fn what_is_left_after_an_extension_is_shown(t: &Trial) {
    let mut holder = t.contender().with_ttl(t.long_ttl() / 4);
    holder.acquires().await;
    holder = holder.with_ttl(t.long_ttl());
    holder.extends().await;
    what_is_shown_to_be_left_is_as_promised(t, &holder).await;
}

async fn what_is_shown_to_be_left_is_as_promised(t: &Trial, holder: &Contender) {
    let asked = t.clock().now();
    let left = t.holder().await.and_then(|holder| holder.remaining);
    let promised = holder.valid_until().since(asked);
    let passed = t.clock().now().since(asked);
    ensure!(
        left.is_none_or(|left| left + passed + A_SECOND >= promised),
        "{holder} is guaranteed {promised:?}, but inspect reports only {left:?} remaining"
    );
}

/// The prefix is text: a service's patterns and separators mean nothing in it.
async fn held_locks_are_listed_in_the_order_of_their_names(t: &Trial) {
    let client = t.client();
    let mut guards = Vec::new();
    for end in ["*b", "*", "*a", "*/", "x", "", "?b"] {
        let name = t.name_with(end);
        guards.push(client.lock(name.as_str()).ttl(t.long_ttl()).acquires().await);
    }
    client.lock(t.name_with("*free").as_str()).ttl(t.long_ttl()).acquires_and_releases().await;
    let listed = t.client().list(t.name_with("*").as_str()).await.succeeds();
    let listed: Vec<_> = listed.into_iter().map(|holder| holder.name).collect();
    let expected = ["*", "*/", "*a", "*b"].map(|end| t.name_with(end));
    ensure!(listed == expected, "expected list with a prefix to return {expected:?}, got {listed:?}");
}

/// Neither by a language's letters or accents, nor by the halves of a character.
async fn names_are_listed_in_the_order_of_their_bytes(t: &Trial) {
    let one = t.contender();
    let names = ["B", "Z", "_", "a", "b", "z", "\u{e9}", "\u{ffff}", "🔒"].map(|end| t.name_with(end));
    for name in &names {
        one.sibling_for(name).acquires().await;
    }
    let listed = names_listed(t).await;
    ensure!(listed == names, "expected list to return {names:?}, got {listed:?}");
}

async fn many_held_locks_are_all_listed(t: &Trial) {
    let (one, many) = (t.contender(), t.capped_count(300));
    let acquired = (0..many).map(|number| {
        let mut holder = one.sibling_for(&t.name_with(format_args!("/{number}")));
        tokio::spawn(async move {
            holder.acquires().await;
            holder.valid_until()
        })
    });
    let first_ends = t.join_all(acquired).await.into_iter().min();
    let listed = names_listed(t).await.len();
    if listed < many && first_ends.is_some_and(|end| end <= t.clock().now()) {
        too_slow("the first lease expired before all locks were listed");
    }
    ensure!(listed == many, "{many} locks are held, but list returned {listed}");
}

async fn waiters_are_listed_unless_that_is_unsupported(t: &Trial) {
    let guard = t.lock().acquires().await;
    let observer = t.lock();
    let waiters = match observer.waiters().await {
        // A service may also work without the permissions for its queue.
        Err(error) if matches!(error.kind(), ErrorKind::Unsupported | ErrorKind::Denied) => return,
        waiters => waiters.succeeds(),
    };
    ensure!(waiters.is_empty(), "no client waits for {guard:?}, but the queue has {waiters:?}");
    let has_length = async |length: usize| {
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
    has_length(1).await;
    let second = start("second");
    let waiters = has_length(2).await;
    for (waiter, label) in waiters.iter().zip(["first", "second"]) {
        let is_right = waiter.mode == Mode::Exclusive && waiter.label.as_deref().is_none_or(|shown| shown == label);
        ensure!(is_right, "expected the {label} waiter, got {waiter:?}");
    }
    for waiting in [first, second] {
        waiting.abort();
    }
    has_length(0).await;
}

async fn what_ran_out_is_not_listed(t: &Trial) {
    let mut first = t.contender().with_ttl(t.ttl());
    first.acquires().await;
    first.waits_for_expiry().await;
    let listed = names_listed(t).await;
    ensure!(listed.is_empty(), "the lease of {first} expired, but list returned {listed:?}");
}

/// The held locks among those that the case names.
async fn names_listed(t: &Trial) -> Vec<LockName> {
    let listed = t.client().list(t.name().as_str()).await.succeeds();
    listed.into_iter().map(|holder| holder.name).collect()
}

async fn a_listing_goes_on_after_a_name(t: &Trial) {
    let (one, backend) = (t.contender(), t.open());
    let names: Vec<_> = (0..5).map(|number| t.name_with(format_args!("/{number}"))).collect();
    for name in &names {
        one.sibling_for(name).acquires().await;
    }
    let (mut listed, mut after) = (Vec::new(), Some(names[1].clone()));
    while let Some(name) = after {
        let page = backend.list(t.name().as_str(), Some(&name)).await.succeeds();
        listed.extend(page.items.into_iter().map(|holder| holder.name));
        after = page.next;
    }
    ensure!(listed == names[2..], "expected list after {:?} to return {:?}, got {listed:?}", names[1], &names[2..]);
}
