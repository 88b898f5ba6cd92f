//! Readers exclude writers, but do not exclude each other. Each reader has its own grant.
use std::sync::{Arc, Mutex};

use lock_core::internal::lock;
use lock_core::{Attempt, FencingToken, Mode};
use tokio::time::sleep;

use crate::cases::contract::min_lifetime::{connected_rival, ensure_held_until_expiry};
use crate::cases::contract::resurrection::release_overtakes_a_request;
use crate::suite::case::cases;
use crate::suite::failure::ensure;
use crate::{Contender, Trial};

cases! { "shared_holding":
    a_reader_and_a_writer_exclude_each_other since 4 needs Shared,
    concurrent_readers_are_all_granted since 4 needs Shared,
    of_concurrent_claims_no_conflicting_two_are_granted since 4 needs Shared,
    the_lock_is_held_until_the_last_reader_leaves since 4 needs Shared,
    a_late_release_leaves_the_next_holder_alone since 4 needs Shared,
    a_short_ttl_does_not_shorten_other_readers since 4 needs Shared,
    a_reader_expires_while_another_is_extended since 4 needs Shared,
    a_released_reader_does_not_prolong_the_lock since 4 needs Shared,
    a_retry_finds_the_readers_own_grant since 4 needs Shared,
    a_force_released_reader_stays_ended since 4 needs Shared ForceRelease,
    a_delayed_request_does_not_land_after_the_release since 4 needs Shared Link,
    tokens_increase_between_conflicting_grants since 4 needs Shared,
}

async fn a_reader_and_a_writer_exclude_each_other(t: &Trial) {
    let client = t.contender();
    for mut writer in [t.contender(), client.sibling()] {
        let mut reader = client.sibling().shared();
        reader.acquires().await;
        writer.is_refused().await;
        reader.extends().await;
        writer.is_refused().await;
        reader.releases().await;
        writer.acquires().await;
        reader.extend_reports_lost().await;
        client.sibling().shared().is_refused().await;
        writer.releases().await;
    }
}

async fn concurrent_readers_are_all_granted(t: &Trial) {
    let clients = [t.contender(), t.contender()];
    let readers = (0..8).map(|number| {
        let reader = clients[number % 2].sibling().shared();
        let mut reader = if number < 4 { reader.queueing() } else { reader };
        t.spawn_parallel(async move {
            reader.acquires().await;
            reader
        })
    });
    for mut reader in t.join_all(readers).await {
        reader.extends().await;
    }
}

async fn of_concurrent_claims_no_conflicting_two_are_granted(t: &Trial) {
    let clients = [t.contender(), t.contender(), t.contender()];
    for round in 0..4 {
        let name = t.name_with(round);
        let grants = Arc::new(Mutex::new(Vec::new()));
        let claims = (0..8).map(|number| {
            let grants = Arc::clone(&grants);
            let contender = clients[number % 3].sibling_for(&name);
            let is_writer = number % 4 == round;
            let mut contender = if is_writer { contender } else { contender.shared() };
            t.spawn_parallel(async move {
                if matches!(contender.tries_to_acquire().await.response, Attempt::Granted(_)) {
                    let mut modes = lock(&grants);
                    modes.push(contender.claim().mode);
                    ensure!(modes.len() == 1 || !modes.contains(&Mode::Exclusive), "concurrent grants: {modes:?}");
                }
            })
        });
        t.join_all(claims).await;
    }
}

async fn the_lock_is_held_until_the_last_reader_leaves(t: &Trial) {
    let (one, other) = (t.contender(), t.contender());
    for order in [[0, 1, 2], [2, 0, 1]] {
        let mut readers = [one.sibling(), other.sibling(), one.sibling()].map(Contender::shared);
        for reader in &mut readers {
            reader.acquires().await;
        }
        let mut writer = other.sibling();
        for index in order {
            writer.is_refused().await;
            readers[index].extends().await;
            readers[index].releases().await;
            readers[index].extend_reports_lost().await;
            readers[index].release_reports_not_held().await;
        }
        writer.acquires().await;
        writer.releases().await;
    }
}

async fn a_late_release_leaves_the_next_holder_alone(t: &Trial) {
    let mut reader = t.contender().shared().with_ttl(t.ttl());
    reader.acquires().await;
    reader.waits_for_expiry().await;
    let mut writer = t.contender();
    writer.acquires().await;
    reader.extend_reports_lost().await;
    reader.release_reports_not_held().await;
    writer.extends().await;
    writer.releases().await;

    let mut next = writer.sibling().shared();
    next.acquires().await;
    writer.release_reports_not_held().await;
    reader.release_reports_not_held().await;
    next.extends().await;
}

async fn a_short_ttl_does_not_shorten_other_readers(t: &Trial) {
    let mut longer = t.contender().shared().with_ttl((t.ttl() * 3).min(t.capabilities().ttl_max)).connected().await;
    let mut shorter = t.contender().shared().with_ttl(t.ttl()).connected().await;
    let mut brief = shorter.sibling().shared().with_ttl(t.ttl());
    let rival = connected_rival(t).await;
    longer.acquires().await;
    shorter.acquires().await;
    shorter.extends().await;
    brief.acquires().await;
    brief.releases().await;
    ensure_held_until_expiry(t, &longer, rival).await;
}

async fn a_reader_expires_while_another_is_extended(t: &Trial) {
    let mut idle = t.contender().shared().with_ttl(t.ttl()).connected().await;
    let mut active = t.contender().shared();
    active.acquires().await;
    idle.acquires().await;
    tokio::select! {
        () = idle.waits_for_expiry() => {}
        () = async {
            loop {
                active.extends().await;
                sleep(t.ttl() / 3).await;
            }
        } => {}
    }
    idle.extend_reports_lost().await;
    active.releases().await;
    t.contender().acquires().await;
}

async fn a_released_reader_does_not_prolong_the_lock(t: &Trial) {
    let mut idle = t.contender().shared().with_ttl(t.ttl());
    let mut longer = t.contender().shared();
    longer.acquires().await;
    idle.acquires().await;
    longer.releases().await;
    idle.waits_for_expiry().await;
    t.contender().acquires().await;
}

/// A reader's retry finds its own grant even behind a waiting writer, which would block a new reader.
async fn a_retry_finds_the_readers_own_grant(t: &Trial) {
    let mut reader = t.contender().shared();
    let mut writer = t.contender().queueing();
    reader.loses_acquire_response().await;
    writer.is_refused().await;
    let first = reader.acquires().await.token;
    let second = reader.acquires().await.token;
    ensure!(first == second, "a retry changed the fencing token of {reader} from {first} to {second}");
    reader.releases().await;
    writer.acquires().await;
}

async fn a_force_released_reader_stays_ended(t: &Trial) {
    let mut readers = [t.contender(), t.contender()].map(Contender::shared);
    for reader in &mut readers {
        reader.acquires().await;
    }
    t.force_releases(None).await;
    let [first, second] = &mut readers;
    first.extend_reports_lost().await;
    let mut next = t.contender().shared();
    next.acquires().await;
    second.extend_reports_lost().await;
    next.releases().await;
    t.contender().acquires().await;
}

async fn a_delayed_request_does_not_land_after_the_release(t: &Trial) {
    release_overtakes_a_request(t, Contender::shared).await;
}

async fn tokens_increase_between_conflicting_grants(t: &Trial) {
    let (one, other) = (t.contender(), t.contender());
    let mut highest: Option<FencingToken> = None;
    // A round with zero readers has one writer instead.
    for reader_count in [0, 2, 0, 0, 3, 0] {
        let earlier = highest;
        let mut holders =
            Vec::from_iter([&one, &other, &one][..reader_count].iter().map(|client| client.sibling().shared()));
        if reader_count == 0 {
            holders.push(other.sibling());
        }
        for holder in &mut holders {
            let token = holder.acquires().await.token;
            ensure!(Some(token) > earlier, "{holder} was granted token {token} after a conflicting {earlier:?}");
            highest = highest.max(Some(token));
        }
        // Release the highest token first. That exposes a backend that derives the next token from the last holder to
        // leave.
        holders.sort_by_key(|holder| holder.claim().token);
        for holder in holders.iter().rev() {
            holder.releases().await;
        }
    }
}
