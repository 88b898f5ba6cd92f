//! Measures how many times as long an uncontended cycle takes with `spawn` as with a guard and `finish`.
use std::sync::Arc;

use lock_core::{LockClient, async_trait};

use super::Settings;
use crate::client::{Client, Held};
use crate::load::Load;
use crate::service::Service;
use crate::table::{print_head, print_row};
use crate::turns::{Turns, ratio};

pub(crate) async fn run(settings: &Settings, turns: Turns) {
    print_head(&["backend", "`spawn`, 1 task", "`spawn`, 256 tasks"]);
    for &kind in &settings.backends {
        let mut service = Service::start(kind, settings.round_trip, settings.compaction).await;
        service.use_one_member();
        let client = service.builder().build();
        let candidates: [Arc<dyn Client>; 2] = [Arc::new(client.clone()), Arc::new(Spawning(client))];
        let mut cells = Vec::new();
        for load in [Load::OneTask, Load::ManyTasks] {
            let rates = turns.take(&candidates, async |client| load.rate(client, turns.length).await).await;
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
