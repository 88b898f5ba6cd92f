//! Separate clients acquire one lock in a loop.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::Settings;
use crate::chart::Series;
use crate::client::Client;
use crate::service::Service;
use crate::table::{milliseconds, number, print_head, print_row, side_by_side};
use crate::turns::{Turns, median, ratio_to_peer};
use crate::{peers, process};

/// How long each holder sleeps. With tokio's timer, this sleep actually takes about 2 ms.
const HOLD: Duration = Duration::from_millis(1);

/// What the clients of one candidate did in one turn.
#[derive(Default)]
struct Turn {
    /// When each grant arrived.
    grants: Vec<Instant>,
    /// When the last holder began its release. `None` while the lock is held.
    released_at: Option<Instant>,
    /// The seconds from the start of each release until the next grant.
    hand_offs: Vec<f64>,
    longest_wait: Duration,
    cycles_per_second: f64,
    switches_per_cycle: f64,
}

pub(crate) async fn run(settings: &Settings, turns: Turns, clients: u16) -> Series {
    print_head(&["backend", "peer", "cycles/s", "ratio", "hand-off", "longest wait", "thread switches"]);
    let mut series = Series { title: format!("{clients} clients on one lock"), ratios: Vec::new() };
    for &kind in &settings.backends {
        let service = Service::start(kind, settings.round_trip, settings.compaction).await;
        let mut own_clients: Vec<Arc<dyn Client>> = Vec::new();
        let mut peer_clients = Vec::new();
        for _ in 0..clients {
            own_clients.push(Arc::new(service.builder().build()));
            peer_clients.extend(peers::connect(&service).await);
        }
        let mut candidates = vec![own_clients];
        if !peer_clients.is_empty() {
            candidates.push(peer_clients);
        }
        let results = turns.take(&candidates, async |crowd| compete(crowd, turns.length).await).await;

        let rates = Vec::from_iter(results.iter().map(|candidate| cycle_rates(candidate)));
        let relative = ratio_to_peer(&rates);
        let cells = [
            peers::name(kind).unwrap_or("none").to_owned(),
            side_by_side(&results, |candidate| number(median(cycle_rates(candidate)))),
            relative.map(|ratio| format!("{ratio:.2}")).unwrap_or_default(),
            side_by_side(&results, |candidate| format!("{} ms", number(median_hand_off_millis(candidate)))),
            side_by_side(&results, |candidate| milliseconds(longest_wait(candidate))),
            side_by_side(&results, |candidate| number(median_switches(candidate))),
        ];
        print_row(kind, &cells);
        series.ratios.push(relative);
    }
    series
}

fn cycle_rates(turns: &[Turn]) -> Vec<f64> {
    turns.iter().map(|turn| turn.cycles_per_second).collect()
}

fn median_hand_off_millis(turns: &[Turn]) -> f64 {
    median(turns.iter().flat_map(|turn| turn.hand_offs.clone())) * 1000.0
}

fn longest_wait(turns: &[Turn]) -> Duration {
    turns.iter().map(|turn| turn.longest_wait).max().unwrap()
}

fn median_switches(turns: &[Turn]) -> f64 {
    median(turns.iter().map(|turn| turn.switches_per_cycle))
}

async fn compete(crowd: &[Arc<dyn Client>], length: Duration) -> Turn {
    let turn = Arc::new(Mutex::new(Turn::default()));
    let switches_before = process::thread_switches();
    let end = Instant::now() + length;
    let contenders = crowd.iter().map(|client| contend(Arc::clone(client), Arc::clone(&turn), end));
    JoinSet::from_iter(contenders).join_all().await;
    let switches = process::thread_switches().saturating_sub(switches_before);

    let mut turn = std::mem::take(&mut *turn.lock().unwrap());
    // Count only the grants before `end`. After `end`, the queue drains without new arrivals, which is not the steady
    // state.
    let grants_before_end = turn.grants.iter().filter(|granted| **granted < end).count();
    turn.cycles_per_second = grants_before_end as f64 / length.as_secs_f64();
    turn.switches_per_cycle = switches as f64 / turn.grants.len() as f64;
    turn.hand_offs.truncate(grants_before_end.max(1));
    turn
}

async fn contend(client: Arc<dyn Client>, turn: Arc<Mutex<Turn>>, end: Instant) {
    loop {
        let requested_at = Instant::now();
        let release = client.acquire("crowd").await;
        turn.lock().unwrap().record_grant(requested_at);
        sleep(HOLD).await;
        turn.lock().unwrap().released_at = Some(Instant::now());
        release.await;
        if Instant::now() >= end {
            return;
        }
    }
}

impl Turn {
    fn record_grant(&mut self, requested_at: Instant) {
        match self.released_at.take() {
            Some(released_at) => self.hand_offs.push(released_at.elapsed().as_secs_f64()),
            None => assert!(self.grants.is_empty(), "the lock has two concurrent holders"),
        }
        self.grants.push(Instant::now());
        self.longest_wait = self.longest_wait.max(requested_at.elapsed());
    }
}
