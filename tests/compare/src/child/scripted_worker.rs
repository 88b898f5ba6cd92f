//! The worker process of a scenario, which runs the commands that it reads from its standard input.
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use lock_conformance::{Acquisition, Became, Recorder, What};
use lock_core::internal::lock;
use lock_core::{Clock, ErrorKind, LeaseState, LockClient, LockGuard, LockName, Release};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::time::sleep;

use super::protocol::{Message, WorkerCommand, send_to_parent};
use super::resource::{Operation, ResourceClient};
use crate::trial_log::{Access, Fence, Line};

/// How long a worker may take to release its locks when it closes its client.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The delay before a failed acquire is retried.
const RETRY_DELAY: Duration = Duration::from_millis(20);

pub(super) struct ScriptedWorker {
    client: LockClient,
    recorder: Recorder,
    resource: ResourceClient,
    ttl: Duration,
    held: Mutex<Vec<Arc<Held>>>,
}

/// A lock that the worker has acquired, and may have lost since.
struct Held {
    acquisition: Arc<Acquisition>,
    guard: LockGuard,
    /// The value that the worker last read or wrote at each counter, indexed by [`Fence`]. `None` before the first read
    /// and after a rejection.
    values: Mutex<[Option<u64>; Fence::ALL.len()]>,
}

impl ScriptedWorker {
    pub(super) fn new(number: u32, client: LockClient, resource: ResourceClient, ttl: Duration) -> Arc<Self> {
        let log = |line: &lock_conformance::Line| send_to_parent(&Message::Log(Line::Lock(line.clone())));
        let recorder = Recorder::of_process(Clock::system(), number, log);
        Arc::new(Self { client, recorder, resource, ttl, held: Mutex::default() })
    }

    /// Runs commands concurrently until standard input ends.
    pub(super) async fn serve(self: Arc<Self>) -> io::Result<()> {
        let mut input = BufReader::new(tokio::io::stdin()).lines();
        while let Some(line) = input.next_line().await? {
            let (command_id, command) = serde_json::from_str(&line)?;
            let worker = Arc::clone(&self);
            tokio::spawn(async move {
                let result = worker.run(command).await.map_err(|error| error.to_string());
                send_to_parent(&Message::Completed { command_id, result });
            });
        }
        Ok(())
    }

    async fn run(&self, command: WorkerCommand) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        match command {
            WorkerCommand::WarmUp => {
                let private_name = format!("warm-up/{}", std::process::id());
                self.client.lock(private_name).ttl(self.ttl).acquire().await?.release().await?;
            }
            WorkerCommand::Acquire(names) => {
                join_all(names.iter().map(|name| self.acquire(name))).await;
            }
            WorkerCommand::AskFor(name, wait) => self.acquire_within(&name, wait).await,
            WorkerCommand::Read => self.read_counters().await?,
            WorkerCommand::Write => self.write_counters().await?,
            WorkerCommand::Release => self.release_all().await,
            WorkerCommand::Close => {
                self.release_all().await;
                let unreleased = self.client.close(CLOSE_TIMEOUT).await;
                if !unreleased.is_empty() {
                    return Err(format!("{} locks were not released within {CLOSE_TIMEOUT:?}", unreleased.len()).into());
                }
                self.recorder.becomes(Became::Closed);
            }
            #[expect(clippy::disallowed_methods, reason = "this command is meant to block the runtime")]
            WorkerCommand::Compute(time) => std::thread::sleep(time),
        }
        Ok(())
    }

    async fn acquire(&self, name: &LockName) {
        loop {
            let acquisition = self.recorder.asks(name);
            match self.client.lock(name.as_str()).ttl(self.ttl).acquire().await {
                Ok(guard) => return self.hold(acquisition, guard),
                Err(error) => acquisition.record(What::Failed(error.kind())),
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn acquire_within(&self, name: &LockName, wait: Duration) {
        let acquisition = self.recorder.asks(name);
        match self.client.lock(name.as_str()).ttl(self.ttl).wait(wait).acquire().await {
            Ok(guard) => self.hold(acquisition, guard),
            Err(error) if error.kind() == ErrorKind::Timeout => acquisition.record(What::Refused),
            Err(error) => acquisition.record(What::Failed(error.kind())),
        }
    }

    /// Keeps `guard`, and logs the grant and each later extension or loss.
    fn hold(&self, acquisition: Acquisition, guard: LockGuard) {
        let lease = guard.lease();
        let mut until = lease.deadline();
        acquisition.record(What::Granted { token: guard.token(), until });
        let acquisition = Arc::new(acquisition);
        let task_acquisition = Arc::clone(&acquisition);
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    biased;
                    _ = lease.lost() => return task_acquisition.record(What::Lost),
                    () = lease.deadline_moved(until) => {}
                }
                if lease.state() == LeaseState::Released {
                    return;
                }
                if lease.deadline() != until {
                    until = lease.deadline();
                    task_acquisition.record(What::Extended { until });
                }
            }
        });
        lock(&self.held).push(Arc::new(Held { acquisition, guard, values: Mutex::default() }));
    }

    async fn read_counters(&self) -> io::Result<()> {
        let held_locks = lock(&self.held).clone();
        for held in held_locks {
            for fence in Fence::ALL {
                self.access_counter(&held, fence, Operation::Read).await?;
            }
        }
        Ok(())
    }

    /// Increments each counter whose value the worker knows.
    async fn write_counters(&self) -> io::Result<()> {
        let held_locks = lock(&self.held).clone();
        for held in held_locks {
            for fence in Fence::ALL {
                let Some(value) = lock(&held.values)[fence as usize] else { continue };
                self.access_counter(&held, fence, Operation::Write(value + 1)).await?;
            }
        }
        Ok(())
    }

    async fn access_counter(&self, held: &Held, fence: Fence, operation: Operation) -> io::Result<()> {
        let value = match self.resource.request(&held.guard, held.acquisition.number(), fence, operation).await? {
            Access::Read(value) | Access::Written(value) => Some(value),
            Access::ReadRefused | Access::WriteRefused => None,
        };
        lock(&held.values)[fence as usize] = value;
        Ok(())
    }

    async fn release_all(&self) {
        let held_locks = std::mem::take(&mut *lock(&self.held));
        join_all(held_locks.iter().map(|held| async {
            if held.guard.is_held() {
                held.acquisition.record(What::Releases);
            }
            match held.guard.release().await {
                Ok(Release::Released) => held.acquisition.record(What::Released),
                Ok(Release::NotHeld) => {}
                // The client keeps retrying in the background.
                Err(error) => held.acquisition.record(What::Failed(error.kind())),
            }
        }))
        .await;
    }
}
