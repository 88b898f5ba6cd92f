//! Child processes, which a case can pause and kill.

pub(crate) mod child;
mod inbox;
pub(crate) mod pending_request;
pub(crate) mod protocol;
pub(crate) mod workloads;

use std::io::Write;
use std::panic::{Location, resume_unwind};
use std::process::{Child, ChildStdin, Stdio};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{BootTime, ErrorKind, FencingToken, LockName};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::Trial;
use crate::history::Line;
use crate::process::child::ADDRESS;
use crate::process::inbox::{Inbox, read_output};
use crate::process::pending_request::PendingRequest;
use crate::process::protocol::{Command, Request, Response};
use crate::suite::time_scale;

/// A child process with its own client. It runs this test binary, and executes the commands that it is sent.
///
/// It offers the same checked calls as a contender, but makes them through a `LockClient`.
///
/// Dropping this value kills the child, even if the child is paused. The child also exits if the parent is killed.
pub(crate) struct Process {
    trial: Trial,
    label: String,
    name: LockName,
    ttl: Duration,
    child: Child,
    stdin: ChildStdin,
    inbox: Arc<Mutex<Inbox>>,
    reader: Option<JoinHandle<()>>,
    last_request: u64,
}

/// How often to check whether a process has exited. It exits within milliseconds of receiving `Command::Exit`.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(5);

impl Trial {
    /// Spawns a process that uses the case's lock, with a TTL that outlasts the case.
    pub(crate) fn process(&self) -> Process {
        self.recorded_process(|_| {})
    }

    /// Like [`process`](Self::process), and passes each entry of the process's history to `record` as it occurs.
    pub(crate) fn recorded_process(&self, record: impl FnMut(Line) + Send + 'static) -> Process {
        let address = self.service().address.as_ref().expect("the case does not declare Need::Processes");
        let program = std::env::current_exe().expect("failed to find the current executable");
        let mut command = std::process::Command::new(program);
        command.env(ADDRESS, address).stdin(Stdio::piped()).stdout(Stdio::piped());
        command.env(time_scale::VARIABLE, self.time_scale().scale.to_string());
        let mut child = command.spawn().expect("failed to spawn a child process");
        let stdin = child.stdin.take().expect("it is a pipe");
        let stdout = child.stdout.take().expect("it is a pipe");
        let inbox = Arc::<Mutex<Inbox>>::default();
        let reader_inbox = Arc::clone(&inbox);
        let pid = Pid::from_child(&child);
        let violation = self.violation_cell();
        let reader = std::thread::spawn(move || read_output(pid, stdout, &reader_inbox, &violation, record));
        let label = self.next_contender_label().replace("contender", "process");
        let name = self.name().clone();
        let ttl = self.long_ttl();
        Process { trial: self.clone(), label, name, ttl, child, stdin, inbox, reader: Some(reader), last_request: 0 }
    }
}

impl Process {
    /// Sets the lock of later requests.
    pub(crate) fn with_name(mut self, name: LockName) -> Self {
        self.name = name;
        self
    }

    /// Sets the TTL of later requests.
    pub(crate) fn with_ttl(mut self, ttl: Duration) -> Self {
        self.ttl = ttl;
        self
    }

    /// Returns this process once it is [connected](crate::trial::connecting).
    #[track_caller]
    pub(crate) fn connected(mut self) -> impl Future<Output = Self> {
        let at = Location::caller();
        async move {
            if let Some(name) = self.trial.connect_name() {
                self.send("connect", Command::Connect { name, ttl: self.ttl }).expect(at, Response::Done).await;
            }
            self
        }
    }

    /// Acquires the lock and keeps holding it.
    #[track_caller]
    pub(crate) fn acquires(&mut self) -> impl Future<Output = FencingToken> {
        self.starts_acquiring().wait_for_grant()
    }

    /// Starts to acquire the lock, and returns without waiting for the grant.
    pub(crate) fn starts_acquiring(&mut self) -> PendingRequest {
        let command = Command::Acquire { name: self.name.clone(), ttl: self.ttl };
        self.send("acquire", command)
    }

    /// Calls `try_acquire`, and expects a refusal.
    #[track_caller]
    pub(crate) fn is_refused(&mut self) -> impl Future<Output = ()> {
        let command = Command::TryAcquire { name: self.name.clone(), ttl: self.ttl };
        self.send("try_acquire", command).expect(Location::caller(), Response::Refused)
    }

    /// Extends the lease, and expects a `Lost` error.
    #[track_caller]
    pub(crate) fn extend_reports_lost(&mut self) -> impl Future<Output = ()> {
        let at = Location::caller();
        let mut request = self.send("extend", Command::Extend);
        async move {
            match request.response(at).await {
                Response::Failed { kind: ErrorKind::Lost, .. } => {}
                other => request.fail(at, "extend to report the lock as lost", &other),
            }
        }
    }

    /// Releases the lock, and expects `Released`.
    #[track_caller]
    pub(crate) fn releases(&mut self) -> impl Future<Output = ()> {
        self.send("release", Command::Release).expect(Location::caller(), Response::Released { was_held: true })
    }

    /// Releases the lock, and expects `NotHeld`.
    #[track_caller]
    pub(crate) fn release_reports_not_held(&mut self) -> impl Future<Output = ()> {
        self.send("release", Command::Release).expect(Location::caller(), Response::Released { was_held: false })
    }

    /// Requests the state of the lease. The process responds without waiting for any of its other work. A paused
    /// process responds as soon as it is resumed.
    pub(crate) fn checks_lease(&mut self) -> PendingRequest {
        self.send("check lease", Command::CheckLease)
    }

    /// Acquires and releases the lock in a loop, as fast as possible.
    pub(crate) fn churns(&mut self) -> PendingRequest {
        let command = Command::Churn { process: self.number(), name: self.name.clone(), ttl: self.ttl };
        self.send("churn", command)
    }

    /// Sends a command. `operation` names it in the call log.
    pub(crate) fn send(&mut self, operation: &'static str, command: Command) -> PendingRequest {
        self.last_request += 1;
        let (sender, responses) = mpsc::unbounded_channel();
        let sent = self.trial.clock().now();
        lock(&self.inbox).pending.insert(self.last_request, sender);
        let request = Request { number: self.last_request, command };
        let line = serde_json::to_string(&request).expect("a request is plain data") + "\n";
        if self.stdin.write_all(line.as_bytes()).is_err() {
            // The process has exited, so there will be no response.
            lock(&self.inbox).pending.remove(&self.last_request);
        }
        let trial = self.trial.clone();
        let label = self.label.clone();
        let inbox = Arc::clone(&self.inbox);
        PendingRequest { timeout: trial.wait_limit(), trial, label, operation, sent, responses, inbox }
    }

    /// The process's number in a history.
    pub(crate) fn number(&self) -> u32 {
        self.child.id()
    }

    /// Pauses the process with SIGSTOP. When this returns, none of its threads is running.
    pub(crate) fn pause(&mut self) {
        self.signal(Signal::STOP);
        // Also stop waiting if the process has already exited. `NOWAIT` leaves such a process for `Drop` to reap.
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(self.pid()), options).expect("it is our own child");
        self.log_action("SIGSTOP");
    }

    /// Resumes the process with SIGCONT.
    pub(crate) fn resume(&mut self) {
        self.signal(Signal::CONT);
        self.log_action("SIGCONT");
    }

    /// Kills the process with SIGKILL and forwards the rest of its output. Returns a time by which the process was
    /// certainly dead.
    pub(crate) fn kill(&mut self) -> BootTime {
        self.child.kill().expect("it is our own child");
        self.child.wait().expect("it is our own child");
        let exited_at = self.trial.clock().now();
        self.drain_output();
        self.log_action("SIGKILL");
        exited_at
    }

    /// Makes the process exit as if `main` had returned. Returns a time by which the process had certainly exited.
    pub(crate) async fn exit(&mut self) -> BootTime {
        self.send("exit", Command::Exit);
        let t = self.trial.clone();
        let exited = async {
            while self.child.try_wait().expect("it is our own child").is_none() {
                sleep(EXIT_POLL_INTERVAL).await;
            }
        };
        t.wait_for(exited, "a child process to exit").await;
        let exited_at = t.clock().now();
        self.drain_output();
        self.log_action("exit");
        exited_at
    }

    /// Waits until all output of the process has been forwarded. The process must have exited.
    fn drain_output(&mut self) {
        let Some(reader) = self.reader.take() else { return };
        if let Err(panic) = reader.join() {
            resume_unwind(panic);
        }
    }

    fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).expect("it is our own child, and not yet reaped");
    }

    fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    fn log_action(&self, operation: &str) {
        let now = self.trial.clock().now();
        self.trial.call_log().record(now, &self.label, operation, &format_args!("done"), Duration::ZERO);
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // This also kills a paused process. If the process is already reaped, both calls do nothing.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
