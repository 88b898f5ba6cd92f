//! Compares each backend with its peers, under each load.
use std::sync::Arc;
use std::time::Duration;

use lock_matrix::Kind;

use super::Settings;
use crate::chart::{Bar, Series};
use crate::client::Client;
use crate::comparison::{Comparison, Run, summarize};
use crate::delay;
use crate::load::{CONTENDING_TASKS, Load, Measured};
use crate::peers::Peer;
use crate::service::Service;
use crate::table::{backend_name, milliseconds, number, print_head, print_row, side_by_side};
use crate::turns::Turns;

const DEFAULT_ROUND_TRIP: Duration = Duration::from_millis(1);

/// What to compare, and how often.
pub(crate) struct Plan {
    pub(crate) loads: Vec<Load>,
    pub(crate) runs: u16,
    pub(crate) turns: u16,
    /// Replaces the default length of each load's turns.
    pub(crate) turn: Option<Duration>,
    pub(crate) clients: u16,
}

/// One row of one table.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Row {
    load: Load,
    kind: Kind,
    peer: Option<Peer>,
}

pub(crate) async fn run(settings: &Settings, plan: &Plan) -> Vec<Series> {
    let round_trip = settings.round_trip.unwrap_or(DEFAULT_ROUND_TRIP);
    let mut runs = Vec::new();
    for number in 1..=plan.runs {
        for &kind in &settings.backends {
            eprintln!("run {number} of {}: {}", plan.runs, backend_name(kind));
            let mut service = Service::start(kind, Some(round_trip), settings.compaction).await;
            for &load in &plan.loads {
                runs.extend(measure(&mut service, load, plan).await);
            }
        }
    }

    if !round_trip.is_zero() {
        eprintln!("a round trip through the relay takes {:.2?}", delay::measure(round_trip));
    }
    let mut all_series = Vec::new();
    for &load in &plan.loads {
        let mut series = Series { title: load.title(plan.clients), bars: Vec::new() };
        let latency = if load.is_contended() { "hand-off" } else { "acquire" };
        let columns = [&series.title, "peer", "cycles/s", "ratio", "range", latency, "longest wait"];
        if !all_series.is_empty() {
            println!();
        }
        print_head(if load.is_contended() { &columns } else { &columns[..6] });
        for row in settings.backends.iter().flat_map(|kind| rows(load, *kind)) {
            let runs_of_row = runs.iter().filter(|(measured, _)| *measured == row).map(|(_, run)| *run);
            let comparison = Comparison::of(runs_of_row.collect());
            print_row(row.kind, &cells(row, &comparison));
            if let Some(peer) = row.peer {
                series.bars.push(Bar { kind: row.kind, peer, comparison });
            }
        }
        all_series.push(series);
    }
    all_series
}

/// Returns a row for each peer of the backend, or a single row if it has none.
fn rows(load: Load, kind: Kind) -> Vec<Row> {
    match Peer::of(kind) {
        [] => vec![Row { load, kind, peer: None }],
        peers => peers.iter().map(|peer| Row { load, kind, peer: Some(*peer) }).collect(),
    }
}

/// Lets fencelock and its peers take turns under `load`, with new clients.
async fn measure(service: &mut Service, load: Load, plan: &Plan) -> Vec<(Row, Run)> {
    let kind = service.deployment.kind;
    let client_count = if load == Load::ContendingClients {
        service.use_all_members();
        plan.clients
    } else {
        service.use_one_member();
        1
    };
    let own_clients = Vec::from_iter((0..client_count).map(|_| service.builder().build()));
    let mut candidates = vec![Vec::from_iter(own_clients.iter().map(|own| Arc::new(own.clone()) as Arc<dyn Client>))];
    for peer in Peer::of(kind) {
        let count = if load == Load::ContendingTasks && peer.is_reentrant() { CONTENDING_TASKS } else { client_count };
        let mut clients = Vec::new();
        for _ in 0..count {
            clients.push(peer.connect(service).await);
        }
        candidates.push(clients);
    }

    let turns = Turns { count: plan.turns, length: plan.turn.unwrap_or(load.default_turn()) };
    let results = turns.take(&candidates, async |clients| load.run(clients, turns.length).await).await;
    for client in own_clients {
        client.close(Duration::from_secs(5)).await;
    }
    let own = summarize(&results[0]);
    let mut peer_results = results[1..].iter().map(|turns| summarize(turns));
    rows(load, kind).into_iter().map(|row| (row, Run { own, peer: peer_results.next() })).collect()
}

fn cells(row: Row, comparison: &Comparison) -> Vec<String> {
    let Comparison { lowest, median, highest } = comparison;
    let candidates: Vec<Measured> = [median.own].into_iter().chain(median.peer).collect();
    let range = lowest.ratio().zip(highest.ratio());
    let mut cells = vec![
        row.peer.map_or("none", Peer::name).to_owned(),
        side_by_side(&candidates, |candidate| number(candidate.cycles_per_second)),
        median.ratio().map(|ratio| format!("{ratio:.2}")).unwrap_or_default(),
        range.map(|(lowest, highest)| format!("{lowest:.2} to {highest:.2}")).unwrap_or_default(),
        side_by_side(&candidates, |candidate| format!("{} ms", number(candidate.latency * 1000.0))),
    ];
    if row.load.is_contended() {
        cells.push(side_by_side(&candidates, |candidate| milliseconds(candidate.longest_wait)));
    }
    cells
}
