//! Many clients at once, at random. What they saw, and what the service was seen to keep, has to obey the rules for
//! every history.
use std::panic::Location;
use std::time::Duration;

use fastrand::Rng;
use lock_core::{BootTime, LockName};
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

use crate::history::ghosts::Limits;
use crate::history::oracles::Violation;
use crate::history::prober::ProbeResults;
use crate::history::recorder::Recorder;
use crate::history::{Became, Event, History, Line, ProcessEvent, What};
use crate::process::Process;
use crate::process::pending_request::PendingRequest;
use crate::process::protocol::{Command, Response};
use crate::process::workloads::stress::StressWorkload;
use crate::suite::case::cases;
use crate::suite::failure::{AttemptFailure, Evidence, ensure, fail, too_slow};
use crate::trial::client_checks::LockChecks;
use crate::{Seed, Trial};

cases! { "stress":
    the_history_of_a_crowd_is_sound,
    the_history_of_processes_that_are_stopped_and_killed_is_sound needs Processes,
    the_history_of_readers_and_writers_is_sound since 4 needs Shared,
    the_history_of_paused_and_killed_readers_is_sound since 4 needs Processes Shared,
}

/// On any machine the threads that matter run at least this often.
const LATE: Duration = Duration::from_secs(3);

/// 100 tasks of four clients fight for four locks.
async fn the_history_of_a_crowd_is_sound(t: &Trial) {
    run_tasks(t, Seed::from_environment("stress::the_history_of_a_crowd_is_sound"), 100, false).await;
}

async fn the_history_of_readers_and_writers_is_sound(t: &Trial) {
    run_tasks(t, Seed::from_environment("stress::the_history_of_readers_and_writers_is_sound"), 40, true).await;
}

async fn run_tasks(t: &Trial, seed: Seed, tasks: usize, has_readers: bool) {
    const ROUNDS: usize = 12;
    // On paused time the clients run on this thread, so this makes the whole run repeatable.
    let _seeded = seed.seed_thread();
    let recorder = Recorder::new(t.clock().clone());
    let names = ["/a", "/b", "/c", "/d"].map(|end| t.name_with(end)).to_vec();
    let crowd = StressWorkload {
        tasks,
        has_readers,
        rounds: Some(ROUNDS),
        hold: Duration::from_millis(3),
        ttl: t.steady_ttl(),
        ..crowd(t, seed, &names)
    };
    let prober = t.start_prober(&names);
    let clients: Vec<_> = (0..4).map(|_| t.client()).collect();
    let failures = crowd.run(&clients, &recorder, &watch::Sender::new(false).subscribe()).await;
    for client in &clients {
        let left = client.close(t.wait_limit()).await;
        ensure!(left.is_empty(), "a client failed to release {left:?}; {seed}");
    }
    recorder.becomes(Became::Closed);
    let grants = judged(t, recorder.lines(), prober.finish(t).await, crowd.ttl, seed);
    // Checked after the history, since a failure may only follow from what that shows.
    let failures = failures.into_iter().map(|failure| AttemptFailure::from(failure.into_panic()));
    // One that is retried must not hide one that is not.
    if let Some(failure) = failures.min_by_key(|failure| failure.is_retryable) {
        std::panic::resume_unwind(Box::new(failure));
    }
    all_can_be_had(t, &names).await;
    let least = crowd.tasks * ROUNDS / 4;
    if grants < least {
        too_slow(format_args!("only {grants} acquisitions succeeded, expected at least {least}; {seed}"));
    }
}

/// Eight processes with four tasks each fight for three locks. One that holds a lock is stopped or killed, again and again.
async fn the_history_of_processes_that_are_stopped_and_killed_is_sound(t: &Trial) {
    let seed = Seed::from_environment("stress::the_history_of_processes_that_are_stopped_and_killed_is_sound");
    run_processes(t, seed, PROCESSES, DISTURBANCES, false).await;
}

/// The same with readers and writers, at half the size. It is always a reader that is stopped or killed.
async fn the_history_of_paused_and_killed_readers_is_sound(t: &Trial) {
    let seed = Seed::from_environment("stress::the_history_of_paused_and_killed_readers_is_sound");
    run_processes(t, seed, PROCESSES / 2, DISTURBANCES / 2, true).await;
}

async fn run_processes(t: &Trial, seed: Seed, processes: usize, disturbances: usize, has_readers: bool) {
    let names = ["/a", "/b", "/c"].map(|end| t.name_with(end)).to_vec();
    let crowd = StressWorkload { tasks: 4, has_readers, ttl: t.ttl(), hold: t.ttl() / 8, ..crowd(t, seed, &names) };
    let prober = t.start_prober(&names);
    let mut town = Town::new(t, crowd);
    let mut rng = seed.rng(usize::MAX);
    for _ in 0..processes {
        town.one_more();
    }
    for _ in 0..disturbances {
        town.one_is_disturbed(&mut rng).await;
    }
    let undisturbed = t.clock().now();
    let failures = town.ends().await;
    let (ttl, Limits { lives, late }) = (town.crowd.ttl, limits(t, town.crowd.ttl, Duration::ZERO));
    // What the killed ones had is over by then.
    t.clock().sleep_until(undisturbed + late + lives).await;
    judged(t, town.lines, prober.finish(t).await, ttl, seed);
    ensure!(failures.is_empty(), "{}; {seed}", failures.join("; "));
    all_can_be_had(t, &names).await;
}

const PROCESSES: usize = 8;

/// Every second one of them takes about a ttl.
const DISTURBANCES: usize = 12;

/// How much of it a failure shows: enough for what each task did last.
const LAST: usize = 100;

/// The processes of a run, and what they and this one have told.
struct Town<'a> {
    t: &'a Trial,
    crowd: StressWorkload,
    processes: Vec<Citizen>,
    born: u32,
    tell: mpsc::UnboundedSender<Line>,
    told: mpsc::UnboundedReceiver<Line>,
    lines: Vec<Line>,
}

struct Citizen {
    number: u32,
    process: Process,
    life: PendingRequest,
}

impl<'a> Town<'a> {
    fn new(t: &'a Trial, crowd: StressWorkload) -> Self {
        let (tell, told) = mpsc::unbounded_channel();
        Self { t, crowd, processes: Vec::new(), born: 0, tell, told, lines: Vec::new() }
    }

    fn one_more(&mut self) {
        self.born += 1;
        let (number, tell) = (self.born, self.tell.clone());
        // The receiver lives as long as the processes.
        let mut process = self.t.recorded_process(move |line| _ = tell.send(line));
        let crowd = StressWorkload { first_task: number as usize * self.crowd.tasks, ..self.crowd.clone() };
        let life = process.send("run workload", Command::RunStress { process: number, workload: crowd });
        let life = life.with_timeout(self.t.wait_limit() * 4);
        self.processes.push(Citizen { number, process, life });
    }

    /// Somebody who has just got a lock is killed, or stopped for a while.
    async fn one_is_disturbed(&mut self, rng: &mut Rng) {
        sleep(self.t.ttl().mul_f64(rng.f64() / 2.0)).await;
        let t = self.t;
        let holder = match timeout(t.wait_limit(), self.next_holder()).await {
            Ok(holder) => holder,
            Err(_) => self.gets_nothing(),
        };
        let is_holder = |citizen: &Citizen| citizen.number == holder;
        let Some(at) = self.processes.iter().position(is_holder) else { return };
        if rng.bool() {
            let mut dead = self.processes.swap_remove(at);
            self.lines.push(ProcessEvent::new(t.clock().now(), dead.number, Became::Stopped).into());
            let at = dead.process.kill();
            self.lines.push(ProcessEvent::new(at, dead.number, Became::Dead).into());
            self.one_more();
            return;
        }
        self.lines.push(ProcessEvent::new(t.clock().now(), holder, Became::Stopped).into());
        self.processes[at].process.pause();
        sleep(t.ttl().mul_f64(rng.f64() * 2.0)).await;
        self.processes[at].process.resume();
        self.lines.push(ProcessEvent::new(t.clock().now(), holder, Became::Running).into());
    }

    /// Who gets a lock next, of those who are there.
    async fn next_holder(&mut self) -> u32 {
        while let Ok(line) = self.told.try_recv() {
            self.lines.push(line);
        }
        loop {
            let line = self.told.recv().await.expect("this end can tell too");
            let holder = match &line {
                Line::Event(event) if self.is_victim(event) => Some(event.process()),
                _ => None,
            };
            self.lines.push(line);
            let is_there = |number: &u32| self.processes.iter().any(|citizen| citizen.number == *number);
            if let Some(holder) = holder.filter(is_there) {
                return holder;
            }
        }
    }

    /// Returns whether `event` is a grant, and a reader's if the crowd has readers.
    fn is_victim(&self, event: &Event) -> bool {
        let is_request =
            |line: &Line| matches!(line, Line::Event(it) if (it.op, it.what) == (event.op, What::AsksShared));
        matches!(event.what, What::Granted { .. })
            && (!self.crowd.has_readers || self.lines.iter().rev().any(is_request))
    }

    /// Ends the case with what the processes told last.
    fn gets_nothing(&self) -> ! {
        let last = self.lines[self.lines.len().saturating_sub(LAST)..].iter().map(|line| format!("\n  {line}"));
        let message = format!(
            "no process acquired a lock within {:?}; last events:{}",
            self.t.wait_limit(),
            last.collect::<String>()
        );
        fail(Location::caller(), Evidence::Silence, message)
    }

    /// All of them end and give back what they have. What went wrong in them.
    async fn ends(&mut self) -> Vec<String> {
        for citizen in &mut self.processes {
            citizen.process.send("end", Command::EndStress);
        }
        let mut failures = Vec::new();
        for mut citizen in std::mem::take(&mut self.processes) {
            let at = Location::caller();
            match citizen.life.response(at).await {
                Response::StressEnded { failure } => failures.extend(failure),
                other => citizen.life.fail(at, "its workload to finish", &other),
            }
            let at = citizen.process.exit().await;
            self.lines.push(ProcessEvent::new(at, citizen.number, Became::Dead).into());
        }
        while let Ok(line) = self.told.try_recv() {
            self.lines.push(line);
        }
        failures
    }
}

/// A crowd on these locks, as both cases have it.
fn crowd(t: &Trial, seed: Seed, names: &[LockName]) -> StressWorkload {
    StressWorkload {
        seed,
        first_task: 0,
        tasks: 0,
        rounds: None,
        names: names.to_vec(),
        ttl: t.ttl(),
        short_ttl: t.ttl(),
        hold: Duration::ZERO,
        wait: t.wait_limit() * 4,
        has_readers: false,
    }
}

/// Ends the case unless everything is as it has to be. How often a lock was granted.
fn judged(t: &Trial, lines: Vec<Line>, probed: ProbeResults, ttl: Duration, seed: Seed) -> usize {
    let probes = probed.probes.into_iter().map(Line::from);
    let history = History::new(lines.into_iter().chain(probes));
    let mut violations = history.violations();
    violations.extend(history.ghosts(&limits(t, ttl, probed.lag)));
    ensure!(violations.is_empty(), "the history violates invariants; {seed}\n  {}", Violation::summary(&violations));
    history.grants()
}

/// What a grant of `ttl` may outlive, on a machine that was behind by `lag` at some moment.
fn limits(t: &Trial, ttl: Duration, lag: Duration) -> Limits {
    let lives = t.expired_by(BootTime::from_boot(Duration::ZERO), ttl).since_boot();
    Limits { lives, late: LATE + lag * 4 }
}

async fn all_can_be_had(t: &Trial, names: &[LockName]) {
    for name in names {
        t.client().lock(name.as_str()).ttl(t.long_ttl()).wait(t.wait_limit()).acquires_and_releases().await;
    }
}
