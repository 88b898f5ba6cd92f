//! The exclusive cycle of this build beside that of another revision, on the same servers:
//! `BASELINE=PROGRAM cargo bench -p lock-lab --bench builds [BACKEND]`.
//!
//! `PROGRAM` is this benchmark, built from the other revision with `--no-run`. By default it is this build, which shows
//! the noise.
#![allow(clippy::unwrap_used, reason = "a benchmark that fails")]

#[expect(dead_code, reason = "only the statistics are used")]
mod cycles;
mod ensembles;
mod entry;
mod services;

use std::env;
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use lock_core::Clock;
use tokio::runtime::Runtime;

use crate::cycles::{heads_of, median};
use crate::services::{Service, selected};

const TURN: Duration = Duration::from_millis(150);

/// Each pair of workers runs `TURNS` turns. There are several, since a process can be slower for its whole life.
const PAIRS: usize = 30;
const TURNS: usize = 10;

fn main() {
    entry::run(benchmark);
}

fn benchmark() {
    let runtime = Runtime::new().unwrap();
    if let [flag, backend, location] = &Vec::from_iter(env::args().skip(1))[..]
        && flag == entry::WORKER
    {
        return runtime.block_on(work(&Service { backend: backend.clone(), location: location.clone() }));
    }
    let own = env::current_exe().unwrap();
    let baseline = env::var_os("BASELINE").map_or_else(|| own.clone(), PathBuf::from);
    for (index, backend) in selected(&["memory", "file", "redis", "redlock", "etcd", "zookeeper"]).iter().enumerate() {
        let (service, _servers) = runtime.block_on(Service::start(backend));
        let turns = Vec::from_iter((0..PAIRS).flat_map(|_| alternate([&baseline, &own], &service)));
        if index == 0 {
            println!("{}", heads_of("backend", ["baseline, cycles/s", "this build, as a ratio"].map(str::to_owned)));
        }
        let ratio = median(turns.iter().map(|[baseline, own]| own / baseline));
        println!("| {backend} | {:.0} | {ratio:.2} |", median(turns.iter().map(|[baseline, _]| *baseline)));
    }
}

/// Returns the rates of the two programs in each turn.
fn alternate(programs: [&Path; 2], service: &Service) -> Vec<[f64; 2]> {
    let mut workers = programs.map(|program| Worker::start(program, service));
    // The first turn is a warm-up.
    let turns = (0..=TURNS).map(|turn| {
        let mut rates = [0.0; 2];
        for side in [turn % 2, 1 - turn % 2] {
            rates[side] = workers[side].run_turn();
        }
        rates
    });
    let turns = Vec::from_iter(turns).split_off(1);
    for mut worker in workers {
        assert!(worker.process.wait().unwrap().success());
    }
    turns
}

struct Worker {
    process: Child,
    output: BufReader<ChildStdout>,
}

impl Worker {
    fn start(program: &Path, service: &Service) -> Self {
        let mut command = Command::new(program);
        command.args([entry::WORKER, &service.backend, &service.location]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn().unwrap();
        Self { output: BufReader::new(process.stdout.take().unwrap()), process }
    }

    fn run_turn(&mut self) -> f64 {
        writeln!(self.process.stdin.as_mut().unwrap()).unwrap();
        let mut rate = String::new();
        self.output.read_line(&mut rate).unwrap();
        rate.trim().parse().unwrap()
    }
}

/// Runs one turn for each line of its input, and prints the cycles per second.
async fn work(service: &Service) {
    let clock = Clock::system();
    let client = service.client();
    let lock = client.lock(format!("cycle {}", std::process::id()));
    for _ in io::stdin().lines() {
        let started = clock.now();
        let mut cycles = 0.0;
        while clock.now() < started + TURN {
            lock.acquire().await.unwrap().finish().await.unwrap();
            cycles += 1.0;
        }
        println!("{}", cycles / clock.now().since(started).as_secs_f64());
    }
    client.close(TURN).await;
}
