//! Another process, which a case can stop and kill.

pub(crate) mod child;
mod inbox;
pub(crate) mod pending_request;
pub(crate) mod protocol;
pub(crate) mod workloads;

use std::fmt;
use std::io::Write;
use std::panic::{Location, resume_unwind};
use std::process::{Child, ChildStdin, Stdio};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use lock_core::{BootTime, ErrorKind, FencingToken, LockName};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::Trial;
use crate::history::Line;
use crate::process::child::ADDRESS;
use crate::process::inbox::{Inbox, lock, read_output};
use crate::process::pending_request::PendingRequest;
use crate::process::protocol::{Command, Order, Response};
use crate::suite::failure::CallSite;

/// Another process with a client of its own: this test binary again, which follows orders.
///
/// It has the same verbs as a contender, but uses the core's client. It ends with this value at the latest, even if it
/// is stopped, and with this process, even if that is killed.
pub(crate) struct Process {
    trial: Trial,
    who: String,
    name: LockName,
    ttl: Duration,
    child: Child,
    orders: ChildStdin,
    heard: Arc<Mutex<Inbox>>,
    listener: Option<JoinHandle<()>>,
    given: u64,
}

/// A process that is told to end does so in milliseconds.
const LOOKS_AGAIN_AFTER: Duration = Duration::from_millis(5);

impl Trial {
    /// Another process, that can ask for the case's lock with a ttl that outlives the case.
    pub(crate) fn process(&self) -> Process {
        self.recorded_process(|_| {})
    }

    /// A process whose part of the history goes to `tell`, line by line, when it has just happened.
    pub(crate) fn recorded_process(&self, tell: impl FnMut(Line) + Send + 'static) -> Process {
        let address = self.service().address.as_ref().expect("the case does not declare Need::Processes");
        let program = std::env::current_exe().expect("failed to find the current executable");
        let mut command = std::process::Command::new(program);
        command.env(ADDRESS, address).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().expect("failed to spawn a child process");
        let (orders, said) = (child.stdin.take().expect("it is a pipe"), child.stdout.take().expect("it is a pipe"));
        let heard = Arc::<Mutex<Inbox>>::default();
        let listener = Arc::clone(&heard);
        let pid = Pid::from_child(&child);
        let listener = std::thread::spawn(move || read_output(pid, said, &listener, tell));
        let who = self.next_contender().replace("contender", "process");
        let (name, ttl) = (self.name().clone(), self.long_ttl());
        Process { trial: self.clone(), who, name, ttl, child, orders, heard, listener: Some(listener), given: 0 }
    }
}

impl Process {
    /// Asks for another lock from now on.
    pub(crate) fn with_name(mut self, name: LockName) -> Self {
        self.name = name;
        self
    }

    /// Asks for this ttl from now on.
    pub(crate) fn with_ttl(mut self, ttl: Duration) -> Self {
        self.ttl = ttl;
        self
    }

    /// Waits for the lock, and holds it from then on.
    #[track_caller]
    pub(crate) fn acquires(&mut self) -> impl Future<Output = FencingToken> {
        let at = Location::caller();
        let given = self.starts_acquiring();
        async move { given.gets_the_lock_at(at).await }
    }

    /// Asks for the lock and waits for it, in its own time.
    pub(crate) fn starts_acquiring(&mut self) -> PendingRequest {
        let task = Command::Acquire { name: self.name.clone(), ttl: self.ttl };
        self.send("acquire", task)
    }

    /// Asks once, and is told that somebody else has the lock.
    #[track_caller]
    pub(crate) fn is_refused(&mut self) -> impl Future<Output = ()> {
        let task = Command::TryAcquire { name: self.name.clone(), ttl: self.ttl };
        self.answers(Location::caller(), "try_acquire", task, Response::Refused)
    }

    /// Extends, and is told that the lock is lost.
    #[track_caller]
    pub(crate) fn extend_reports_lost(&mut self) -> impl Future<Output = ()> {
        let at = Location::caller();
        let mut given = self.send("extend", Command::Extend);
        async move {
            match given.response(at).await {
                Response::Failed { kind: ErrorKind::Lost, .. } => {}
                other => given.fail(at, "extend to report the lock as lost", &other),
            }
        }
    }

    /// Releases, and is told that this ended its grant.
    #[track_caller]
    pub(crate) fn releases(&mut self) -> impl Future<Output = ()> {
        self.answers(Location::caller(), "release", Command::Release, Response::Released { was_held: true })
    }

    /// Releases, and is told that it held nothing.
    #[track_caller]
    pub(crate) fn release_reports_not_held(&mut self) -> impl Future<Output = ()> {
        self.answers(Location::caller(), "release", Command::Release, Response::Released { was_held: false })
    }

    /// Says how it stands with the lock, before it does anything else. If it is stopped, it does so as soon as it goes on.
    pub(crate) fn checks_lease(&mut self) -> PendingRequest {
        self.send("check lease", Command::Stand)
    }

    /// Keeps taking the lock and giving it back, as fast as possible.
    pub(crate) fn churns(&mut self) -> PendingRequest {
        let task = Command::Churn { process: self.number(), name: self.name.clone(), ttl: self.ttl };
        self.send("churn", task)
    }

    fn answers(
        &mut self,
        at: CallSite,
        what: &'static str,
        task: Command,
        expected: Response,
    ) -> impl Future<Output = ()> + use<> {
        let mut given = self.send(what, task);
        async move {
            let answer = given.response(at).await;
            if answer != expected {
                given.fail(at, &format!("{expected:?}"), &answer);
            }
        }
    }

    /// Gives an order.
    pub(crate) fn send(&mut self, what: &'static str, task: Command) -> PendingRequest {
        self.given += 1;
        let (sender, answers) = mpsc::unbounded_channel();
        let sent = self.trial.clock().now();
        lock(&self.heard).pending.insert(self.given, sender);
        let order = serde_json::to_string(&Order { number: self.given, task }).expect("an order is plain data") + "\n";
        if self.orders.write_all(order.as_bytes()).is_err() {
            // It has ended, and there will be no answer.
            lock(&self.heard).pending.remove(&self.given);
        }
        let (trial, who, heard) = (self.trial.clone(), self.who.clone(), Arc::clone(&self.heard));
        PendingRequest { patience: trial.wait_limit(), trial, who, what, sent, answers, heard }
    }

    /// The process's number in a history.
    pub(crate) fn number(&self) -> u32 {
        self.child.id()
    }

    /// Stops it in the middle of whatever it does. When this ends, no thread of it runs.
    pub(crate) fn pause(&mut self) {
        self.signal(Signal::STOP);
        // A process that has ended meanwhile counts as stopped, and is left for `Drop` to reap.
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(self.pid()), options).expect("it is our own child");
        self.tells("SIGSTOP");
    }

    /// Lets it go on.
    pub(crate) fn resume(&mut self) {
        self.signal(Signal::CONT);
        self.tells("SIGCONT");
    }

    /// Kills it in the middle of whatever it does, and says when it was certainly dead. By then everything that it has
    /// said was passed on.
    pub(crate) fn kill(&mut self) -> BootTime {
        self.child.kill().expect("it is our own child");
        self.child.wait().expect("it is our own child");
        let dead = self.trial.clock().now();
        self.is_heard_out();
        self.tells("SIGKILL");
        dead
    }

    /// Ends it like a program that returns from `main`, and says when it was certainly gone.
    pub(crate) async fn exit(&mut self) -> BootTime {
        self.send("exit", Command::Exit);
        let t = self.trial.clone();
        let ended = async {
            while self.child.try_wait().expect("it is our own child").is_none() {
                sleep(LOOKS_AGAIN_AFTER).await;
            }
        };
        t.wait_for(ended, "a child process to exit").await;
        let dead = t.clock().now();
        self.is_heard_out();
        self.tells("exit");
        dead
    }

    /// It has ended: all that it has said is handed on.
    fn is_heard_out(&mut self) {
        if let Some(Err(panic)) = self.listener.take().map(JoinHandle::join) {
            resume_unwind(panic);
        }
    }

    fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).expect("it is our own child, and not yet reaped");
    }

    fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    fn tells(&self, what: &str) {
        self.trial.story().tell(self.trial.clock().now(), &self.who, what, &format_args!("done"), Duration::ZERO);
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Also one that is stopped, and one that is dead and reaped: then both do nothing.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl fmt::Debug for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Process").field("who", &self.who).field("id", &self.child.id()).finish_non_exhaustive()
    }
}
