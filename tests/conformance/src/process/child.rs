//! The other side of a [`Process`](crate::process::Process): this test binary, started again to do what a case says.
use std::io::{self, BufRead, Write};
use std::process::ExitCode;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use lock_core::{Clock, Error, ErrorKind, LeaseState, Lock, LockClient, LockGuard, LockName, Release, Result};
use rustix::process::{Signal, getpid, kill_process};
use tokio::runtime::Builder;
use tokio::sync::{mpsc, watch};

use crate::history::recorder::Recorder;
use crate::history::{Became, Line, What};
use crate::process::protocol::{Command, Order, Response, Said};
use crate::process::workloads::stress::StressWorkload;
use crate::suite::failure::AttemptFailure;
use crate::trial::instance::Instance;

/// The variable that turns this binary into such a process, and says where the service is.
pub(crate) const ADDRESS: &str = "LOCK_CONFORMANCE_PROCESS";

/// How long a crowd's client may take to give everything back.
const CLOSING: Duration = Duration::from_secs(15);

/// What a process has, whichever of its threads and tasks works on it.
#[derive(Clone)]
struct Serving {
    backend: Instance,
    client: LockClient,
    /// The clock of `client`.
    clock: Clock,
    guard: Arc<Mutex<Option<Arc<LockGuard>>>>,
    end_of_crowd: watch::Sender<bool>,
}

/// Follows the orders on the standard input, until it ends. This process exits with its parent, except that
/// outside Linux it survives if it is stopped when the parent is killed.
pub(crate) fn serve(backend: Instance) -> ExitCode {
    // The end of the input comes as well when the other process is killed, but a process that is stopped would not see it.
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::process::set_parent_process_death_signal(Some(Signal::KILL)) {
        eprintln!("error: cannot set the parent-death signal: {error}");
        return ExitCode::FAILURE;
    }
    let clock = Clock::system();
    let client = LockClient::builder(backend.clone()).clock(clock.clone()).build();
    let serving = Serving { backend, client, clock, guard: Arc::default(), end_of_crowd: watch::Sender::new(false) };
    let runtime = Builder::new_current_thread().enable_all().build().expect("failed to build a tokio runtime");
    let (sender, mut orders) = mpsc::unbounded_channel();
    let reader = serving.clone();
    // A thread of its own: whatever blocks the runtime, the end of the input ends the process.
    std::thread::spawn(move || reader.reads(&sender));
    runtime.block_on(async {
        while let Some(order) = orders.recv().await {
            tokio::spawn(serving.clone().does(order));
        }
    });
    ExitCode::SUCCESS
}

impl Serving {
    fn reads(&self, orders: &mpsc::UnboundedSender<Order>) {
        for line in io::stdin().lock().lines() {
            let Ok(line) = line.inspect_err(|error| report("read a command", error)) else { break };
            let order: Order = serde_json::from_str(&line).expect("invalid command from the parent process");
            match order.task {
                // At once and from here: nothing that is under way in the runtime comes before it.
                Command::Stand => says(order.number, answer(self.stands())),
                Command::Exit => std::process::exit(0),
                // The receiver lives as long as the process.
                _ => _ = orders.send(order),
            }
        }
        ends_at_once();
    }

    async fn does(self, order: Order) {
        let answer = match order.task {
            Command::Acquire { name, ttl } => self.acquires(order.number, &self.lock(&name, ttl)).await,
            Command::TryAcquire { name, ttl } => {
                let tried = self.lock(&name, ttl).try_acquire().await;
                answer(tried.map(|guard| guard.map_or(Response::Refused, |guard| self.holds(guard))))
            }
            Command::Extend => answer(self.extends().await),
            Command::Release => answer(self.releases().await),
            Command::Churn { process, name, ttl } => {
                let recorder = recorder(process);
                answer(self.churns(&recorder, &name, ttl).await)
            }
            Command::RunStress { process, workload: crowd } => self.is_a_crowd(&recorder(process), &crowd).await,
            Command::CyclePermits(cycles) => {
                answer(cycles.run(&self.client, |line| say(&Said::History(line))).await.map(|()| Response::Done))
            }
            Command::Transfer { bank, seed, number, count } => {
                answer(bank.transfer(&self.client, seed, number, count).await.map(|()| Response::Done))
            }
            Command::RunOncePer { job, time, period, host } => {
                self.clock.jump(time.saturating_sub(self.clock.unix_time()));
                answer(job.run(&self.client, period, host).await.map(|()| Response::Done))
            }
            Command::EndStress => {
                self.end_of_crowd.send_replace(true);
                return;
            }
            Command::Stand | Command::Exit => unreachable!("whoever reads the orders does these"),
        };
        says(order.number, answer);
    }

    async fn acquires(&self, order: u64, lock: &Lock) -> Response {
        let answered = self.backend.next_acquire_response();
        let mut acquired = std::pin::pin!(lock.acquire());
        let ended = tokio::select! {
            biased;
            ended = &mut acquired => ended,
            () = answered => {
                says(order, Response::Waits);
                acquired.await
            }
        };
        answer(ended.map(|guard| self.holds(guard)))
    }

    fn holds(&self, guard: LockGuard) -> Response {
        let token = guard.token();
        *self.guard.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(guard));
        Response::Granted { token }
    }

    fn stands(&self) -> Result<Response> {
        let guard = self.guard()?;
        Ok(Response::Stands { is_held: guard.is_held(), is_lost: guard.state() == LeaseState::Lost })
    }

    async fn extends(&self) -> Result<Response> {
        let guard = self.guard()?;
        guard.extend(guard.ttl()).await.map(|()| Response::Extended)
    }

    async fn releases(&self) -> Result<Response> {
        let release = self.guard()?.release().await?;
        Ok(Response::Released { was_held: release == Release::Released })
    }

    async fn churns(&self, recorder: &Recorder, name: &LockName, ttl: Duration) -> Result<Response> {
        loop {
            let acquisition = recorder.asks(name);
            match self.lock(name, ttl).acquire().await {
                Ok(guard) => {
                    acquisition.record(What::Granted { token: guard.token(), until: guard.lease().deadline() });
                    acquisition.record(What::Releases);
                    guard.release().await?;
                }
                // On a busy machine a lease can be over before anybody comes to take it.
                Err(error) if error.kind() == ErrorKind::Lost => acquisition.record(What::Failed(error.kind())),
                Err(error) => return Err(error),
            }
        }
    }

    async fn is_a_crowd(&self, recorder: &Recorder, crowd: &StressWorkload) -> Response {
        let failures = crowd.run(std::slice::from_ref(&self.client), recorder, &self.end_of_crowd.subscribe()).await;
        if self.client.close(CLOSING).await.is_empty() {
            recorder.becomes(Became::Closed);
        }
        let failure =
            failures.into_iter().next().map(|ended| AttemptFailure::from(ended.into_panic()).failure.to_string());
        Response::StressEnded { failure }
    }

    fn lock(&self, name: &LockName, ttl: Duration) -> Lock {
        self.client.lock(name.as_str()).ttl(ttl)
    }

    fn guard(&self) -> Result<Arc<LockGuard>> {
        let guard = self.guard.lock().unwrap_or_else(PoisonError::into_inner).clone();
        guard.ok_or_else(|| Error::new(ErrorKind::Unexpected, "this process was never granted a lock"))
    }
}

fn recorder(process: u32) -> Recorder {
    Recorder::of_process(Clock::system(), process, |line: &Line| say(&Said::History(line.clone())))
}

fn answer(ended: Result<Response>) -> Response {
    ended.unwrap_or_else(|error| Response::Failed { kind: error.kind(), message: error.to_string() })
}

fn says(number: u64, answer: Response) {
    say(&Said::Response { number, answer });
}

/// It has to be in the pipe, where it outlives this process, before anything else happens.
fn say(said: &Said) {
    let line = serde_json::to_string(said).expect("what is said is plain data") + "\n";
    let mut output = io::stdout().lock();
    if let Err(error) = output.write_all(line.as_bytes()).and_then(|()| output.flush()) {
        report("write a response", &error);
        ends_at_once();
    }
}

/// Prints why this process is about to kill itself, unless the parent has closed the pipe.
fn report(action: &str, error: &io::Error) {
    if error.kind() != io::ErrorKind::BrokenPipe {
        let _ = writeln!(io::stderr(), "error: child process {} failed to {action}: {error}", std::process::id());
    }
}

/// Without a clean exit, which might wait for something that a stopped or blocked thread holds.
fn ends_at_once() {
    // This can't fail: a process may always signal itself.
    let _ = kill_process(getpid(), Signal::KILL);
}
