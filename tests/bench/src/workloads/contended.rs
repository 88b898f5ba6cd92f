//! Separate clients acquire one lock in a loop.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::Settings;
use crate::chart::Series;
use crate::client::Client;
use crate::service::Service;
use crate::table::{milliseconds, number, print_head, print_row};
use crate::turns::{Turns, median, ratio};
use crate::{peers, process};

/// How long each holder sleeps. That takes about 2 ms on tokio's timer.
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
        let mut crowds: Vec<Vec<Arc<dyn Client>>> = vec![Vec::new(), Vec::new()];
        for _ in 0..clients {
            crowds[0].push(Arc::new(service.builder().build()));
            crowds[1].extend(peers::connect(&service).await);
        }
        crowds.retain(|crowd| !crowd.is_empty());
        let results = turns.take(&crowds, async |crowd| compete(crowd, turns.length).await).await;

        let rates = |turns: &[Turn]| Vec::from_iter(turns.iter().map(|turn| turn.cycles_per_second));
        let relative = results.get(1).map(|peer| ratio(&rates(&results[0]), &rates(peer)));
        let both = |cell: &dyn Fn(&[Turn]) -> String| Vec::from_iter(results.iter().map(|it| cell(it))).join(" / ");
        let cells = [
            peers::name(kind).unwrap_or("none").to_owned(),
            both(&|turns| number(median(rates(turns)))),
            relative.map(|ratio| format!("{ratio:.2}")).unwrap_or_default(),
            both(&|turns| format!("{} ms", number(median(turns.iter().flat_map(|it| it.hand_offs.clone())) * 1e3))),
            both(&|turns| milliseconds(turns.iter().map(|turn| turn.longest_wait).max().unwrap())),
            both(&|turns| number(median(turns.iter().map(|turn| turn.switches_per_cycle)))),
        ];
        print_row(kind, &cells);
        series.ratios.push(relative);
    }
    series
}

async fn compete(crowd: &[Arc<dyn Client>], length: Duration) -> Turn {
    let turn = Arc::new(Mutex::new(Turn::default()));
    let switches_before = process::thread_switches();
    let end = Instant::now() + length;
    let contenders = crowd.iter().map(|client| contend(Arc::clone(client), Arc::clone(&turn), end));
    JoinSet::from_iter(contenders).join_all().await;
    let switches = process::thread_switches().saturating_sub(switches_before);

    let mut turn = std::mem::take(&mut *turn.lock().unwrap());
    // After the end, the queue drains without new arrivals, which is not the steady state.
    let in_time = turn.grants.iter().filter(|granted| **granted < end).count();
    turn.cycles_per_second = in_time as f64 / length.as_secs_f64();
    turn.switches_per_cycle = switches as f64 / turn.grants.len() as f64;
    turn.hand_offs.truncate(in_time.max(1));
    turn
}

async fn contend(client: Arc<dyn Client>, turn: Arc<Mutex<Turn>>, end: Instant) {
    loop {
        let requested_at = Instant::now();
        let held = client.acquire("crowd").await;
        turn.lock().unwrap().record_grant(requested_at);
        sleep(HOLD).await;
        turn.lock().unwrap().released_at = Some(Instant::now());
        held.await;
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
