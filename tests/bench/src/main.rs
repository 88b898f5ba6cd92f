//! Measures the backends and their peers on real servers, and prints the tables of `docs/backends/performance.md`.
#![allow(clippy::unwrap_used, reason = "a failed request ends the benchmark")]

mod chart;
mod client;
mod comparison;
mod delay;
mod load;
mod orders;
mod peers;
mod process;
mod service;
mod table;
mod turns;
mod workloads;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, ValueEnum};
use lock_matrix::Kind;

use crate::load::Load;
use crate::turns::Turns;
use crate::workloads::{Settings, burst, compare, held, list, overload, spawn, variants, zookeeper_clients};

/// Starts servers on loopback, runs each workload on each backend, and prints a Markdown table per workload.
#[derive(Parser)]
struct Arguments {
    #[arg(required_unless_present = held::WORKER)]
    workloads: Vec<Workload>,
    /// URL schemes, separated by commas [default: all nine backends]
    #[arg(short, long, value_delimiter = ',', value_parser = parse_backend)]
    backends: Vec<Kind>,
    /// Round trip that a relay adds in front of each server [default: 1ms for compare, 70ms for burst and
    /// overload, otherwise none]
    #[arg(long, value_parser = humantime::parse_duration)]
    round_trip: Option<Duration>,
    /// Interval at which etcd's history is compacted. A busy lock gets slower between compactions, whereas etcd's lock
    /// service reuses its keys
    #[arg(long, default_value = "4s", value_parser = humantime::parse_duration)]
    compaction: Duration,
    /// Number of measured turns of each candidate, after one to warm up
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    turns: u16,
    /// Length of a turn [default: 3s for contending clients, otherwise 500ms]
    #[arg(long, value_parser = humantime::parse_duration)]
    turn: Option<Duration>,
    /// Loads of the compare workload, separated by commas [default: all]
    #[arg(long, value_delimiter = ',')]
    loads: Vec<Load>,
    /// Number of whole runs of the compare workload, each with new servers
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    runs: u16,
    /// Number of contending clients in the compare workload
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u16).range(2..))]
    clients: u16,
    /// Write the throughput relative to the peers to this SVG file
    #[arg(long, value_name = "FILE")]
    chart: Option<PathBuf>,
    /// The number of locks that a child process of the held workload holds
    #[arg(long = held::WORKER, id = held::WORKER, hide = true)]
    held_locks: Option<u32>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Workload {
    /// Each backend beside its peers, under each load
    Compare,
    /// The cost of options, shared locks and semaphores
    Variants,
    /// The cost of running the work with `spawn`
    Spawn,
    /// The CPU time and memory for many held locks
    Held,
    /// The time of a listing of 1,000 and of 10,000 held locks
    List,
    /// One new client, and eight, get 1,000 acquires at the same time
    Burst,
    /// A busy client under overload and after outages
    Overload,
    /// How two client crates for ZooKeeper handle faults
    ZookeeperClients,
}

fn parse_backend(scheme: &str) -> Result<Kind, String> {
    let kinds = || Kind::ALL.iter().copied().chain([Kind::RedisCluster]);
    let schemes = Vec::from_iter(kinds().map(Kind::scheme)).join(", ");
    kinds().find(|kind| kind.scheme() == scheme).ok_or(format!("expected one of {schemes}"))
}

#[tokio::main]
async fn main() {
    let arguments = Arguments::parse();
    if let Some(locks) = arguments.held_locks {
        return held::run_worker(locks).await;
    }
    if cfg!(debug_assertions) {
        eprintln!("warning: the figures of a debug build are meaningless; use scripts/bench");
    }
    let backends = if arguments.backends.is_empty() { Kind::ALL.to_vec() } else { arguments.backends };
    let settings = Settings { backends, round_trip: arguments.round_trip, compaction: arguments.compaction };
    let turns = Turns { count: arguments.turns, length: arguments.turn.unwrap_or(Duration::from_millis(500)) };
    let plan = compare::Plan {
        loads: if arguments.loads.is_empty() { Load::value_variants().to_vec() } else { arguments.loads },
        runs: arguments.runs,
        turns: arguments.turns,
        turn: arguments.turn,
        clients: arguments.clients,
    };
    let mut series = Vec::new();
    for workload in arguments.workloads {
        match workload {
            Workload::Compare => series = compare::run(&settings, &plan).await,
            Workload::Variants => variants::run(&settings, turns).await,
            Workload::Spawn => spawn::run(&settings, turns).await,
            Workload::Held => held::run(&settings).await,
            Workload::List => list::run(&settings, turns).await,
            Workload::Burst => burst::run(&settings, turns).await,
            Workload::Overload => overload::run(&settings).await,
            Workload::ZookeeperClients => tokio::task::spawn_blocking(zookeeper_clients::run).await.unwrap(),
        }
        println!();
    }
    if let Some(path) = arguments.chart {
        std::fs::write(path, chart::draw(&series)).unwrap();
    }
}
