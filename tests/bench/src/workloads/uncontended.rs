//! The tasks of one client each acquire and release their own lock.
use std::sync::Arc;

use super::Settings;
use crate::chart::Series;
use crate::client::{Client, uncontended_rate};
use crate::peers;
use crate::service::Service;
use crate::table::{number, print_head, print_row, side_by_side};
use crate::turns::{Turns, median, ratio_to_peer};

pub(super) const TASK_COUNTS: [usize; 2] = [1, 256];

pub(super) fn label(tasks: usize) -> String {
    if tasks == 1 { "1 task".to_owned() } else { format!("{tasks} tasks") }
}

pub(crate) async fn run(settings: &Settings, turns: Turns) -> [Series; TASK_COUNTS.len()] {
    let [few, many] = TASK_COUNTS;
    print_head(&["backend", &label(few), "ratio", &label(many), "ratio"]);
    let mut series =
        TASK_COUNTS.map(|tasks| Series { title: format!("{}, uncontended", label(tasks)), ratios: Vec::new() });
    for &kind in &settings.backends {
        let mut service = Service::start(kind, settings.round_trip, settings.compaction).await;
        service.use_one_member();
        let mut clients: Vec<Arc<dyn Client>> = vec![Arc::new(service.builder().build())];
        clients.extend(peers::connect(&service).await);
        let mut cells = Vec::new();
        for (tasks, series) in TASK_COUNTS.into_iter().zip(&mut series) {
            let rates = turns.take(&clients, async |client| uncontended_rate(client, tasks, turns.length).await).await;
            let relative = ratio_to_peer(&rates);
            cells.push(side_by_side(&rates, |candidate| number(median(candidate.iter().copied()))));
            cells.push(relative.map(|ratio| format!("{ratio:.2}")).unwrap_or_default());
            series.ratios.push(relative);
        }
        print_row(kind, &cells);
    }
    series
}
