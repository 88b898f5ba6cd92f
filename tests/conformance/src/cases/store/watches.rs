//! If a store has push notifications, its watch reports a record's latest state. A watch that could miss a state must
//! end its stream.
use std::panic::Location;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use lock_core::{ErrorKind, Watching};
use lock_record::{Key, Record};
use tokio::time::{sleep, timeout};

use crate::Trial;
use crate::store::client::StoreClient;
use crate::store::erased::State;
use crate::suite::case::cases;
use crate::suite::failure::{bail, ensure, fail_with_error};
use crate::suite::network::Network;
use crate::trial::watch::IDLE_TIME;

cases! { "store":
    a_watch_reports_the_latest_state since 8 needs PushedWakeup,
    a_watch_reports_a_deletion since 8 needs PushedWakeup Deletion,
    a_watch_ends_if_it_could_miss_a_state since 8 needs PushedWakeup StoreLink,
}

async fn a_watch_reports_the_latest_state(t: &Trial) {
    let watcher = t.store_client().await;
    let writer = t.store_client().await;
    let key = t.key("a");
    let mut watches =
        [Watch::new(t, &watcher, &key, Watching::Turn).await, Watch::new(t, &watcher, &key, Watching::Grant).await];
    writer.writes(&t.key("a/b"), None).await;
    let mut state = None;
    for (idle_time, writes) in [(Duration::ZERO, 1), (Duration::ZERO, 5), (IDLE_TIME, 1)] {
        sleep(idle_time).await;
        for _ in 0..writes {
            state = Some(writer.writes(&key, state.as_ref()).await);
        }
        for watch in &mut watches {
            watch.reports("the latest state", |record| is_state(record, state.as_ref())).await;
        }
    }
}

async fn a_watch_reports_a_deletion(t: &Trial) {
    let watcher = t.store_client().await;
    let writer = t.store_client().await;
    let key = t.key("a");
    let mut watch = Watch::new(t, &watcher, &key, Watching::Grant).await;
    let state = writer.writes(&key, None).await;
    watch.reports("the latest state", |record| is_state(record, Some(&state))).await;
    writer.delete(&key, &state).await;
    watch.reports("a deleted record as a new one", |record| record.holders.is_empty()).await;
}

async fn a_watch_ends_if_it_could_miss_a_state(t: &Trial) {
    let (watcher, link) = t.store_client_over_link().await;
    let writer = t.store_client().await;
    let key = t.key("a");
    let mut watch = Watch::new(t, &watcher, &key, Watching::Turn).await;
    let first = writer.writes(&key, None).await;
    watch.reports("the latest state", |record| is_state(record, Some(&first))).await;
    link.set(Network::Refused);
    let outage = async {
        sleep(t.ttl() / 3).await;
        link.set(Network::Healthy);
    };
    let second = writer.writes(&key, Some(&first)).await;
    let what = "a state from during an outage, or end";
    tokio::join!(watch.reports_or_ends(what, |record| is_state(record, Some(&second))), outage);
}

fn is_state(record: &Record, state: Option<&State>) -> bool {
    state.is_some_and(|state| state.record.as_ref() == Ok(record))
}

struct Watch<'a> {
    t: &'a Trial,
    key: &'a Key,
    states: BoxStream<'static, State>,
}

impl<'a> Watch<'a> {
    async fn new(t: &'a Trial, client: &StoreClient, key: &'a Key, what: Watching) -> Self {
        let states = t.wait_for(client.store.watch(key, what), "a watch to subscribe").await;
        Self { t, key, states: states.unwrap_or_else(|| fail_as_unavailable("it returned None")) }
    }

    async fn reports(&mut self, what: &str, is_expected: impl Fn(&Record) -> bool) {
        let has_reported = self.reports_or_ends(what, is_expected).await;
        if !has_reported {
            fail_as_unavailable("its stream ended");
        }
    }

    /// Waits for a record that `is_expected` accepts, and returns `true`. Returns `false` if the stream ends first.
    async fn reports_or_ends(&mut self, what: &str, is_expected: impl Fn(&Record) -> bool) -> bool {
        let limit = self.t.wait_limit();
        let reported = async {
            while let Some(state) = self.states.next().await {
                let record = state.record.unwrap_or_else(|invalid| bail!("a watch reported a record that {invalid}"));
                ensure!(record.name == self.key.name, "a watch must report only its key, but got {:?}", record.name);
                if is_expected(&record) {
                    return true;
                }
            }
            false
        };
        timeout(limit, reported).await.unwrap_or_else(|_| bail!("a watch must report {what}, but did not in {limit:?}"))
    }
}

/// Fails the case because a watch did not work. An overloaded server can cause that too, so the failure is
/// `Unavailable`, which makes the suite retry the case.
fn fail_as_unavailable(how: &str) -> ! {
    let message = format!("with Notice::Push, a watch must work on a healthy network, but {how}");
    fail_with_error(ErrorKind::Unavailable, Location::caller(), message)
}
