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

use crate::child::{Order, PART, Part};
use crate::error::{Played, Trouble};
use crate::network::Network;
use crate::trial_log::{Fault, Said, TrialLog};

/// Longer than any order takes, also with the default TTL and a takeover delay.
const PATIENCE: Duration = Duration::from_secs(150);

/// A child process that acquires locks and accesses the protected resource.
#[derive(Debug)]
pub struct Worker {
    number: u32,
    names: Vec<LockName>,
    child: Mutex<Child>,
    orders: tokio::sync::Mutex<ChildStdin>,
    given: AtomicU64,
    done: Arc<Mutex<Answers>>,
    network: Network,
    way_to_resource: Relay,
    log: TrialLog,
}

type Answers = HashMap<u64, oneshot::Sender<Option<String>>>;

/// An [`Order`] that was sent to a worker and may not have completed yet.
#[derive(Debug)]
#[must_use = "the order may fail; wait for it to get the result"]
pub struct Pending {
    worker: u32,
    order: String,
    done: oneshot::Receiver<Option<String>>,
    is_done: bool,
}

/// Starts this program once more, in another part.
fn start(part: &Part, variables: &[(&str, PathBuf)]) -> Played<(Child, Lines<BufReader<ChildStdout>>)> {
    let mut command = Command::new(std::env::current_exe()?);
    command.env(PART, serde_json::to_string(part).map_err(std::io::Error::from)?);
    command.envs(variables.iter().cloned());
    // It has a process group of its own, since Ctrl-C is for the director, which ends everything in order.
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0).kill_on_drop(true);
    let mut child = command.spawn()?;
    let output = child.stdout.take().expect("it is a pipe");
    Ok((child, BufReader::new(output).lines()))
}

/// Starts the protected resource, which writes its effects to `log`. Returns its process and its address.
pub(crate) async fn start_resource(log: &TrialLog) -> Played<(Child, SocketAddr)> {
    let (resource, mut says) = start(&Part::Resource, &[])?;
    let listens = says.next_line().await?.and_then(|line| serde_json::from_str(&line).ok());
    let Some(Said::Listens(address)) = listens else {
        return Err(std::io::Error::other("the resource process did not report its address").into());
    };
    let told = log.clone();
    tokio::spawn(async move {
        while let Ok(Some(line)) = says.next_line().await {
            if let Ok(Said::Told(line)) = serde_json::from_str(&line) {
                told.tell(line);
            }
        }
    });
    Ok((resource, address))
}

impl Worker {
    pub(crate) fn new(
        number: u32,
        part: &Part,
        variables: &[(&str, PathBuf)],
        names: Vec<LockName>,
        (network, way_to_resource): (Network, Relay),
        log: &TrialLog,
    ) -> Played<Self> {
        let (mut child, mut says) = start(part, variables)?;
        let orders = tokio::sync::Mutex::new(child.stdin.take().expect("it is a pipe"));
        let done = Arc::<Mutex<Answers>>::default();
        let (answers, told) = (Arc::clone(&done), log.clone());
        tokio::spawn(async move {
            while let Ok(Some(line)) = says.next_line().await {
                match serde_json::from_str(&line) {
                    Ok(Said::Told(line)) => told.tell(line),
                    Ok(Said::Done(number, error)) => {
                        if let Some(waiting) = lock(&answers).remove(&number) {
                            let _ = waiting.send(error);
                        }
                    }
                    // The last line of one that was killed has no end.
                    Ok(Said::Listens(_)) | Err(_) => break,
                }
            }
            lock(&answers).clear();
        });
        let (child, given) = (Mutex::new(child), AtomicU64::new(0));
        Ok(Self { number, names, child, orders, given, done, network, way_to_resource, log: log.clone() })
    }

    pub(crate) fn number(&self) -> u32 {
        self.number
    }

    /// Fails if the process has exited, as it does after a panic.
    pub(crate) fn check_running(&self) -> Played {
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
    pub async fn acquires(&self) -> Played {
        self.begins_to_acquire().await?.is_done().await
    }

    /// Starts acquiring the scenario's locks and returns without waiting for the grants.
    pub async fn begins_to_acquire(&self) -> Played<Pending> {
        self.begins(Order::Acquire(self.names.clone())).await
    }

    /// Reads the counter that the lock protects.
    pub async fn reads(&self) -> Played {
        self.does(Order::Read).await
    }

    /// Writes the value that was read plus one, without checking that the lock is still held.
    pub async fn writes(&self) -> Played {
        self.does(Order::Write).await
    }

    /// Releases all locks.
    pub async fn releases(&self) -> Played {
        self.does(Order::Release).await
    }

    /// Sends an order and waits for it to complete.
    pub async fn does(&self, order: Order) -> Played {
        self.begins(order).await?.is_done().await
    }

    /// Sends an order without waiting for it to complete. A paused worker runs it after resuming.
    pub async fn begins(&self, order: Order) -> Played<Pending> {
        let number = self.given.fetch_add(1, Ordering::Relaxed);
        let (sender, done) = oneshot::channel();
        lock(&self.done).insert(number, sender);
        let line = serde_json::to_string(&(number, &order)).map_err(std::io::Error::from)? + "\n";
        self.orders.lock().await.write_all(line.as_bytes()).await?;
        Ok(Pending { worker: self.number, order: format!("{order:?}"), done, is_done: false })
    }

    /// Pauses the process with `SIGSTOP` and waits until all of its threads have stopped.
    pub fn stops(&self) -> Played {
        self.tells(Became::Stopped);
        let child = self.signal(Signal::STOP)?;
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(child), options).map_err(std::io::Error::from)?;
        Ok(())
    }

    /// Resumes the process with `SIGCONT`.
    pub fn goes_on(&self) -> Played {
        // First, so that whatever it does then comes later.
        self.tells(Became::Running);
        self.signal(Signal::CONT)?;
        Ok(())
    }

    /// Kills the process with `SIGKILL`.
    pub fn is_killed(&self) -> Played {
        // Until then it certainly lived. When it is known to be dead, somebody else may have had its lock for a while.
        let lived = Clock::system().now();
        let child = self.signal(Signal::KILL)?;
        waitid(WaitId::Pid(child), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT).map_err(std::io::Error::from)?;
        self.log.tell(ProcessEvent::new(lived, self.number, Became::Dead));
        Ok(())
    }

    /// Delays the worker's requests to the resource until [`writes_arrive`](Self::writes_arrive) is called.
    pub fn writes_are_delayed(&self) {
        self.way_to_resource.set(Direction::ToServer, Flow::Hold);
        self.log.fault("the network to the resource", format!("delays requests from worker {}", self.number));
    }

    /// Delivers the delayed requests to the resource.
    pub fn writes_arrive(&self) {
        self.log.fault("the network to the resource", Fault::WORKS);
        self.way_to_resource.heal();
    }

    fn signal(&self, signal: Signal) -> Played<Pid> {
        let id = lock(&self.child).id().and_then(|id| Pid::from_raw(id.cast_signed()));
        let ended = || std::io::Error::other(format!("worker {} has exited", self.number));
        let id = id.ok_or_else(ended)?;
        kill_process(id, signal).map_err(std::io::Error::from)?;
        Ok(id)
    }

    fn tells(&self, became: Became) {
        self.log.tell(ProcessEvent::new(Clock::system().now(), self.number, became));
    }
}

impl Pending {
    /// Waits for the order to complete, failing after 150 s.
    pub async fn is_done(mut self) -> Played {
        if self.is_done_within(PATIENCE).await? {
            Ok(())
        } else {
            Err(self.fails(format!("timed out after {PATIENCE:?}")))
        }
    }

    /// Waits for at most `time` and returns whether the order has completed.
    pub async fn is_done_within(&mut self, time: Duration) -> Played<bool> {
        if self.is_done {
            return Ok(true);
        }
        let Ok(done) = timeout(time, &mut self.done).await else { return Ok(false) };
        self.is_done = true;
        match done {
            Ok(None) => Ok(true),
            Ok(Some(error)) => Err(self.fails(error)),
            Err(_) => Err(self.fails("the process exited".to_owned())),
        }
    }

    fn fails(&self, message: String) -> Trouble {
        Trouble::Worker { worker: self.worker, order: self.order.clone(), message }
    }
}
