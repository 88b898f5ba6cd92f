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

use futures_util::future::join_all;
use lock_core::Clock;
use tokio::runtime::Runtime;

use crate::cycles::{heads_of, median};
use crate::services::{Service, selected};

const TURN: Duration = Duration::from_millis(150);

/// Each pair of workers runs `TURNS` turns. There are several, since a process can be slower for its whole life.
const PAIRS: usize = 10;
const TURNS: usize = 6;

const TASKS: [usize; 2] = [1, 256];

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
    let heads = TASKS.map(|tasks| format!("{tasks} tasks"));
    println!("{}", heads_of("the baseline's cycles per second, and this build's ratio to them", heads));
    for backend in selected(&["memory", "file", "redis", "redlock", "etcd", "zookeeper", "postgres"]) {
        let (service, _servers) = runtime.block_on(Service::start(backend));
        print!("| {backend} |");
        for tasks in TASKS {
            let turns = Vec::from_iter((0..PAIRS).flat_map(|_| alternate([&baseline, &own], &service, tasks)));
            let ratio = median(turns.iter().map(|[baseline, own]| own / baseline));
            print!(" {:.0} ({ratio:.2}) |", median(turns.iter().map(|[baseline, _]| *baseline)));
        }
        println!();
    }
}

/// Returns the rates of the two programs in each turn.
fn alternate(programs: [&Path; 2], service: &Service, tasks: usize) -> Vec<[f64; 2]> {
    let mut workers = programs.map(|program| Worker::start(program, service));
    // The first turn is a warm-up.
    let turns = (0..=TURNS).map(|turn| {
        let mut rates = [0.0; 2];
        for side in [turn % 2, 1 - turn % 2] {
            rates[side] = workers[side].run_turn(tasks);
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

    fn run_turn(&mut self, tasks: usize) -> f64 {
        writeln!(self.process.stdin.as_mut().unwrap(), "{tasks}").unwrap();
        let mut rate = String::new();
        self.output.read_line(&mut rate).unwrap();
        rate.trim().parse().unwrap()
    }
}

/// Runs one turn for each line of its input, which is the number of tasks, and prints the cycles per second.
async fn work(service: &Service) {
    let clock = Clock::system();
    let client = service.client();
    for tasks in io::stdin().lines() {
        let started = clock.now();
        let run_task = async |task: usize| {
            let lock = client.lock(format!("cycle {} {task}", std::process::id()));
            let mut cycles = 0.0;
            while clock.now() < started + TURN {
                lock.acquire().await.unwrap().finish().await.unwrap();
                cycles += 1.0;
            }
            cycles
        };
        let cycles: f64 = join_all((0..tasks.unwrap().parse().unwrap()).map(run_task)).await.iter().sum();
        println!("{}", cycles / clock.now().since(started).as_secs_f64());
    }
    client.close(TURN).await;
}
