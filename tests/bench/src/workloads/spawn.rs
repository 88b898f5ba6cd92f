//! Measures how many times as long an uncontended cycle takes with `spawn` as with a guard and `finish`.
use std::sync::Arc;

use lock_core::{LockClient, async_trait};

use super::Settings;
use super::uncontended::{TASK_COUNTS, label};
use crate::client::{Client, Held, uncontended_rate};
use crate::service::Service;
use crate::table::{print_head, print_row};
use crate::turns::{Turns, ratio};

pub(crate) async fn run(settings: &Settings, turns: Turns) {
    let [few, many] = TASK_COUNTS.map(|tasks| format!("`spawn`, {}", label(tasks)));
    print_head(&["backend", &few, &many]);
    for &kind in &settings.backends {
        let mut service = Service::start(kind, settings.round_trip, settings.compaction).await;
        service.use_one_member();
        let client = service.builder().build();
        let candidates: [Arc<dyn Client>; 2] = [Arc::new(client.clone()), Arc::new(Spawning(client))];
        let mut cells = Vec::new();
        for tasks in TASK_COUNTS {
            let rates =
                turns.take(&candidates, async |client| uncontended_rate(client, tasks, turns.length).await).await;
            cells.push(format!("{:.2}", ratio(&rates[0], &rates[1])));
        }
        print_row(kind, &cells);
    }
}

struct Spawning(LockClient);

#[async_trait]
impl Client for Spawning {
    async fn acquire(&self, name: &str) -> Held {
        let guard = self.0.lock(name).acquire().await.unwrap();
        Box::pin(async move { guard.spawn(async |_| ()).await.unwrap().value })
    }
}
