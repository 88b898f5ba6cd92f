//! A write is conditional, atomic and durable.
use futures_util::future::join_all;
use lock_record::Key;

use crate::Trial;
use crate::store::client::{describe, ensure_state};
use crate::store::erased::State;
use crate::suite::case::cases;
use crate::suite::failure::ensure;

cases! { "store":
    a_creation_over_a_record_is_a_conflict since 8,
    a_write_with_a_stale_version_is_a_conflict since 8,
    racing_creations_have_one_winner since 8,
    racing_replacements_have_one_winner since 8,
    revisions_increase_with_each_write since 8 needs Revisions,
    a_write_survives_a_restart since 8 needs Durability Restart,
}

const RACES: usize = 40;
const RACERS: usize = 4;

async fn a_creation_over_a_record_is_a_conflict(t: &Trial) {
    const RULE: &str = "a write without a version must be a conflict if the record exists";

    let clients = [t.store_client().await, t.store_client().await];
    let key = t.key("a");
    let state = clients[0].writes(&key, None).await;
    for client in &clients {
        ensure!(client.tries_to_write(&key, None).await.is_none(), "{RULE}, but it succeeded");
        client.reads(&key, Some(&state), RULE).await;
    }
}

/// The records that this case writes differ only in their nonces. The case therefore also exposes a store that derives
/// its versions from the rest of the content.
async fn a_write_with_a_stale_version_is_a_conflict(t: &Trial) {
    const RULE: &str = "a write with the version of an earlier state must be a conflict";

    let clients = [t.store_client().await, t.store_client().await];
    let key = t.key("a");
    let [one, other] = &clients;
    let mut history = vec![one.writes(&key, None).await];
    for writer in [one, other, one, other] {
        let read = writer.read(&key).await.stored;
        let current = writer.writes(&key, read.as_ref()).await;
        for stale in &history {
            let written = one.tries_to_write(&key, Some(stale)).await;
            ensure!(written.is_none(), "{RULE}, but one over {} succeeded", describe(Some(stale)));
        }
        history.extend(one.reads(&key, Some(&current), RULE).await);
    }
}

async fn racing_creations_have_one_winner(t: &Trial) {
    race(t, "creations", |number| t.key(number)).await;
}

async fn racing_replacements_have_one_winner(t: &Trial) {
    t.store_client().await.writes(&t.key("a"), None).await;
    race(t, "replacements", |_| t.key("a")).await;
}

/// In each race, all clients read the record, and then try to replace that state concurrently. At most one write may
/// succeed, and a server is allowed to reject all writes of a race.
async fn race(t: &Trial, what: &str, key_of: impl Fn(usize) -> Key) {
    let clients = join_all((0..RACERS).map(|_| t.store_client())).await;
    let mut has_winner = false;
    for key in &Vec::from_iter((0..RACES).map(key_of)) {
        let before = join_all(clients.iter().map(async |client| client.read(key).await.stored)).await;
        let writes = clients.iter().zip(&before).map(|(client, state)| client.races_to_write(key, state.as_ref()));
        let results = join_all(writes).await;
        let all_outcomes_are_known = results.iter().all(Result::is_ok);
        let known_outcomes = results.into_iter().filter_map(Result::ok);
        // The outcome of a conflict is `None`, which `flatten` skips.
        let winners: Vec<State> = known_outcomes.flatten().collect();
        ensure!(winners.len() <= 1, "a write must be atomic, but {} concurrent {what} succeeded", winners.len());
        has_winner |= !winners.is_empty();
        if all_outcomes_are_known || !winners.is_empty() {
            let expected = winners.first().or(before[0].as_ref());
            clients[0].reads(key, expected, "a write must be atomic, and have no effect after a conflict").await;
        }
    }
    ensure!(has_winner, "none of the concurrent {what} succeeded, in {RACES} races");
}

async fn revisions_increase_with_each_write(t: &Trial) {
    let client = t.store_client().await;
    let key = t.key("a");
    let mut state = None;
    let mut last = None;
    for number in 1..=6 {
        let written = client.writes(&key, state.as_ref()).await;
        let revision = written.revision;
        ensure!(revision > last, "a revision must increase, even across a deletion: got {revision:?} after {last:?}");
        let read = client.read(&key).await.stored.and_then(|state| state.revision);
        ensure!(read == revision, "a read must return the revision of the last write, {revision:?}, but got {read:?}");
        last = revision;
        if number == 3 && client.store.properties().can_delete {
            client.delete(&key, &written).await;
            state = None;
        } else {
            state = Some(written);
        }
    }
}

async fn a_write_survives_a_restart(t: &Trial) {
    let client = t.store_client().await;
    let key = t.key("a");
    let created = client.writes(&key, None).await;
    let replaced = client.writes(&key, Some(&created)).await;
    t.restart_service().await;
    let state = client.read_after_fault(&key).await;
    ensure_state(state.as_ref(), Some(&replaced), "a write must be durable when it returns");
}
