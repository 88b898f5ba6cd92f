//! The work of a worker process in an exploration: it competes for locks of every kind until it is killed.
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fastrand::Rng;
use futures_util::future::{join_all, try_join_all};
use lock_conformance::{Event, What};
use lock_core::unstable::PeriodicRun;
use lock_core::{BootTime, Clock, Lock, LockClient, LockGuard, LossReason, Mode};
use tokio::time::{sleep, timeout};

use super::protocol::{Message, send_to_parent};
use super::resource::{Operation, ResourceClient};
use crate::trial_log::{Access, Effect, Fence, Line};

/// How often a holder checks its lease. A shorter overlap of two holders can go unnoticed.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

const SHORT_TASKS: usize = 4;
const LONG_TASKS: usize = 24;
const READ_WRITE_TASKS: usize = 3;

/// A loop that uses one lock or primitive. All workers run the same tasks, and so compete for the same locks.
#[derive(Clone, Copy)]
enum Task {
    /// Holds a lock briefly, so that requests are likely to be in flight when a fault starts.
    Short(usize),
    /// Holds a lock through several extensions, so that it is likely to have a holder and waiters when a fault starts.
    Long(usize),
    ReadWrite(usize),
    Permit,
    Set,
    Job,
}

pub(super) struct Workload {
    client: LockClient,
    resource: ResourceClient,
    ttl: Duration,
    /// The ID of the next acquisition. Its upper 32 bits are the worker's number.
    next_op: AtomicU64,
}

impl Workload {
    pub(super) fn new(number: u32, client: LockClient, resource: ResourceClient, ttl: Duration) -> Self {
        Self { client, resource, ttl, next_op: AtomicU64::new(u64::from(number) << u32::BITS) }
    }

    /// Runs all tasks concurrently and indefinitely. Returns only if a request to the resource fails.
    pub(super) async fn run(&self, seed: u64) -> io::Result<()> {
        let capabilities = self.client.capabilities();
        let mut tasks = vec![Task::Permit, Task::Set];
        tasks.extend((0..SHORT_TASKS).map(Task::Short));
        tasks.extend((0..LONG_TASKS).map(Task::Long));
        if capabilities.can_share {
            tasks.extend((0..READ_WRITE_TASKS).map(Task::ReadWrite));
        }
        if capabilities.has_watermarks {
            tasks.push(Task::Job);
        }
        let mut rng = Rng::with_seed(seed);
        try_join_all(tasks.into_iter().map(|task| self.repeat(task, rng.fork()))).await.map(drop)
    }

    async fn repeat(&self, task: Task, mut rng: Rng) -> io::Result<()> {
        loop {
            sleep(self.ttl.mul_f64(rng.f64() / 10.0)).await;
            let max_hold_in_ttls = match task {
                Task::Long(_) => 2.5,
                Task::Short(_) | Task::Job => 0.05,
                Task::ReadWrite(_) | Task::Permit | Task::Set => rng.f64(),
            };
            let hold_time = self.ttl.mul_f64(rng.f64() * max_hold_in_ttls);
            if let Task::Job = task {
                self.run_job(hold_time).await?;
                continue;
            }
            // An acquire ends in a grant, in an error such as its own timeout, or in its cancellation after
            // `cancel_after`. Only a grant is logged.
            let cancel_after = self.ttl.mul_f64(rng.f64() * 3.0);
            let requested = now();
            if let Ok(Ok(guards)) = timeout(cancel_after, self.acquire(task, &mut rng)).await {
                try_join_all(guards.iter().map(|guard| self.hold(guard, requested, hold_time, None))).await?;
                // Release explicitly half of the time. Otherwise, dropping the guards releases in the background.
                if rng.bool() {
                    join_all(guards.iter().map(LockGuard::release)).await;
                }
            }
        }
    }

    async fn acquire(&self, task: Task, rng: &mut Rng) -> lock_core::Result<Vec<LockGuard>> {
        let wait = self.ttl.mul_f64(rng.f64() * 3.0);
        let lock = match task {
            Task::Short(number) => self.lock(&format!("short/{number}")),
            Task::Long(number) => self.lock(&format!("long/{number}")),
            Task::ReadWrite(number) => {
                let is_writer = rng.u8(..3) == 0;
                let lock = self.lock(&format!("shared/{number}"));
                if is_writer { lock } else { lock.shared() }
            }
            Task::Job => self.lock("job"),
            Task::Permit => {
                let semaphore = self.client.semaphore("permits", 2).ttl(self.ttl).wait(wait);
                return Ok(vec![semaphore.acquire().await?.into()]);
            }
            Task::Set => {
                let locks = rng.choose_multiple(0..4, 2).into_iter().map(|number| self.lock(&format!("set/{number}")));
                return Ok(self.client.all(locks).wait(wait).acquire().await?.into_guards());
            }
        };
        Ok(vec![lock.wait(wait).acquire().await?])
    }

    async fn run_job(&self, hold_time: Duration) -> io::Result<()> {
        let period = (self.ttl.as_secs() / 2).max(1);
        let run = PeriodicRun::new(self.lock("job"), Duration::from_secs(period)).map_err(io::Error::other)?;
        let requested = now();
        if let Ok(Some(guard)) = run.acquire(|_| ()).await
            && run.record_start(&guard).await.is_ok()
        {
            // Keep only the last two digits, so that the number fits into a timeline. A round has fewer than 100
            // periods, so the number is still unique.
            let period_number = run.start() / period % 100;
            self.hold(&guard, requested, hold_time, Some(period_number)).await?;
        }
        Ok(())
    }

    fn lock(&self, name: &str) -> Lock {
        self.client.lock(name).ttl(self.ttl)
    }

    /// Holds the lock for `hold_time`, or until it is lost, and logs the hold.
    ///
    /// A run of the periodic job passes the number of its period as `job_period`, and that number is logged as an
    /// unfenced write. Any other exclusive holder increments the lock's counter: it reads at the start and writes at
    /// the end, even if it has lost the lock by then.
    ///
    /// The log shows only the time during which the guard certainly reported the lock as held.
    async fn hold(
        &self,
        guard: &LockGuard,
        requested: BootTime,
        hold_time: Duration,
        job_period: Option<u64>,
    ) -> io::Result<()> {
        let op = self.next_op.fetch_add(1, Ordering::Relaxed);
        let record = |at, what| send_to_parent(&Message::Log(Event::new(at, op, guard.name().clone(), what).into()));
        let access = |operation| self.resource.request(guard, op, Fence::ReadsAndWrites, operation);

        let lease = guard.lease();
        let granted = now();
        let mut until = lease.deadline();
        if !lease.is_held() {
            return Ok(());
        }
        let is_reader = guard.mode() == Mode::Shared;
        record(requested, if is_reader { What::AsksShared } else { What::Asks });
        record(granted, What::Granted { token: guard.token(), until });

        let mut pending_write = None;
        if let Some(period) = job_period {
            let name = guard.name().clone();
            let run = Effect { at: granted, name, fence: Fence::None, op, deed: Access::Written(period) };
            send_to_parent(&Message::Log(Line::Effect(run)));
        } else if !is_reader && let Access::Read(value) = access(Operation::Read).await? {
            pending_write = Some(value + 1);
        }

        let mut last_held = granted;
        loop {
            let checked = now();
            let deadline = lease.deadline();
            if !lease.is_held() {
                // An expired lease was valid until its deadline. After any other loss, the lock is only known to have
                // been held until the previous check.
                let has_expired = lease.lost().await == LossReason::Expired;
                record(if has_expired { checked } else { last_held }, What::Lost);
                break;
            }
            last_held = checked;
            if deadline != until {
                until = deadline;
                record(checked, What::Extended { until });
            }
            if checked < granted + hold_time {
                sleep(CHECK_INTERVAL).await;
            } else if let Some(value) = pending_write {
                pending_write = None;
                access(Operation::Write(value)).await?;
            } else {
                record(checked, What::Releases);
                break;
            }
        }
        // A write is still pending only if the lock was lost. Send it anyway, to test the fencing.
        if let Some(value) = pending_write {
            access(Operation::Write(value)).await?;
        }
        Ok(())
    }
}

fn now() -> BootTime {
    Clock::system().now()
}
