//! Measures how much an option, or another kind of lock, slows down an uncontended cycle of acquire and release. Each
//! result is a multiple of the time for a plain exclusive lock.
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use lock_core::{LockClient, LockGuard, async_trait};
use tokio::runtime::Handle;

use super::Settings;
use crate::client::{Client, Held};
use crate::load::Load;
use crate::service::Service;
use crate::table::{print_head, print_row};
use crate::turns::{Turns, ratio};

const OTHER_READERS: usize = 100;
const PERMITS: usize = 100;

/// No cycle waits for this delay, since each holder releases its lock.
const TAKEOVER_DELAY: Duration = Duration::from_secs(30);

pub(crate) async fn run(settings: &Settings, turns: Turns) {
    let readers = format!("reader beside {OTHER_READERS}");
    let semaphore = format!("1 of {PERMITS} permits");
    let columns = ["backend", "`on_runtime`", "`takeover_delay`", &semaphore, "reader", &readers];
    print_head(&columns);
    for &kind in &settings.backends {
        let mut service = Service::start(kind, settings.round_trip, settings.compaction).await;
        service.use_one_member();
        let client = service.builder().build();
        let mut candidates: Vec<Arc<dyn Client>> = vec![
            Arc::new(client.clone()),
            Arc::new(service.builder().on_runtime(Handle::current()).build()),
            Arc::new(service.builder().namespace("takeover").unwrap().takeover_delay(TAKEOVER_DELAY).unwrap().build()),
            Arc::new(Semaphore(client.clone())),
        ];
        if client.capabilities().can_share {
            candidates.push(Arc::new(Reader::beside(0, &client).await));
            candidates.push(Arc::new(Reader::beside(OTHER_READERS, &client).await));
        }
        let rates = turns.take(&candidates, async |client| Load::OneTask.rate(client, turns.length).await).await;

        let (baseline, variants) = rates.split_first().unwrap();
        let mut cells = Vec::from_iter(variants.iter().map(|variant| format!("{:.1}", ratio(baseline, variant))));
        // A backend without shared locks leaves the last columns empty.
        cells.resize(columns.len() - 1, String::new());
        print_row(kind, &cells);
    }
}

struct Semaphore(LockClient);

#[async_trait]
impl Client for Semaphore {
    async fn acquire(&self, name: &str) -> Held {
        let permit = self.0.semaphore(name, PERMITS).acquire().await.unwrap();
        Box::pin(async move { permit.finish().await.unwrap() })
    }
}

/// A client that always acquires the same shared lock, and ignores the name that it is given.
struct Reader {
    lock: lock_core::Lock,
    _others: Vec<LockGuard>,
}

impl Reader {
    async fn beside(others: usize, client: &LockClient) -> Self {
        let lock = client.lock(format!("shared-with-{others}")).shared();
        let guards = stream::iter(0..others).then(|_| lock.acquire()).try_collect().await.unwrap();
        Self { lock, _others: guards }
    }
}

#[async_trait]
impl Client for Reader {
    async fn acquire(&self, _: &str) -> Held {
        let guard = self.lock.acquire().await.unwrap();
        Box::pin(async move { guard.finish().await.unwrap() })
    }
}
