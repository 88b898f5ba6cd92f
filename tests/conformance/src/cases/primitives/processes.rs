//! Semaphores and sets of locks, shared between processes.
use std::collections::BTreeMap;
use std::ops::Range;
use std::panic::Location;
use std::time::Duration;

use lock_core::{BootTime, LockName};
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::time::timeout;

use crate::history::oracles::Violation;
use crate::history::{Became, Event, History, Line, ProcessEvent, What};
use crate::process::Process;
use crate::process::pending_request::PendingRequest;
use crate::process::protocol::{Command, Response};
use crate::process::workloads::{Account, Bank, PermitCycles, TempDir};
use crate::suite::case::cases;
use crate::suite::failure::{ensure, too_slow};
use crate::{Seed, Trial};

cases! { "processes":
    twelve_processes_share_three_permits_while_holders_fail since 3 needs Processes,
    transfers_between_accounts_finish_and_keep_the_total since 3 needs Processes,
}

const PERMITS: usize = 3;

/// How many grants of other slots must pass before a case concludes that a slot is never granted.
///
/// Waiters pick among the free slots at random, so a slot can be skipped by chance. A time limit alone would not rule
/// that out, because slow hand-offs leave time for only a few picks.
const GRANTS_TO_REACH_ANY_SLOT: usize = 50;

/// The processes that share a semaphore, and their history.
struct Pool<'a> {
    t: &'a Trial,
    processes: BTreeMap<u32, (Process, PendingRequest)>,
    started: u32,
    sender: UnboundedSender<Line>,
    receiver: UnboundedReceiver<Line>,
    lines: Vec<Line>,
}

impl<'a> Pool<'a> {
    fn new(t: &'a Trial) -> Self {
        let (sender, receiver) = mpsc::unbounded_channel();
        Self { t, processes: BTreeMap::new(), started: 0, sender, receiver, lines: Vec::new() }
    }

    fn start_process(&mut self) {
        self.started += 1;
        let sender = self.sender.clone();
        let mut process = self.t.recorded_process(move |line| _ = sender.send(line));
        let ttl = self.t.steady_ttl();
        let name = self.t.name().clone();
        let cycles = PermitCycles { process: self.started, name, permits: PERMITS, ttl, hold: ttl / 4 };
        let request = process.send("cycle permits", Command::CyclePermits(cycles));
        self.processes.insert(self.started, (process, request));
    }

    /// Waits for the next grant after `since` to a running process.
    async fn next_grant(&mut self, since: BootTime) -> Event {
        let t = self.t;
        let grant = async {
            loop {
                let line = self.receiver.recv().await.expect("the pool has a sender");
                self.lines.push(line.clone());
                if let Line::Event(event @ Event { what: What::Granted { .. }, .. }) = line
                    && event.at > since
                    && self.processes.contains_key(&event.process())
                {
                    return event;
                }
            }
        };
        t.wait_for(grant, "a process to acquire a permit").await
    }

    /// Like `next_grant`, but skips grants until `wanted` accepts the name of the granted slot.
    async fn grant(&mut self, since: BootTime, wanted: impl Fn(&LockName) -> bool) -> Event {
        let deadline = self.t.clock().now() + self.t.wait_limit();
        let mut others = 0;
        loop {
            let grant = self.next_grant(since).await;
            if wanted(&grant.name) {
                return grant;
            }
            others += 1;
            let may_be_chance = others < GRANTS_TO_REACH_ANY_SLOT || self.t.clock().now() < deadline;
            ensure!(may_be_chance, "a slot was not granted during {others} grants of other slots");
        }
    }

    /// Pauses a process and removes it from the pool. The history records the time of the pause, since the process may
    /// stop counting as a holder from then on.
    fn pause(&mut self, number: u32) -> (Process, PendingRequest) {
        self.record(number, Became::Stopped);
        let (mut process, request) = self.processes.remove(&number).expect("the process is running");
        process.pause();
        (process, request)
    }

    fn kill(&mut self, number: u32) {
        let (mut process, mut request) = self.pause(number);
        request.ensure_pending();
        process.kill();
        self.record(number, Became::Dead);
    }

    fn record(&mut self, number: u32, became: Became) {
        self.lines.push(ProcessEvent::new(self.t.clock().now(), number, became).into());
    }

    /// Kills one holder and pauses another. Waits until both of their slots have been granted again, and then resumes
    /// the paused process.
    async fn fail_two_holders(&mut self) {
        let killed = self.next_grant(self.t.clock().now()).await;
        self.kill(killed.process());
        self.start_process();
        let paused = self.grant(self.t.clock().now(), |slot| *slot != killed.name).await;
        let (mut process, request) = self.pause(paused.process());
        let mut slots = vec![killed.name, paused.name.clone()];
        while !slots.is_empty() {
            let grant = self.grant(paused.at, |slot| slots.contains(slot)).await;
            slots.retain(|slot| *slot != grant.name);
        }
        process.resume();
        self.record(paused.process(), Became::Running);
        self.processes.insert(paused.process(), (process, request));
    }

    /// Returns the highest number of permits that were valid at the same time. Only holds that begin and end within
    /// `period` count.
    fn most_permits(&self, period: Range<BootTime>) -> usize {
        let history = History::new(self.lines.iter().cloned());
        let mut holds = Vec::from_iter(history.holds_by_lock().into_values().flatten());
        holds.retain(|hold| period.start <= hold.granted && hold.end < period.end);
        let valid_at = |time| holds.iter().filter(|hold| (hold.granted..hold.end).contains(&time)).count();
        holds.iter().map(|hold| valid_at(hold.granted)).max().unwrap_or(0)
    }
}

async fn twelve_processes_share_three_permits_while_holders_fail(t: &Trial) {
    let started = t.clock().now();
    let mut pool = Pool::new(t);
    for _ in 0..12 {
        pool.start_process();
    }
    pool.fail_two_holders().await;
    pool.fail_two_holders().await;
    // The failures must not have leaked a permit.
    let recovered = t.clock().now();
    let mut granted = Vec::new();
    while granted.len() < PERMITS {
        granted.push(pool.grant(recovered, |slot| !granted.contains(slot)).await.name);
    }
    // Wait until all permits have been held at the same time. The period ends now, which excludes holds whose release
    // has not been recorded yet, because their end lies in the future.
    let becomes_full = async {
        while pool.most_permits(recovered..t.clock().now()) < PERMITS {
            pool.next_grant(recovered).await;
        }
    };
    let was_full = timeout(t.wait_limit(), becomes_full).await.is_ok();
    let running = Vec::from_iter(pool.processes.keys().copied());
    for number in running {
        pool.kill(number);
    }
    while let Ok(line) = pool.receiver.try_recv() {
        pool.lines.push(line);
    }

    let most = pool.most_permits(started..started + Duration::MAX);
    ensure!(most <= PERMITS, "a semaphore with {PERMITS} permits had up to {most} valid ones");
    let violations = History::new(pool.lines).violations();
    ensure!(violations.is_empty(), "the history of a slot violates invariants:\n  {}", Violation::summary(&violations));
    // Holds rarely overlap if a hand-off takes longer than a hold. `too_slow` makes the suite retry the case with
    // longer holds.
    if !was_full {
        too_slow("three permits were never held concurrently");
    }
}

async fn transfers_between_accounts_finish_and_keep_the_total(t: &Trial) {
    const PROCESSES: usize = 8;
    const TRANSFERS: usize = 20;
    const ACCOUNTS: usize = 10;
    const BALANCE: i64 = 1000;

    let seed = Seed::from_environment("processes::transfers_between_accounts_finish_and_keep_the_total");
    let directory = TempDir::create(t.name());
    let name = t.name().clone();
    let bank = Bank {
        name,
        directory: directory.path().to_owned(),
        accounts: ACCOUNTS,
        ttl: t.long_ttl(),
        wait: t.wait_limit() * 2,
    };
    for number in 0..ACCOUNTS {
        bank.write(number, Account { balance: BALANCE, transfers: 0 });
    }

    let processes = Vec::from_iter((0..PROCESSES).map(|number| {
        let mut process = t.process();
        let request =
            process.send("transfer", Command::Transfer { bank: bank.clone(), seed, number, count: TRANSFERS });
        (process, request.with_timeout(t.wait_limit() * 6))
    }));
    for (_process, mut request) in processes {
        match request.response(Location::caller()).await {
            Response::Done => {}
            other => request.fail(Location::caller(), &format!("its transfers to finish ({seed})"), &other),
        }
    }
    let accounts = Vec::from_iter((0..ACCOUNTS).map(|number| bank.read(number)));
    let total: i64 = accounts.iter().map(|account| account.balance).sum();
    let updates: usize = accounts.iter().map(|account| account.transfers).sum();
    ensure!(total == BALANCE * ACCOUNTS as i64, "the total has changed to {total}; {seed}: {accounts:?}");
    ensure!(updates == 2 * PROCESSES * TRANSFERS, "only {updates} updates were kept; {seed}: {accounts:?}");
}
