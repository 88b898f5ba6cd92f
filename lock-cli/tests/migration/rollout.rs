//! Eight workers update a fenced counter while they migrate from Redis through etcd and PostgreSQL back to Redis.
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::Clock;
use lock_matrix::{Deployment, Kind};
use rustix::process::{Pid, Signal};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::commands::json;
use super::counter::{Counter, Request};
use super::worker::CONFIG;
use crate::support::{TEST_TIMEOUT, catches, pid, send, until, within};

const WORKERS: usize = 8;
const TTL: &str = "2s";

/// The time between a holder's read and its write.
const WORK: Duration = Duration::from_millis(2);

#[derive(Default)]
struct Shared {
    counter: Counter,
    /// Is sent to the next holder between its read and its write. The channel receives the worker's index.
    fault: Option<(Signal, oneshot::Sender<usize>)>,
}

struct Worker {
    process: Child,
    config: Value,
}

/// Whether holders are killed and paused during a migration.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Faults {
    None,
    KillsAndPauses,
}

struct Fleet {
    shared: Arc<Mutex<Shared>>,
    workers: Vec<Worker>,
}

impl Fleet {
    fn start(config: &Value) -> Self {
        let mut fleet = Self { shared: Arc::default(), workers: Vec::new() };
        fleet.workers = Vec::from_iter(
            (0..WORKERS).map(|index| Worker { process: fleet.spawn(index, config), config: config.clone() }),
        );
        fleet
    }

    fn spawn(&self, index: usize, config: &Value) -> Child {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.env(CONFIG, config.to_string()).stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut worker = command.spawn().unwrap();
        let mut responses = worker.stdin.take().unwrap();
        let requests = worker.stdout.take().unwrap();
        let shared = Arc::clone(&self.shared);
        let pid = pid(&worker);
        tokio::spawn(async move {
            let mut requests = BufReader::new(requests).lines();
            while let Some(request) = requests.next_line().await.unwrap() {
                let request: Request = serde_json::from_str(&request).unwrap();
                let response = handle(&mut shared.lock().unwrap(), index, pid, request);
                if request.write.is_none() {
                    sleep(WORK).await;
                }
                // This fails if the worker has been killed.
                let _ = responses.write_all(format!("{}\n", json!(response)).as_bytes()).await;
            }
        });
        worker
    }

    fn writes(&self) -> u64 {
        self.shared.lock().unwrap().counter.writes
    }

    async fn progresses(&self, writes: u64) {
        let target = self.writes() + writes;
        until(|| self.writes() >= target).await;
    }

    async fn restart(&mut self, index: usize, config: &Value) {
        let worker = &mut self.workers[index].process;
        until(|| catches(pid(worker), Signal::TERM)).await;
        send(Signal::TERM, pid(worker));
        assert!(within(TEST_TIMEOUT, worker.wait()).await.unwrap().success());
        self.workers[index] = Worker { process: self.spawn(index, config), config: config.clone() };
    }

    /// Sends `signal` to a holder, and returns its index once other workers have taken over.
    async fn interrupt(&self, signal: Signal) -> usize {
        let (sender, receiver) = oneshot::channel();
        self.shared.lock().unwrap().fault = Some((signal, sender));
        let index = within(TEST_TIMEOUT, receiver).await.unwrap();
        self.progresses(1).await;
        index
    }

    /// Restarts one worker at a time. With faults, a holder is killed and another paused while both versions run.
    async fn roll_out(&mut self, config: &Value, faults: Faults) {
        let has_faults = faults == Faults::KillsAndPauses;
        for index in 0..WORKERS {
            self.restart(index, config).await;
            self.progresses(20).await;
            if has_faults && index == 2 {
                let killed = self.interrupt(Signal::KILL).await;
                let worker = self.spawn(killed, &self.workers[killed].config);
                self.workers[killed].process = worker;
            } else if has_faults && index == 4 {
                let paused = self.interrupt(Signal::STOP).await;
                self.resume(paused).await;
            }
        }
    }

    /// Resumes a paused holder, and waits until the fence has rejected its write.
    async fn resume(&self, index: usize) {
        let rejections = || self.shared.lock().unwrap().counter.rejections;
        let before = rejections();
        send(Signal::CONT, pid(&self.workers[index].process));
        until(|| rejections() > before).await;
    }
}

fn handle(shared: &mut Shared, index: usize, pid: Pid, request: Request) -> Option<u64> {
    let response = shared.counter.handle(index, request, Clock::system().now().since_boot());
    let is_accepted_read = request.write.is_none() && response.is_some();
    if is_accepted_read && let Some((signal, sender)) = shared.fault.take() {
        send(signal, pid);
        if signal == Signal::KILL {
            shared.counter.forget(index);
        }
        sender.send(index).unwrap();
    }
    response
}

async fn migrate(faults: Faults) {
    let redis = Deployment::start(Kind::Redis).await;
    let mut config = json!({ "url": redis.url(), "ttl": TTL });
    let targets = [Deployment::start(Kind::Etcd).await, Deployment::start(Kind::Postgres).await, redis];
    let mut fleet = Fleet::start(&config);
    for target in targets.iter().map(Deployment::url) {
        config["migrate_to"] = target.into();
        fleet.roll_out(&config, faults).await;
        fleet.progresses(100).await;
        let paused = if faults == Faults::KillsAndPauses { Some(fleet.interrupt(Signal::STOP).await) } else { None };
        config = json(&config, &["migrate", "switch"]).await;
        fleet.progresses(100).await;
        if let Some(paused) = paused {
            fleet.resume(paused).await;
        }
        fleet.roll_out(&config, faults).await;
        fleet.progresses(100).await;
    }
    let counter = &fleet.shared.lock().unwrap().counter;
    let Counter { writes, rejections, longest_stall, .. } = counter;
    println!("{writes} updates, {rejections} stale writes rejected, longest stall {longest_stall:.2?} (TTL {TTL})");
    assert_eq!(counter.violations, [""; 0]);
    assert_eq!(counter.value, *writes, "an update was lost");
}

pub(crate) async fn without_faults() {
    migrate(Faults::None).await;
}

pub(crate) async fn with_kills_and_pauses() {
    migrate(Faults::KillsAndPauses).await;
}
