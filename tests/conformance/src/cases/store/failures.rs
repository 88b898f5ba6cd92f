//! A failure is an error, and affects no later call.
use std::pin::pin;
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::ErrorKind;
use lock_record::Kind;
use tokio::time::{sleep, timeout};

use super::sweep::{Sweep, reset_during};
use crate::Trial;
use crate::store::client::{describe, ensure_state, succeeded};
use crate::suite::case::cases;
use crate::suite::failure::{bail, ensure, too_slow};
use crate::suite::network::Network;
use crate::trial::hooks::UNDECLARED_HOOK;

cases! { "store":
    a_rejected_call_is_an_error since 8 needs RejectedClient,
    a_failed_read_is_not_a_missing_record since 8 needs StoreLink,
    a_failed_listing_is_not_a_short_one since 8 needs StoreLink,
    a_failed_write_is_not_resent_or_a_conflict since 8 needs StoreLink,
    a_dropped_call_does_not_affect_later_ones since 8 needs StoreLink,
    a_dead_connection_does_not_block_later_calls since 8 needs StoreLink,
}

const RULE: &str = "a failure must be an error, never a missing record or a conflict";

/// A sweep alternates between two kinds of reset: with and without an outage after it. With this many rounds per
/// delayed response, each response is hit by both kinds, even if a timer fires late.
const ROUNDS_PER_DELAY: u32 = 5;

async fn a_rejected_call_is_an_error(t: &Trial) {
    let client = t.store_client().await;
    let key = t.key("a");
    client.writes(&key, None).await;
    let rejected = (t.store_hooks().rejected.as_ref().expect(UNDECLARED_HOOK))();
    if let Ok(snapshot) = rejected.read(&key).await {
        bail!("{RULE}, but the read of a rejected client returned {}", describe(snapshot.stored.as_ref()));
    }
    if let Ok((_, listed)) = rejected.list(Kind::Lock, t.name().as_str()).await {
        bail!("{RULE}, but the listing of a rejected client returned {} records", listed.len());
    }
    let key = t.key("b");
    if let Ok(written) = rejected.write(&key, None, &client.record(&key)).await {
        let outcome = if written.is_some() { "succeeded" } else { "had a conflict" };
        bail!("{RULE}, but the write of a rejected client {outcome}");
    }
    rejected.close();
}

async fn a_failed_read_is_not_a_missing_record(t: &Trial) {
    let (client, link) = t.store_client_over_link().await;
    let key = t.key("a");
    let state = client.writes(&key, None).await;
    let mut sweep = Sweep::new(t, link, ROUNDS_PER_DELAY);
    while !sweep.is_done() {
        client.read_after_fault(&key).await;
        if let Ok(snapshot) = sweep.interrupt(client.store.read(&key)).await {
            ensure_state(snapshot.stored.as_ref(), Some(&state), RULE);
        }
    }
}

async fn a_failed_listing_is_not_a_short_one(t: &Trial) {
    let (client, link) = t.store_client_over_link().await;
    let key = t.key("a");
    let state = client.writes(&key, None).await;
    let mut sweep = Sweep::new(t, link, ROUNDS_PER_DELAY);
    while !sweep.is_done() {
        client.read_after_fault(&key).await;
        if let Ok((_, listed)) = sweep.interrupt(client.store.list(Kind::Lock, t.name().as_str())).await {
            ensure!(listed.iter().any(|it| it.record == state.record), "{RULE}, but a listing lacks a held lock");
        }
    }
}

/// This case exposes a store that resends a write whose response was lost. The resent write would find the record that
/// the first one stored, and report a conflict.
async fn a_failed_write_is_not_resent_or_a_conflict(t: &Trial) {
    let direct = t.store_client().await;
    let (client, link) = t.store_client_over_link().await;
    client.writes(&t.key("first"), None).await;
    let delay = t.op_timeout() / 3;
    for outage in [Duration::ZERO, delay] {
        let key = t.key(outage.as_millis());
        for what in ["creation", "replacement"] {
            let before = client.read_after_fault(&key).await;
            let record = client.record(&key);
            link.set(Network::Slow(delay));
            let mut write = pin!(client.store.write(&key, before.as_ref().map(|state| &state.version), &record));
            let is_stored = async {
                while !direct.read(&key).await.stored.is_some_and(|state| state.record.as_ref() == Ok(&record)) {
                    sleep(Duration::from_millis(10)).await;
                }
            };
            tokio::select! {
                biased;
                result = &mut write => {
                    ensure!(succeeded(result).is_some(), "a {what} over the current state had a conflict");
                    too_slow("the response to a write arrived before another client had seen its record");
                }
                () = is_stored => {}
            }
            match reset_during(&link, outage, write).await {
                Ok(Some(_)) => {}
                Ok(None) => bail!("{RULE}, and a write must not be resent, but an interrupted {what} had a conflict"),
                Err(error) => ensure!(
                    error.kind() == ErrorKind::Unavailable && !error.had_no_effect(),
                    "an unknown outcome must be Unavailable, and not without effect, but a {what} returned {error:?}"
                ),
            }
        }
    }
}

/// This case exposes a store that reuses a connection on which a response is still outstanding. The next call would
/// receive that response.
async fn a_dropped_call_does_not_affect_later_ones(t: &Trial) {
    let (client, link) = t.store_client_over_link().await;
    let [dropped, next] = [t.key("dropped"), t.key("next")];
    client.writes(&dropped, None).await;
    let state = client.writes(&next, None).await;
    let mut sweep = Sweep::new(t, link, ROUNDS_PER_DELAY);
    while !sweep.is_done() {
        let read_and_write = async {
            let version = client.store.read(&dropped).await?.stored.map(|state| state.version);
            client.store.write(&dropped, version.as_ref(), &client.record(&dropped)).await
        };
        sweep.delay_and_run(read_and_write).await;
        sweep.link.set(Network::Healthy);
        let read = client.read_after_fault(&next).await;
        ensure_state(read.as_ref(), Some(&state), "a dropped call must not affect a later one");
    }
}

/// The connections die silently: first while they are idle, and in later rounds during each request of a call in turn.
/// The client drops the interrupted calls.
async fn a_dead_connection_does_not_block_later_calls(t: &Trial) {
    let (client, link) = t.store_client_over_link().await;
    let key = t.key("a");
    let state = client.writes(&key, None).await;
    // Each read below gets slightly longer than this timeout, so that the store's own timeout elapses first, if it has
    // one.
    client.set_timeout(t.op_timeout());
    let read = async || match timeout(t.op_timeout() * 5 / 4, client.store.read(&key)).await {
        Ok(Ok(snapshot)) => Some(snapshot),
        // The read failed or timed out.
        _ => None,
    };
    // Makes 32 concurrent reads, as many as a backend makes by default, and returns the snapshots of those that
    // succeed.
    let reads = async || Vec::from_iter(join_all((0..32).map(|_| read())).await.into_iter().flatten());
    let mut sweep = Sweep::new(t, link, 2);
    while !sweep.is_done() {
        reads().await;
        sweep.delay_and_run(async { Ok(reads().await) }).await;
        sweep.link.set(Network::Forgotten);
        let retries = async {
            loop {
                let snapshots = reads().await;
                if !snapshots.is_empty() {
                    return snapshots;
                }
                sleep(t.ttl() / 10).await;
            }
        };
        let limit = t.wait_limit();
        let recovered = timeout(limit, retries).await;
        sweep.link.set(Network::Healthy);
        let Ok(snapshots) = recovered else {
            bail!("a dead connection must not block later calls, but no read succeeded in {limit:?}");
        };
        for snapshot in &snapshots {
            ensure_state(snapshot.stored.as_ref(), Some(&state), RULE);
        }
    }
}
