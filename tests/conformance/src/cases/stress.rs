//! Stress tests: many concurrent clients run a random workload. The history of their calls, and the service's state as
//! probed during the run, must satisfy every invariant.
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
use crate::suite::failure::{AttemptFailure, Evidence, ensure, fail, fail_with_error, too_slow};
use crate::trial::client_checks::LockChecks;
use crate::{Seed, Trial};

cases! { "stress":
    the_history_of_a_crowd_is_sound,
    the_history_of_processes_that_are_stopped_and_killed_is_sound needs Processes,
    the_history_of_readers_and_writers_is_sound since 4 needs Shared,
    the_history_of_paused_and_killed_readers_is_sound since 4 needs Processes Shared,
}

/// The longest time that a thread of a client or of the service is assumed to wait for the CPU, at a time scale of 1.
const MAX_SCHEDULING_DELAY: Duration = Duration::from_secs(3);

/// The kinds of claims that a workload makes.
#[derive(Clone, Copy, PartialEq)]
enum Claims {
    Exclusive,
    /// Both readers and writers.
    Mixed,
}

/// 100 tasks of four clients contend for four locks.
async fn the_history_of_a_crowd_is_sound(t: &Trial) {
    run_tasks(t, Seed::from_environment("stress::the_history_of_a_crowd_is_sound"), 100, Claims::Exclusive).await;
}

async fn the_history_of_readers_and_writers_is_sound(t: &Trial) {
    run_tasks(t, Seed::from_environment("stress::the_history_of_readers_and_writers_is_sound"), 40, Claims::Mixed)
        .await;
}

async fn run_tasks(t: &Trial, seed: Seed, tasks: usize, claims: Claims) {
    const ROUNDS: usize = 12;
    // Seed this thread's random generator. When time is paused, the clients run on this thread too, so the whole run is
    // repeatable.
    let _seeded = seed.seed_thread();
    let recorder = Recorder::new(t.clock().clone());
    let names = ["/a", "/b", "/c", "/d"].map(|suffix| t.name_with(suffix)).to_vec();
    let workload = StressWorkload {
        tasks,
        has_readers: claims == Claims::Mixed,
        rounds: Some(ROUNDS),
        hold: Duration::from_millis(3),
        ttl: t.steady_ttl(),
        slow_call: if t.version() >= 9 { t.slow_call() } else { Duration::ZERO },
        ..base_workload(t, seed, &names)
    };
    let prober = t.start_prober(&names);
    let clients: Vec<_> = (0..4).map(|_| t.client()).collect();
    // The last argument is a signal to end the workload early, which this case never sends.
    let failures = workload.run(&clients, &recorder, &watch::Sender::new(false).subscribe()).await;
    for client in &clients {
        let left = client.close(t.wait_limit()).await;
        ensure!(left.is_empty(), "a client failed to release {left:?}; {seed}");
    }
    recorder.becomes(Became::Closed);
    let probed = prober.finish(t).await;
    let grants = check_history(t, recorder.lines(), &probed, workload.ttl, seed);
    // Check the tasks' failures after the history, since a failure may be only the consequence of a violation that the
    // history shows.
    let failures = failures.into_iter().map(|failure| AttemptFailure::from(failure.into_panic()));
    // Prefer a final failure, so that a retryable one cannot hide it. `false` sorts before `true`.
    if let Some(failure) = failures.min_by_key(|failure| failure.is_retryable) {
        if failure.is_retryable && t.version() >= 9 {
            ensure_all_are_free(t, &names).await;
        }
        std::panic::resume_unwind(Box::new(failure));
    }
    ensure_all_are_free(t, &names).await;
    ensure_probes_succeeded(t, probed);
    let min_grants = workload.tasks * ROUNDS / 4;
    if grants < min_grants {
        too_slow(format_args!("only {grants} acquisitions succeeded, expected at least {min_grants}; {seed}"));
    }
}

/// Eight processes with four tasks each contend for three locks, while holders are repeatedly paused or killed.
async fn the_history_of_processes_that_are_stopped_and_killed_is_sound(t: &Trial) {
    let seed = Seed::from_environment("stress::the_history_of_processes_that_are_stopped_and_killed_is_sound");
    run_processes(t, seed, PROCESSES, FAULTS, Claims::Exclusive).await;
}

/// Four processes with readers and writers contend for three locks, while holders are repeatedly paused or killed. The
/// paused or killed holder is always a reader.
async fn the_history_of_paused_and_killed_readers_is_sound(t: &Trial) {
    let seed = Seed::from_environment("stress::the_history_of_paused_and_killed_readers_is_sound");
    run_processes(t, seed, PROCESSES / 2, FAULTS / 2, Claims::Mixed).await;
}

async fn run_processes(t: &Trial, seed: Seed, processes: usize, faults: usize, claims: Claims) {
    let names = ["/a", "/b", "/c"].map(|suffix| t.name_with(suffix)).to_vec();
    let workload = StressWorkload {
        tasks: 4,
        has_readers: claims == Claims::Mixed,
        ttl: t.ttl(),
        hold: t.ttl() / 8,
        ..base_workload(t, seed, &names)
    };
    let prober = t.start_prober(&names);
    let mut pool = ProcessPool::new(t, workload);
    let mut rng = seed.rng(usize::MAX);
    for _ in 0..processes {
        pool.start_process();
    }
    let mut has_only_late_grants = false;
    for _ in 0..faults {
        sleep(t.ttl().mul_f64(rng.f64() / 2.0)).await;
        match timeout(t.wait_limit(), pool.next_holder()).await {
            Ok(holder) => pool.pause_or_kill(holder, &mut rng).await,
            Err(_) if pool.processes.iter().any(|worker| worker.request.has_late_grants()) => {
                has_only_late_grants = true;
                break;
            }
            Err(_) => pool.fail_without_grant(),
        }
    }
    let last_fault = t.clock().now();
    let failures = pool.finish().await;
    let ttl = pool.workload.ttl;
    let Limits { lives, late } = limits(t, ttl, Duration::ZERO);
    // Wait until the claims of the killed processes have expired.
    t.clock().sleep_until(last_fault + late + lives).await;
    let probed = prober.finish(t).await;
    check_history(t, pool.lines, &probed, ttl, seed);
    // Late grants explain the tasks that failed, since their waits have timed out.
    ensure!(has_only_late_grants || failures.is_empty(), "{}; {seed}", failures.join("; "));
    if !has_only_late_grants || t.version() >= 9 {
        ensure_all_are_free(t, &names).await;
    }
    if has_only_late_grants {
        too_slow(format_args!("grants arrive after their TTL; failed tasks: {failures:?}; {seed}"));
    }
    ensure_probes_succeeded(t, probed);
}

const PROCESSES: usize = 8;

/// How many times a run pauses or kills a holder. About half of these faults are pauses, which last one TTL on average.
const FAULTS: usize = 12;

/// The number of history lines that a failure shows: enough for the last action of each task.
const LINES_SHOWN: usize = 100;

/// The child processes of a run, and the history that they and this process have recorded.
struct ProcessPool<'a> {
    t: &'a Trial,
    workload: StressWorkload,
    processes: Vec<Worker>,
    started: u32,
    sender: mpsc::UnboundedSender<Line>,
    receiver: mpsc::UnboundedReceiver<Line>,
    lines: Vec<Line>,
}

struct Worker {
    number: u32,
    process: Process,
    request: PendingRequest,
}

impl<'a> ProcessPool<'a> {
    fn new(t: &'a Trial, workload: StressWorkload) -> Self {
        let (sender, receiver) = mpsc::unbounded_channel();
        Self { t, workload, processes: Vec::new(), started: 0, sender, receiver, lines: Vec::new() }
    }

    fn start_process(&mut self) {
        self.started += 1;
        let number = self.started;
        let sender = self.sender.clone();
        // The send cannot fail, because the receiver lives as long as the processes.
        let mut process = self.t.recorded_process(move |line| _ = sender.send(line));
        let workload = StressWorkload { first_task: number as usize * self.workload.tasks, ..self.workload.clone() };
        let request = process.send("run workload", Command::RunStress { process: number, workload });
        let request = request.with_timeout(self.t.wait_limit() * 4);
        self.processes.push(Worker { number, process, request });
    }

    /// Kills the process with the number `holder`, or pauses it for a while.
    async fn pause_or_kill(&mut self, holder: u32, rng: &mut Rng) {
        let t = self.t;
        let is_holder = |worker: &Worker| worker.number == holder;
        let Some(index) = self.processes.iter().position(is_holder) else { return };
        let should_kill = rng.bool();
        if should_kill {
            let mut dead = self.processes.swap_remove(index);
            self.lines.push(ProcessEvent::new(t.clock().now(), dead.number, Became::Stopped).into());
            let died_at = dead.process.kill();
            self.lines.push(ProcessEvent::new(died_at, dead.number, Became::Dead).into());
            self.start_process();
            return;
        }
        self.lines.push(ProcessEvent::new(t.clock().now(), holder, Became::Stopped).into());
        self.processes[index].process.pause();
        sleep(t.ttl().mul_f64(rng.f64() * 2.0)).await;
        self.processes[index].process.resume();
        self.lines.push(ProcessEvent::new(t.clock().now(), holder, Became::Running).into());
    }

    /// Waits for the next grant to a process that is still in the pool, and returns that process's number.
    async fn next_holder(&mut self) -> u32 {
        while let Ok(line) = self.receiver.try_recv() {
            self.lines.push(line);
        }
        loop {
            let line = self.receiver.recv().await.expect("the pool has a sender");
            let holder = match &line {
                Line::Event(event) if self.is_victim(event) => Some(event.process()),
                _ => None,
            };
            self.lines.push(line);
            let is_in_pool = |number: &u32| self.processes.iter().any(|worker| worker.number == *number);
            if let Some(holder) = holder.filter(is_in_pool) {
                return holder;
            }
        }
    }

    /// Returns whether `event` is a grant whose holder should be paused or killed. If the workload has readers, only a
    /// grant to a reader qualifies. Otherwise every grant does.
    fn is_victim(&self, event: &Event) -> bool {
        if !matches!(event.what, What::Granted { .. }) {
            return false;
        }
        if !self.workload.has_readers {
            return true;
        }
        let is_shared_request =
            |line: &Line| matches!(line, Line::Event(it) if it.op == event.op && it.what == What::AsksShared);
        self.lines.iter().rev().any(is_shared_request)
    }

    /// Fails the case because no lock was granted, and shows the end of the history.
    fn fail_without_grant(&self) -> ! {
        let last = self.lines[self.lines.len().saturating_sub(LINES_SHOWN)..].iter().map(|line| format!("\n  {line}"));
        let message = format!(
            "no process acquired a lock within {:?}; last events:{}",
            self.t.wait_limit(),
            last.collect::<String>()
        );
        fail(Location::caller(), Evidence::Silence, message)
    }

    /// Ends each process's workload, which releases its locks, and returns the failures that the processes report.
    async fn finish(&mut self) -> Vec<String> {
        for worker in &mut self.processes {
            worker.process.send("end", Command::EndStress);
        }
        let mut failures = Vec::new();
        for mut worker in std::mem::take(&mut self.processes) {
            let at = Location::caller();
            match worker.request.response(at).await {
                Response::StressEnded { failure, unreleased } => {
                    failures.extend(failure);
                    if !unreleased.is_empty() && self.t.version() >= 9 {
                        failures.push(format!("a process failed to release {unreleased:?}"));
                    }
                }
                other => worker.request.fail(at, "its workload to finish", &other),
            }
            let exited_at = worker.process.exit().await;
            self.lines.push(ProcessEvent::new(exited_at, worker.number, Became::Dead).into());
        }
        while let Ok(line) = self.receiver.try_recv() {
            self.lines.push(line);
        }
        failures
    }
}

/// Returns the settings that all stress cases share, for a workload on these locks.
fn base_workload(t: &Trial, seed: Seed, names: &[LockName]) -> StressWorkload {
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
        // A process that is paused can fail any call.
        slow_call: Duration::ZERO,
    }
}

/// Fails the case if the history violates an invariant. Returns the number of grants.
fn check_history(t: &Trial, lines: Vec<Line>, probed: &ProbeResults, ttl: Duration, seed: Seed) -> usize {
    let probes = probed.probes.iter().cloned().map(Line::from);
    let history = History::new(lines.into_iter().chain(probes));
    let mut violations = history.violations();
    violations.extend(history.ghosts(&limits(t, ttl, probed.lag)));
    ensure!(violations.is_empty(), "the history violates invariants; {seed}\n  {}", Violation::summary(&violations));
    history.grants()
}

/// A probe that failed could have seen a violation.
fn ensure_probes_succeeded(t: &Trial, probed: ProbeResults) {
    if let Some(error) = probed.error
        && t.version() >= 9
    {
        fail_with_error(
            error.kind(),
            Location::caller(),
            format!("failed to read the holders of a busy lock: {error}"),
        );
    }
}

/// Returns how long a grant of `ttl` may remain visible, on a machine that stalled for up to `lag`.
fn limits(t: &Trial, ttl: Duration, lag: Duration) -> Limits {
    // `expired_by` returns a point in time. Counting from time zero turns it into a duration.
    let lives = t.expired_by(BootTime::from_boot(Duration::ZERO), ttl).since_boot();
    let delay = if t.version() < 8 { MAX_SCHEDULING_DELAY } else { t.time_scale().limit(MAX_SCHEDULING_DELAY) };
    Limits { lives, late: delay + lag * 4 }
}

async fn ensure_all_are_free(t: &Trial, names: &[LockName]) {
    for name in names {
        t.client().lock(name.as_str()).ttl(t.long_ttl()).wait(t.wait_limit()).acquires_and_releases().await;
    }
}
