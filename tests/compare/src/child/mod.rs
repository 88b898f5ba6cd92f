//! The other processes of a trial: this program, started again, which does what the directing process says.
mod resource;
mod workload;

use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use lock_conformance::{Acquisition, Became, Recorder, What};
use lock_core::internal::lock;
use lock_core::{Clock, ErrorKind, LeaseState, LockClient, LockGuard, LockName, Release, Result};
use rustix::process::{Signal, set_parent_process_death_signal};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::runtime::Builder;
use tokio::time::sleep;

use crate::child::resource::Resource;
use crate::child::workload::Workload;
use crate::trial_log::{Deed, Fence, Line, Said, say};

/// The environment variable that says which part a process plays.
pub(crate) const PART: &str = "LOCK_COMPARE_PART";

/// A part, as [`PART`] says it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Part {
    /// To be the protected resource.
    Resource,
    /// To take locks and work under them.
    Worker { number: u32, url: String, resource: SocketAddr, ttl: Duration },
    /// To run the workload of an exploration.
    Workload { number: u32, url: String, resource: SocketAddr, ttl: Duration, seed: u64 },
}

/// A command for a worker, sent as one line on its standard input.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    /// Acquire and release a private lock, so that connections are established as in a long-running program.
    WarmUp,
    /// Acquire these locks, waiting indefinitely, and hold them.
    Acquire(Vec<LockName>),
    /// Acquire this lock, waiting for at most the given duration.
    AskFor(LockName, Duration),
    /// Read the counters protected by the locks that the worker has acquired, even if it has since lost them.
    Read,
    /// Write each value that was read plus one, without checking that the lock is still held.
    Write,
    /// Release all locks.
    Release,
    /// Release all locks, and wait until the service keeps no state for this worker.
    Close,
    /// Block the worker's only runtime thread for this long, simulating CPU-bound work.
    Compute(Duration),
}

/// How long a worker may take to give everything back.
const CLOSING: Duration = Duration::from_secs(10);

/// After a failure the next try waits for this long.
const PAUSE: Duration = Duration::from_millis(20);

/// Runs this process as a worker or as the resource if it was spawned by a trial. Returns `None` otherwise.
///
/// `client` creates a client from a lock URL. It is called inside the worker's Tokio runtime.
///
/// A program that runs trials must call this first in `main`, because trials spawn the current executable.
pub fn plays_a_part(client: impl Fn(&str) -> Result<LockClient>) -> Option<ExitCode> {
    let part = std::env::var(PART).ok()?;
    // The input also ends when the director is killed, but a stopped process would not notice.
    let bound = set_parent_process_death_signal(Some(Signal::KILL));
    let runtime = Builder::new_current_thread().enable_all().build();
    let played = bound.map_err(std::io::Error::from).and(runtime).and_then(|runtime| {
        runtime.block_on(async {
            match serde_json::from_str(&part)? {
                Part::Resource => resource::serve().await,
                Part::Worker { number, url, resource, ttl } => {
                    let client = client(&url).map_err(std::io::Error::other)?;
                    let resource = Resource::at(resource).await?;
                    let tell = |line: &lock_conformance::Line| say(&Said::Told(Line::Lock(line.clone())));
                    let recorder = Recorder::of_process(Clock::system(), number, tell);
                    let held = Mutex::default();
                    Arc::new(Working { client, recorder, resource, ttl, held }).serves().await
                }
                Part::Workload { number, url, resource, ttl, seed } => {
                    let client = client(&url).map_err(std::io::Error::other)?;
                    Workload::new(number, client, Resource::at(resource).await?, ttl).run(seed).await
                }
            }
        })
    });
    Some(played.map_or_else(
        |error| {
            eprintln!("error: {part}: {error}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    ))
}

struct Working {
    client: LockClient,
    recorder: Recorder,
    resource: Resource,
    ttl: Duration,
    held: Mutex<Vec<Arc<Held>>>,
}

/// A lock that the worker got, and may have lost since.
struct Held {
    acquisition: Arc<Acquisition>,
    guard: LockGuard,
    /// What it has read, for each fence.
    read: Mutex<[Option<u64>; 3]>,
}

impl Working {
    async fn serves(self: Arc<Self>) -> std::io::Result<()> {
        let mut orders = BufReader::new(tokio::io::stdin()).lines();
        while let Some(order) = orders.next_line().await? {
            let (number, order) = serde_json::from_str(&order)?;
            let worker = Arc::clone(&self);
            tokio::spawn(async move {
                let done = worker.does(order).await;
                say(&Said::Done(number, done.err().map(|error| error.to_string())));
            });
        }
        Ok(())
    }

    async fn does(&self, order: Order) -> std::result::Result<(), Box<dyn std::error::Error + Send + Sync>> {
        match order {
            Order::WarmUp => {
                let own = format!("warm-up/{}", std::process::id());
                self.client.lock(own).ttl(self.ttl).acquire().await?.release().await?;
            }
            Order::Acquire(names) => {
                join_all(names.iter().map(|name| self.acquires(name))).await;
            }
            Order::AskFor(name, wait) => self.asks_for(&name, wait).await,
            Order::Read => self.works(false).await?,
            Order::Write => self.works(true).await?,
            Order::Release => self.releases().await,
            Order::Close => {
                self.releases().await;
                let left = self.client.close(CLOSING).await;
                if !left.is_empty() {
                    return Err(format!("{} locks were not released within {CLOSING:?}", left.len()).into());
                }
                self.recorder.becomes(Became::Closed);
            }
            #[expect(clippy::disallowed_methods, reason = "that it blocks the runtime is the purpose")]
            Order::Compute(time) => std::thread::sleep(time),
        }
        Ok(())
    }

    async fn acquires(&self, name: &LockName) {
        loop {
            let acquisition = self.recorder.asks(name);
            match self.client.lock(name.as_str()).ttl(self.ttl).acquire().await {
                Ok(guard) => return self.holds(acquisition, guard),
                Err(error) => acquisition.record(What::Failed(error.kind())),
            }
            sleep(PAUSE).await;
        }
    }

    async fn asks_for(&self, name: &LockName, wait: Duration) {
        let acquisition = self.recorder.asks(name);
        match self.client.lock(name.as_str()).ttl(self.ttl).wait(wait).acquire().await {
            Ok(guard) => self.holds(acquisition, guard),
            Err(error) if error.kind() == ErrorKind::Timeout => acquisition.record(What::Refused),
            Err(error) => acquisition.record(What::Failed(error.kind())),
        }
    }

    fn holds(&self, acquisition: Acquisition, guard: LockGuard) {
        let lease = guard.lease();
        let mut until = lease.deadline();
        acquisition.record(What::Granted { token: guard.token(), until });
        let acquisition = Arc::new(acquisition);
        let told = Arc::clone(&acquisition);
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    biased;
                    _ = lease.lost() => return told.record(What::Lost),
                    () = lease.deadline_moved(until) => {}
                }
                if lease.state() == LeaseState::Released {
                    return;
                }
                if lease.deadline() != until {
                    until = lease.deadline();
                    told.record(What::Extended { until });
                }
            }
        });
        lock(&self.held).push(Arc::new(Held { acquisition, guard, read: Mutex::default() }));
    }

    /// Reads what the locks protect, or writes one more than it has read. A worker that is refused has nothing to write.
    async fn works(&self, writes: bool) -> std::io::Result<()> {
        let all = lock(&self.held).clone();
        for held in all {
            let who = (held.guard.name(), held.acquisition.number(), held.guard.token());
            for (place, fence) in Fence::ALL.into_iter().enumerate() {
                let read = lock(&held.read)[place];
                if writes && read.is_none() {
                    continue;
                }
                let value = read.filter(|_| writes).map(|read| read + 1);
                let now = match self.resource.asks(fence, value, who).await? {
                    Deed::Read(value) | Deed::Written(value) => Some(value),
                    Deed::ReadRefused | Deed::WriteRefused => None,
                };
                lock(&held.read)[place] = now;
            }
        }
        Ok(())
    }

    async fn releases(&self) {
        let all = std::mem::take(&mut *lock(&self.held));
        join_all(all.iter().map(|held| async {
            if held.guard.is_held() {
                held.acquisition.record(What::Releases);
            }
            match held.guard.release().await {
                Ok(Release::Released) => held.acquisition.record(What::Released),
                Ok(Release::NotHeld) => {}
                // The client goes on trying in the background.
                Err(error) => held.acquisition.record(What::Failed(error.kind())),
            }
        }))
        .await;
    }
}
