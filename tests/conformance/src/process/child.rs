//! The main loop of a [`Process`](crate::process::Process), which is a second instance of this test binary that
//! executes a case's commands.
use std::io::{self, BufRead, Write};
use std::process::ExitCode;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{
    Clock, Error, ErrorKind, LeaseState, Lock, LockClient, LockGuard, LockName, Release, Result, Timeouts,
};
use rustix::process::{Signal, getpid, kill_process};
use tokio::runtime::Builder;
use tokio::sync::{mpsc, watch};

use crate::history::recorder::Recorder;
use crate::history::{Became, Line, What};
use crate::process::protocol::{Command, Output, Request, Response};
use crate::process::workloads::stress::StressWorkload;
use crate::suite::failure::{AttemptFailure, is_expiry};
use crate::suite::time_scale::TimeScale;
use crate::trial::connecting::connect_with;
use crate::trial::instance::Instance;
use crate::trial::monitor::Monitor;

/// The environment variable that makes this binary run as a child process. Its value is the service's address.
pub(crate) const ADDRESS: &str = "LOCK_CONFORMANCE_PROCESS";

/// How long a stress workload's client may take to release its locks.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(15);

/// Executes commands. The process's threads and tasks each have a clone, and all clones share the same state.
#[derive(Clone)]
struct Executor {
    backend: Instance,
    client: LockClient,
    /// The clock of `client`.
    clock: Clock,
    time_scale: TimeScale,
    guard: Arc<Mutex<Option<Arc<LockGuard>>>>,
    end_stress: watch::Sender<bool>,
}

/// Executes the commands on standard input until standard input is closed.
///
/// This process exits when its parent does. There is one exception, on systems other than Linux: if this process is
/// paused when the parent is killed, it survives.
pub(crate) fn serve(backend: Instance) -> ExitCode {
    // Killing the parent closes this process's standard input, but a paused process would not notice that. So also ask
    // the kernel to kill this process when the parent dies.
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::process::set_parent_process_death_signal(Some(Signal::KILL)) {
        eprintln!("error: cannot set the parent-death signal: {error}");
        return ExitCode::FAILURE;
    }
    let clock = Clock::system();
    let monitor = Monitor::new(clock.clone(), |message| write_output(&Output::Violation(message)));
    let backend = backend.with_monitor(&Arc::new(monitor));
    // The parent has set the environment variable to the time scale of its current attempt.
    let time_scale = TimeScale::from_environment();
    let defaults = Timeouts::default();
    let client = LockClient::builder(backend.clone())
        .clock(clock.clone())
        .op_timeout(time_scale.limit(defaults.op_timeout))
        .connect_timeout(time_scale.limit(defaults.connect_timeout))
        .build();
    let executor =
        Executor { backend, client, clock, time_scale, guard: Arc::default(), end_stress: watch::Sender::new(false) };
    let runtime = Builder::new_current_thread().enable_all().build().expect("failed to build a tokio runtime");
    let (sender, mut requests) = mpsc::unbounded_channel();
    let reader = executor.clone();
    // A dedicated thread ends the process at the end of the input, even if the runtime is blocked.
    std::thread::spawn(move || reader.read_requests(&sender));
    runtime.spawn(executor.clone().report_late_grants());
    runtime.block_on(async {
        while let Some(request) = requests.recv().await {
            tokio::spawn(executor.clone().execute(request));
        }
    });
    ExitCode::SUCCESS
}

impl Executor {
    fn read_requests(&self, requests: &mpsc::UnboundedSender<Request>) {
        for line in io::stdin().lock().lines() {
            let line = match line {
                Ok(line) => line,
                Err(error) => {
                    report("read a command", &error);
                    break;
                }
            };
            let request: Request = serde_json::from_str(&line).expect("invalid command from the parent process");
            match request.command {
                // Respond from this thread, so that the check does not wait for any task in the runtime.
                Command::CheckLease => respond(request.number, into_response(self.lease_status())),
                Command::Exit => std::process::exit(0),
                // Sending cannot fail, because the receiver lives as long as the process.
                _ => {
                    let _ = requests.send(request);
                }
            }
        }
        kill_self();
    }

    async fn report_late_grants(self) {
        loop {
            self.backend.late_grant().await;
            write_output(&Output::LateGrant);
        }
    }

    async fn execute(self, request: Request) {
        let response = match request.command {
            Command::Connect { name, ttl } => {
                into_response(connect_with(&self.lock(&name, ttl)).await.map(|()| Response::Done))
            }
            Command::Acquire { name, ttl } => self.acquire(request.number, &self.lock(&name, ttl)).await,
            Command::TryAcquire { name, ttl } => into_response(self.try_acquire(&name, ttl).await),
            Command::Extend => into_response(self.extend().await),
            Command::Release => into_response(self.release().await),
            Command::Churn { process, name, ttl } => into_response(self.churn(&recorder(process), &name, ttl).await),
            Command::RunStress { process, workload } => self.run_stress(&recorder(process), &workload).await,
            Command::CyclePermits(cycles) => {
                let result = cycles.run(&self.client, |line| write_output(&Output::History(line))).await;
                into_response(result.map(|()| Response::Done))
            }
            Command::Transfer { bank, seed, number, count } => {
                into_response(bank.transfer(&self.client, seed, number, count).await.map(|()| Response::Done))
            }
            Command::RunOncePer { job, time, period, host } => {
                self.clock.jump(time.saturating_sub(self.clock.unix_time()));
                into_response(job.run(&self.client, period, host).await.map(|()| Response::Done))
            }
            Command::EndStress => {
                self.end_stress.send_replace(true);
                return;
            }
            Command::CheckLease | Command::Exit => unreachable!("the input thread handles these commands"),
        };
        respond(request.number, response);
    }

    /// Acquires `lock` for the request `number`. Sends an interim `Waiting` response if the service responds to the
    /// first attempt before the acquisition completes.
    async fn acquire(&self, number: u64, lock: &Lock) -> Response {
        let first_response = self.backend.next_acquire_response();
        let mut acquired = std::pin::pin!(lock.acquire());
        let result = tokio::select! {
            biased;
            result = &mut acquired => result,
            () = first_response => {
                respond(number, Response::Waiting);
                acquired.await
            }
        };
        into_response(result.map(|guard| self.keep_guard(guard)))
    }

    async fn try_acquire(&self, name: &LockName, ttl: Duration) -> Result<Response> {
        let acquired = self.lock(name, ttl).try_acquire().await?;
        match acquired {
            Some(guard) => Ok(self.keep_guard(guard)),
            None => Ok(Response::Refused),
        }
    }

    fn keep_guard(&self, guard: LockGuard) -> Response {
        let token = guard.token();
        *lock(&self.guard) = Some(Arc::new(guard));
        Response::Granted { token }
    }

    fn lease_status(&self) -> Result<Response> {
        let guard = self.guard()?;
        Ok(Response::LeaseStatus { is_held: guard.is_held(), is_lost: guard.state() == LeaseState::Lost })
    }

    async fn extend(&self) -> Result<Response> {
        let guard = self.guard()?;
        guard.extend(guard.ttl()).await.map(|()| Response::Extended)
    }

    async fn release(&self) -> Result<Response> {
        let release = self.guard()?.release().await?;
        Ok(Response::Released { was_held: release == Release::Released })
    }

    async fn churn(&self, recorder: &Recorder, name: &LockName, ttl: Duration) -> Result<Response> {
        loop {
            let acquisition = recorder.asks(name);
            match self.lock(name, ttl).acquire().await {
                Ok(guard) => {
                    acquisition.record(What::Granted { token: guard.token(), until: guard.lease().deadline() });
                    acquisition.record(What::Releases);
                    guard.release().await?;
                }
                // On a busy machine, a lease can expire before the caller receives the guard.
                Err(error) if error.kind() == ErrorKind::Lost => acquisition.record(What::Failed(error.kind())),
                Err(error) => return Err(error),
            }
        }
    }

    async fn run_stress(&self, recorder: &Recorder, workload: &StressWorkload) -> Response {
        let failures = workload.run(std::slice::from_ref(&self.client), recorder, &self.end_stress.subscribe()).await;
        let unreleased = self.client.close(self.time_scale.limit(CLOSE_TIMEOUT)).await;
        if unreleased.is_empty() {
            recorder.becomes(Became::Closed);
        }
        let failure =
            failures.into_iter().next().map(|task| AttemptFailure::from(task.into_panic()).failure.to_string());
        Response::StressEnded { failure, unreleased }
    }

    fn lock(&self, name: &LockName, ttl: Duration) -> Lock {
        self.client.lock(name.as_str()).ttl(ttl)
    }

    fn guard(&self) -> Result<Arc<LockGuard>> {
        let guard = lock(&self.guard).clone();
        guard.ok_or_else(|| Error::new(ErrorKind::Unexpected, "this process was never granted a lock"))
    }
}

fn recorder(process: u32) -> Recorder {
    Recorder::of_process(Clock::system(), process, |line: &Line| write_output(&Output::History(line.clone())))
}

fn into_response(result: Result<Response>) -> Response {
    result.unwrap_or_else(|error| Response::Failed {
        kind: error.kind(),
        message: error.to_string(),
        is_expiry: is_expiry(&error),
    })
}

fn respond(number: u64, response: Response) {
    write_output(&Output::Response { number, response });
}

/// Writes one line, and flushes it before the process continues. Once the line is in the pipe, the parent can read it
/// even if this process is killed.
fn write_output(output: &Output) {
    let line = serde_json::to_string(output).expect("the output is plain data") + "\n";
    let mut stdout = io::stdout().lock();
    if let Err(error) = stdout.write_all(line.as_bytes()).and_then(|()| stdout.flush()) {
        report("write a response", &error);
        kill_self();
    }
}

/// Prints why this process is about to kill itself, unless the parent has closed the pipe.
fn report(action: &str, error: &io::Error) {
    if error.kind() != io::ErrorKind::BrokenPipe {
        let _ = writeln!(io::stderr(), "error: child process {} failed to {action}: {error}", std::process::id());
    }
}

/// Ends this process with SIGKILL. A clean exit could block on a resource that a stopped or blocked thread holds.
fn kill_self() {
    // This can't fail: a process may always signal itself.
    let _ = kill_process(getpid(), Signal::KILL);
}
