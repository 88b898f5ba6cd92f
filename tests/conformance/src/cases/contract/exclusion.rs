//! Rule 1, mutual exclusion: while a grant is live, no other owner is granted the same name.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use lock_core::{Attempt, LockName};

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::ensure;

cases! { "1_exclusion":
    a_second_owner_is_refused_while_the_first_holds,
    two_owners_of_one_client_exclude_each_other,
    of_many_claims_at_once_no_two_are_granted,
    a_released_lock_can_be_had_at_once,
    names_that_are_almost_the_same_are_independent,
}

async fn a_second_owner_is_refused_while_the_first_holds(t: &Trial) {
    let mut first = t.contender();
    let mut second = t.contender();
    first.acquires().await;
    second.is_refused().await;
    first.extends().await;
    second.is_refused().await;
}

/// Field case A24: each acquisition has its own owner, even within one connection, session or client.
async fn two_owners_of_one_client_exclude_each_other(t: &Trial) {
    let mut first = t.contender();
    let mut second = first.sibling();
    first.acquires().await;
    second.is_refused().await;
    first.releases().await;
    second.acquires().await;
    first.extend_reports_lost().await;
}

/// At most one of many concurrent claims is granted.
async fn of_many_claims_at_once_no_two_are_granted(t: &Trial) {
    let clients: Vec<_> = (0..4).map(|_| t.contender()).collect();
    for round in 0..5 {
        let name = t.name_with(round);
        let has_holder = Arc::new(AtomicBool::new(false));
        let attempts = (0..16).map(|number| {
            let mut contender = clients[number % clients.len()].sibling_for(&name);
            let has_holder = Arc::clone(&has_holder);
            t.spawn_parallel(async move {
                if let Attempt::Granted(_) = contender.tries_to_acquire().await.response {
                    let is_second = has_holder.swap(true, Ordering::Relaxed);
                    ensure!(!is_second, "two of 16 concurrent claims were granted the same lock");
                }
            })
        });
        t.join_all(attempts).await;
    }
}

/// Another client can acquire the lock immediately after a release.
async fn a_released_lock_can_be_had_at_once(t: &Trial) {
    let (mut holder, mut next) = (t.contender(), t.contender());
    holder.acquires().await;
    for _ in 0..10 {
        next.is_refused().await;
        holder.releases().await;
        next.acquires().await;
        // Swap the roles. The previous holder uses a new claim.
        (next, holder) = (holder.sibling(), next);
    }
}

/// Field cases A27 and A41: names are compared in full and byte by byte, no matter how the service treats slashes,
/// prefixes, patterns, letter case and hashes.
async fn names_that_are_almost_the_same_are_independent(t: &Trial) {
    let (one, other) = (t.contender(), t.contender());
    let mut holders = Vec::new();
    // Acquire the locks sequentially, so that each one is requested while all earlier ones are held.
    for name in names_like(t.name().as_str(), t.capabilities().max_name_bytes) {
        let mut holder = one.sibling_for(&name);
        holder.acquires().await;
        holders.push(holder);
    }
    // The remaining steps run concurrently, since the first grant may expire soon.
    let refused = holders.iter().map(|holder| {
        let mut rival = other.sibling_for(holder.name());
        tokio::spawn(async move { rival.is_refused().await })
    });
    t.join_all(refused).await;
    let released = holders.into_iter().map(|holder| {
        let mut next = other.sibling_for(holder.name());
        tokio::spawn(async move {
            holder.releases().await;
            next.acquires().await;
            // Release the lock explicitly. The suite's cleanup finds only locks whose names start with the case's name,
            // and some of these names do not.
            next.releases().await;
        })
    });
    t.join_all(released).await;
}

/// Returns names that a service could confuse with `base`, or with each other.
fn names_like(base: &str, max_bytes: usize) -> Vec<LockName> {
    let suffixes = [
        "", " ", "/", "//", "/b", "//b", "b", ".", "/.", "/..", "%", "%2F", "%2f", "*", "?", "[a]", "{", "}", "{}",
        "{a}", ":", ":0", "\\", "'", "\"", "$x", "~", "\u{a0}", "\u{e9}", "e\u{301}", "e", "\u{5d0}", "🔒", "\u{ffff}",
        "\u{df}", "s", "ss", "+", "#", "#a", "&", ";", ",", "@", "_",
    ];
    // The first two strings have the same CRC-32. The last two have the same hash code in Java.
    let collisions = ["plumless", "buckeroo", "Aa", "BB"];
    let prefixes = ["/", " ", ".", "../", "{}", "file:///"];
    let longest = format!("{base}{}", "x".repeat(max_bytes - base.len()));
    let similar_to_longest = format!("{}y", &longest[1..]);
    let mut names =
        vec![base.to_uppercase(), format!("{{{base}}}"), longest[1..].to_owned(), similar_to_longest, longest];
    names.extend(suffixes.into_iter().chain(collisions).map(|suffix| format!("{base}{suffix}")));
    names.extend(prefixes.map(|prefix| format!("{prefix}{base}")));
    names
        .into_iter()
        .map(|name| LockName::new(name).expect("it is not too long and has no control character"))
        .collect()
}
