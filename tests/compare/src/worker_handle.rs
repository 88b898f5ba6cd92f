//! How the parent process spawns and controls its children. Their own code is in [`crate::child`].
use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_conformance::{Became, ProcessEvent};
use lock_core::internal::lock;
use lock_core::{Clock, LockName};
use lock_lab::{Direction, Flow, Relay};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::child::protocol::{CommandResult, Message, ROLE_VARIABLE, Role, WorkerCommand};
use crate::error::{TrialError, TrialResult};
use crate::network::Network;
use crate::trial_log::{Fault, TrialLog};

/// Long enough for any command to complete, even with the default TTL and a takeover delay.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(150);

/// A child process that acquires locks and accesses the protected resource.
#[derive(Debug)]
pub struct Worker {
    number: u32,
    names: Vec<LockName>,
    child: Mutex<Child>,
    input: tokio::sync::Mutex<ChildStdin>,
    next_command_id: AtomicU64,
    in_flight: Arc<Mutex<InFlight>>,
    network: Network,
    resource_relay: Relay,
    log: TrialLog,
}

/// Where to send the result of each unfinished command, by command ID.
type InFlight = HashMap<u64, oneshot::Sender<CommandResult>>;

/// A [`WorkerCommand`] that was sent to a worker and may not have completed yet.
#[derive(Debug)]
#[must_use = "the command may fail; wait for it to get the result"]
pub struct Pending {
    worker: u32,
    command: String,
    result: oneshot::Receiver<CommandResult>,
    is_done: bool,
}

/// The process of the protected resource. Dropping this value kills the process.
#[derive(Debug)]
pub(crate) struct ResourceProcess {
    _child: Child,
    pub(crate) address: SocketAddr,
}

/// Spawns the current executable in `role`, with additional environment variables.
fn spawn(role: &Role, variables: &[(&str, PathBuf)]) -> TrialResult<Child> {
    let mut command = Command::new(std::env::current_exe()?);
    command.env(ROLE_VARIABLE, serde_json::to_string(role).map_err(std::io::Error::from)?);
    command.envs(variables.iter().cloned());
    // With a separate process group, Ctrl-C reaches only the parent, which then shuts everything down in order.
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0).kill_on_drop(true);
    Ok(command.spawn()?)
}

fn take_output(child: &mut Child) -> Lines<BufReader<ChildStdout>> {
    BufReader::new(child.stdout.take().expect("stdout is piped")).lines()
}

/// Starts the protected resource, which writes its effects to `log`.
pub(crate) async fn start_resource(log: &TrialLog) -> TrialResult<ResourceProcess> {
    let mut child = spawn(&Role::Resource, &[])?;
    let mut output = take_output(&mut child);
    let first_message = output.next_line().await?.and_then(|json| serde_json::from_str(&json).ok());
    let Some(Message::Listening(address)) = first_message else {
        return Err(std::io::Error::other("the resource process did not report its address").into());
    };
    let log = log.clone();
    tokio::spawn(async move {
        while let Ok(Some(json)) = output.next_line().await {
            if let Ok(Message::Log(line)) = serde_json::from_str(&json) {
                log.record(line);
            }
        }
    });
    Ok(ResourceProcess { _child: child, address })
}

/// Handles a worker's messages until its output ends, and then fails its unfinished commands.
async fn receive_messages(mut output: Lines<BufReader<ChildStdout>>, in_flight: Arc<Mutex<InFlight>>, log: TrialLog) {
    while let Ok(Some(json)) = output.next_line().await {
        match serde_json::from_str(&json) {
            Ok(Message::Log(line)) => log.record(line),
            Ok(Message::Completed { command_id, result }) => {
                if let Some(sender) = lock(&in_flight).remove(&command_id) {
                    let _ = sender.send(result);
                }
            }
            // The last line of a killed worker may be truncated.
            Ok(Message::Listening(_)) | Err(_) => break,
        }
    }
    lock(&in_flight).clear();
}

impl Worker {
    pub(crate) fn new(
        number: u32,
        role: &Role,
        variables: &[(&str, PathBuf)],
        names: Vec<LockName>,
        network: Network,
        resource_relay: Relay,
        log: &TrialLog,
    ) -> TrialResult<Self> {
        let mut child = spawn(role, variables)?;
        let input = tokio::sync::Mutex::new(child.stdin.take().expect("stdin is piped"));
        let in_flight = Arc::new(Mutex::new(InFlight::new()));
        tokio::spawn(receive_messages(take_output(&mut child), Arc::clone(&in_flight), log.clone()));
        Ok(Self {
            number,
            names,
            child: Mutex::new(child),
            input,
            next_command_id: AtomicU64::new(0),
            in_flight,
            network,
            resource_relay,
            log: log.clone(),
        })
    }

    pub(crate) fn number(&self) -> u32 {
        self.number
    }

    /// Fails if the process has exited, as it does after a panic.
    pub(crate) fn check_running(&self) -> TrialResult {
        match lock(&self.child).try_wait()? {
            Some(status) => Err(std::io::Error::other(format!("worker {} ended with {status}", self.number)).into()),
            None => Ok(()),
        }
    }

    /// Returns the network between this worker and the servers.
    pub fn network(&self) -> &Network {
        &self.network
    }

    /// Acquires all of the scenario's locks, waiting if necessary. The worker then keeps extending their leases.
    pub async fn acquire(&self) -> TrialResult {
        self.start_acquire().await?.wait().await
    }

    /// Starts acquiring the scenario's locks and returns without waiting for the grants.
    pub async fn start_acquire(&self) -> TrialResult<Pending> {
        self.send(WorkerCommand::Acquire(self.names.clone())).await
    }

    /// Reads the counter that the lock protects.
    pub async fn read(&self) -> TrialResult {
        self.run(WorkerCommand::Read).await
    }

    /// Sets the counter to one more than the value that was read, without checking that the lock is still held.
    pub async fn write(&self) -> TrialResult {
        self.run(WorkerCommand::Write).await
    }

    /// Releases all locks.
    pub async fn release(&self) -> TrialResult {
        self.run(WorkerCommand::Release).await
    }

    /// Sends a command and waits for it to complete.
    pub async fn run(&self, command: WorkerCommand) -> TrialResult {
        self.send(command).await?.wait().await
    }

    /// Sends a command without waiting for it to complete. A paused worker runs it after resuming.
    pub async fn send(&self, command: WorkerCommand) -> TrialResult<Pending> {
        let command_id = self.next_command_id.fetch_add(1, Ordering::Relaxed);
        let (sender, receiver) = oneshot::channel();
        lock(&self.in_flight).insert(command_id, sender);
        let line = serde_json::to_string(&(command_id, &command)).map_err(std::io::Error::from)? + "\n";
        self.input.lock().await.write_all(line.as_bytes()).await?;
        Ok(Pending { worker: self.number, command: format!("{command:?}"), result: receiver, is_done: false })
    }

    /// Pauses the process with `SIGSTOP` and waits until all of its threads have stopped.
    pub fn pause(&self) -> TrialResult {
        self.log_state(Became::Stopped);
        let child = self.signal(Signal::STOP)?;
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(child), options).map_err(std::io::Error::from)?;
        Ok(())
    }

    /// Resumes the process with `SIGCONT`.
    pub fn resume(&self) -> TrialResult {
        // Log first, so that the worker's next events have later timestamps.
        self.log_state(Became::Running);
        self.signal(Signal::CONT)?;
        Ok(())
    }

    /// Kills the process with `SIGKILL`.
    pub fn kill(&self) -> TrialResult {
        // Log the last time at which the process was certainly alive. By the time that its death is confirmed, another
        // client may already hold its lock.
        let last_alive = Clock::system().now();
        let child = self.signal(Signal::KILL)?;
        waitid(WaitId::Pid(child), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT).map_err(std::io::Error::from)?;
        self.log.record(ProcessEvent::new(last_alive, self.number, Became::Dead));
        Ok(())
    }

    /// Delays the worker's requests to the resource until [`deliver_writes`](Self::deliver_writes) is called.
    pub fn delay_writes(&self) {
        self.resource_relay.set(Direction::ToServer, Flow::Hold);
        self.log.fault("the network to the resource", format!("delays requests from worker {}", self.number));
    }

    /// Delivers the delayed requests to the resource.
    pub fn deliver_writes(&self) {
        self.log.fault("the network to the resource", Fault::WORKS);
        self.resource_relay.heal();
    }

    fn signal(&self, signal: Signal) -> TrialResult<Pid> {
        let id = lock(&self.child).id().and_then(|id| Pid::from_raw(id.cast_signed()));
        let ended = || std::io::Error::other(format!("worker {} has exited", self.number));
        let id = id.ok_or_else(ended)?;
        kill_process(id, signal).map_err(std::io::Error::from)?;
        Ok(id)
    }

    fn log_state(&self, became: Became) {
        self.log.record(ProcessEvent::new(Clock::system().now(), self.number, became));
    }
}

impl Pending {
    /// Waits for the command to complete, failing after 150 s.
    pub async fn wait(mut self) -> TrialResult {
        if self.completes_within(COMMAND_TIMEOUT).await? {
            Ok(())
        } else {
            Err(self.error(format!("timed out after {COMMAND_TIMEOUT:?}")))
        }
    }

    /// Waits for at most `time` and returns whether the command has completed.
    pub async fn completes_within(&mut self, time: Duration) -> TrialResult<bool> {
        if self.is_done {
            return Ok(true);
        }
        let Ok(received) = timeout(time, &mut self.result).await else { return Ok(false) };
        self.is_done = true;
        let Ok(result) = received else { return Err(self.error("the process exited".to_owned())) };
        result.map_err(|message| self.error(message))?;
        Ok(true)
    }

    fn error(&self, message: String) -> TrialError {
        TrialError::Worker { worker: self.worker, order: self.command.clone(), message }
    }
}
