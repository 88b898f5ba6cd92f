//! A failure is an error, and affects no later call.
use std::pin::pin;
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{ErrorKind, Result};
use lock_record::Kind;
use tokio::time::{sleep, timeout};

use crate::Trial;
use crate::store::client::{describe, ensure_state};
use crate::suite::case::cases;
use crate::suite::failure::{bail, ensure};
use crate::suite::network::{Link, Network};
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
        bail!("{RULE}, but the write of a rejected client {}", written.map_or("had a conflict", |_| "succeeded"));
    }
    rejected.close();
}

async fn a_failed_read_is_not_a_missing_record(t: &Trial) {
    let (client, link) = t.store_client_over_link().await;
    let key = t.key("a");
    let state = client.writes(&key, None).await;
    let mut sweep = Sweep::new(t, link);
    while !sweep.is_done {
        client.read_after_fault(&key).await;
        if let Ok(snapshot) = sweep.reset_during(client.store.read(&key)).await {
            ensure_state(snapshot.stored.as_ref(), Some(&state), RULE);
        }
    }
}

async fn a_failed_listing_is_not_a_short_one(t: &Trial) {
    let (client, link) = t.store_client_over_link().await;
    let key = t.key("a");
    let state = client.writes(&key, None).await;
    let mut sweep = Sweep::new(t, link);
    while !sweep.is_done {
        client.read_after_fault(&key).await;
        if let Ok((_, listed)) = sweep.reset_during(client.store.list(Kind::Lock, t.name().as_str())).await {
            ensure!(listed.iter().any(|it| it.record == state.record), "{RULE}, but a listing lacks a held lock");
        }
    }
}

/// A write that is resent after its response was lost finds its own record, and reports a conflict.
async fn a_failed_write_is_not_resent_or_a_conflict(t: &Trial) {
    let direct = t.store_client().await;
    let (client, link) = t.store_client_over_link().await;
    client.writes(&t.key("first"), None).await;
    for what in ["creation", "replacement"] {
        let mut sweep = Sweep::new(t, link.clone());
        while !sweep.is_done {
            let key = t.key(format_args!("{what}-{}", sweep.round));
            if what == "replacement" {
                direct.writes(&key, None).await;
            }
            let before = client.read_after_fault(&key).await;
            let record = client.record(&key);
            let write = client.store.write(&key, before.as_ref().map(|state| &state.version), &record);
            match sweep.reset_during(write).await {
                Ok(None) => bail!("{RULE}, and a write must not be resent, but an interrupted {what} had a conflict"),
                Ok(written) => _ = direct.reads(&key, written.as_ref(), "a write that succeeds must be stored").await,
                Err(error) if error.had_no_effect() => {
                    direct.reads(&key, before.as_ref(), "an error without effect must have none").await;
                }
                Err(error) => ensure!(
                    error.kind() == ErrorKind::Unavailable,
                    "an unknown outcome must be Unavailable, got {:?}: {error}",
                    error.kind()
                ),
            }
        }
    }
}

/// A connection that is reused with a response outstanding returns that response to the next call.
async fn a_dropped_call_does_not_affect_later_ones(t: &Trial) {
    let (client, link) = t.store_client_over_link().await;
    let [dropped, next] = [t.key("dropped"), t.key("next")];
    client.writes(&dropped, None).await;
    let state = client.writes(&next, None).await;
    let mut sweep = Sweep::new(t, link);
    while !sweep.is_done {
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

async fn a_dead_connection_does_not_block_later_calls(t: &Trial) {
    let (client, link) = t.store_client_over_link().await;
    let key = t.key("a");
    let state = client.writes(&key, None).await;
    // A pool then has several connections.
    join_all((0..2).map(|_| client.read(&key))).await;
    client.set_timeout(t.op_timeout());
    link.set(Network::Forgotten);
    let retries = async {
        loop {
            // The store's own timeout elapses first, if it has one.
            match timeout(t.op_timeout() * 5 / 4, client.store.read(&key)).await {
                Ok(Ok(snapshot)) => return ensure_state(snapshot.stored.as_ref(), Some(&state), RULE),
                Ok(Err(_)) | Err(_) => sleep(t.ttl() / 10).await,
            }
        }
    };
    let limit = t.wait_limit() * 2;
    let recovered = timeout(limit, retries).await;
    link.set(Network::Healthy);
    ensure!(recovered.is_ok(), "a dead connection must not block later calls, but no read succeeded in {limit:?}");
}

/// Interrupts a call a little later in each round, until it completes first. Responses are delayed meanwhile, so that
/// each request of the call is interrupted after the server has executed it.
struct Sweep<'a> {
    t: &'a Trial,
    link: Link,
    round: u32,
    is_done: bool,
}

impl<'a> Sweep<'a> {
    fn new(t: &'a Trial, link: Link) -> Self {
        Self { t, link, round: 0, is_done: false }
    }

    fn delay(&self) -> Duration {
        self.t.op_timeout() / 10
    }

    /// Returns `None` if the time of this round elapses first. It leaves the responses delayed.
    async fn delay_and_run<T>(&mut self, call: impl Future<Output = Result<T>>) -> Option<Result<T>> {
        self.link.set(Network::Slow(self.delay()));
        let result = timeout(self.delay() / 3 * self.round, call).await.ok();
        self.round += 1;
        self.is_done = matches!(result, Some(Ok(_)));
        result
    }

    /// Resets the connections during `call`, and refuses new ones for a moment.
    async fn reset_during<T>(&mut self, call: impl Future<Output = Result<T>>) -> Result<T> {
        let mut call = pin!(call);
        if let Some(result) = self.delay_and_run(&mut call).await {
            self.link.set(Network::Healthy);
            return result;
        }
        self.link.set(Network::Refused);
        let outage = async {
            sleep(self.delay() / 3).await;
            self.link.set(Network::Healthy);
        };
        tokio::join!(call, outage).0
    }
}
