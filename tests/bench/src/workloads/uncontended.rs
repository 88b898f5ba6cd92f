//! The tasks of one client each acquire and release their own lock.
use std::sync::Arc;

use super::Settings;
use crate::chart::Series;
use crate::client::{Client, uncontended_rate};
use crate::peers;
use crate::service::Service;
use crate::table::{number, print_head, print_row};
use crate::turns::{Turns, median, ratio};

const TASKS: [(usize, &str); 2] = [(1, "1 task"), (256, "256 tasks")];

pub(crate) async fn run(settings: &Settings, turns: Turns) -> [Series; TASKS.len()] {
    print_head(&["backend", TASKS[0].1, "ratio", TASKS[1].1, "ratio"]);
    let mut series = TASKS.map(|(_, tasks)| Series { title: format!("{tasks}, uncontended"), ratios: Vec::new() });
    for &kind in &settings.backends {
        let mut service = Service::start(kind, settings.round_trip, settings.compaction).await;
        service.use_one_member();
        let mut clients: Vec<Arc<dyn Client>> = vec![Arc::new(service.builder().build())];
        clients.extend(peers::connect(&service).await);
        let mut cells = Vec::new();
        for ((tasks, _), series) in TASKS.into_iter().zip(&mut series) {
            let rates = turns.take(&clients, async |client| uncontended_rate(client, tasks, turns.length).await).await;
            let relative = rates.get(1).map(|peer| ratio(&rates[0], peer));
            cells.push(Vec::from_iter(rates.into_iter().map(|rates| number(median(rates)))).join(" / "));
            cells.push(relative.map(|ratio| format!("{ratio:.2}")).unwrap_or_default());
            series.ratios.push(relative);
        }
        print_row(kind, &cells);
    }
    series
}
