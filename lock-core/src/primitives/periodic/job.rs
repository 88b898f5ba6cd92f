//! A job that runs once per period, and the loop that schedules it.
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use super::PeriodicRun;
use super::schedule::Schedule;
use crate::client::block_on;
use crate::keeper::Observable;
use crate::telemetry::JobFailure;
use crate::{Lease, Lock, LockGuard, Result};

/// A job that one of several clients runs in each period, from [`Lock::every`]. Stopping a job also stops its clones.
///
/// By default the period is recorded before the job starts, so the job runs **at most once** per period, even if it
/// fails, panics or crashes. That holds as long as the backend keeps mutual exclusion and does not lose the record.
/// Each period starts at a multiple of the period's length after the Unix epoch (UTC), by this host's clock. See
/// `docs/guide/periodic-jobs.md`.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let locks = lock_core::TestLocks::new().client();
/// # async fn send_report(_: &str) -> std::io::Result<()> { Ok(()) }
/// # async fn shutdown_signal() { tokio::time::sleep(Duration::from_secs(60)).await }
/// let recipient = String::from("sales");
/// let report = locks.lock("report").every(Duration::from_secs(3600));
/// let task = tokio::spawn(report.run_until_stopped(async move |_lease| send_report(&recipient).await));
/// shutdown_signal().await;
/// report.stop();
/// task.await??;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a periodic job does nothing until it is run"]
#[non_exhaustive]
pub struct PeriodicJob {
    lock: Lock,
    period: Duration,
    records_on_success: bool,
    is_stopped: Arc<Observable<bool>>,
}

impl Lock {
    /// Returns a job that runs under this lock once per `period`, on one of the clients. This sends no request.
    ///
    /// The period must be whole seconds from 1 s to 28 days, or whole days up to 366. Jobs that share a lock need
    /// different [names](Self::job).
    pub fn every(self, period: Duration) -> PeriodicJob {
        PeriodicJob { lock: self, period, records_on_success: false, is_stopped: Arc::default() }
    }
}

impl PeriodicJob {
    /// Records a period only after the job has returned `Ok` under a valid lease. Other clients wait for the outcome.
    ///
    /// The job then runs again after a failure, a loss of the lock or a crash. A loss or a crash can happen just after
    /// the job has succeeded, so the job must be idempotent.
    pub fn record_on_success(self) -> Self {
        Self { records_on_success: true, ..self }
    }

    /// Runs `work` under the lock, unless the current period is recorded. It schedules nothing, so it suits a program
    /// that cron starts at least once per period.
    ///
    /// The inner result is that of `work`, with `None` for a skipped run. Write `.await??` to return both errors; the
    /// compiler warns if the inner one is ignored.
    ///
    /// A call up to 15 s early (at most a quarter of the period) counts for the coming period. If the lock is held, the
    /// call waits until it is free. It skips the run if another client records the period meanwhile, or if the period
    /// or the [`wait`](Lock::wait) ends first.
    ///
    /// # Errors
    ///
    /// - [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if the last recorded period starts more than 5 minutes in
    ///   the future, if the lock is [shared](Lock::shared), or if the [period](Lock::every) is invalid.
    /// - [`Unsupported`](crate::ErrorKind::Unsupported) unless the backend
    ///   [has watermarks](crate::Capabilities::has_watermarks).
    /// - Otherwise as for [`Lock::run`], but never [`Timeout`](crate::ErrorKind::Timeout).
    ///
    /// After an error, the period may be recorded although `work` has not started. With
    /// [`record_on_success`](Self::record_on_success), `work` may instead have succeeded without a record.
    /// [`body_completed`](crate::Error::body_completed) says whether `work` had returned.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future drops the work and releases the lock in the background. The period may be recorded.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let locks = lock_core::TestLocks::new().client();
    /// # async fn send_report() -> std::io::Result<()> { Ok(()) }
    /// let report = locks.lock("report").every(Duration::from_secs(3600));
    /// assert_eq!(report.run_once(async |_lease| send_report().await).await??, Some(()));
    /// assert_eq!(report.run_once(async |_lease| send_report().await).await??, None);
    /// # Ok(())
    /// # }
    /// ```
    pub fn run_once<F, B, T, E>(&self, work: F) -> impl Future<Output = Result<Result<Option<T>, E>>> + use<F, B, T, E>
    where
        F: FnOnce(Arc<Lease>) -> B,
        B: Future<Output = Result<T, E>>,
    {
        let job = self.clone();
        async move {
            let run = PeriodicRun::new(job.lock.clone(), job.period)?;
            let work_result = match run.acquire(|_| ()).await? {
                Some(guard) => job.run_under(&run, guard, work).await?,
                None => None,
            };
            Ok(work_result.transpose())
        }
    }

    /// Runs `work` at the start of each period, unless another client does, until [`stop`](Self::stop) is called. The
    /// first run starts immediately if the current period is not recorded.
    ///
    /// If the lock is held or the service is unavailable, it waits until the period ends, regardless of
    /// [`Lock::wait`]. A period without a run is not made up later. A loss of the lock drops the work's future.
    ///
    /// An error of `work` or of the service does not end the loop. It is logged through `tracing` as `lock.job_failed`
    /// and counted in `lock_job_failures_total`. Until the period is recorded, the loop retries with a backoff from 1 s
    /// to 5 minutes. If `work` panics, the lock is released and the panic resumes.
    ///
    /// `work` has the same form as for [`Election::campaign_with`](crate::Election::campaign_with).
    ///
    /// # Errors
    ///
    /// - [`InvalidConfig`](crate::ErrorKind::InvalidConfig) or [`InvalidName`](crate::ErrorKind::InvalidName) if the
    ///   period or the lock's settings are invalid.
    /// - [`Unsupported`](crate::ErrorKind::Unsupported) unless the backend
    ///   [has watermarks](crate::Capabilities::has_watermarks).
    /// - [`Closed`](crate::ErrorKind::Closed) if the client is drained or closed before the job is stopped.
    ///
    /// # Cancel safety
    ///
    /// As for [`run_once`](Self::run_once).
    pub fn run_until_stopped<F, E>(&self, mut work: F) -> impl Future<Output = Result<()>> + use<F, E>
    where
        F: AsyncFnMut(Arc<Lease>) -> Result<(), E>,
        E: Display,
    {
        let job = self.clone();
        async move {
            let mut schedule = Schedule::new(job.lock.clone(), job.period);
            while let Some(next) = job.is_stopped.unless_set(|| schedule.acquire_next()).await {
                let (run, guard) = next?;
                let mut has_started = false;
                // The `async move` block below must capture only references.
                let work = &mut work;
                let has_started_ref = &mut has_started;
                let attempt = job.run_under(&run, guard, |lease| async move {
                    *has_started_ref = true;
                    // Convert the error to a string, so that its type need not be `Send`. The alternate form (`:#`)
                    // makes anyhow's errors include their causes.
                    work(lease).await.map_err(|error| format!("{error:#}"))
                });
                match attempt.await {
                    Ok(None | Some(Ok(()))) => schedule.finish(&run),
                    Ok(Some(Err(error))) => schedule.fail(&run, JobFailure::Job, &error),
                    Err(error) => schedule.fail_unless_permanent(&run, error)?,
                }
                // The job runs at most once, so never retry in a period in which it has started. A retry would normally
                // find the period recorded and skip it, but the service may have lost the record along with the lock.
                if has_started && !job.records_on_success {
                    schedule.finish(&run);
                }
            }
            Ok(())
        }
    }

    /// Makes [`run_until_stopped`](Self::run_until_stopped) return: immediately if it is waiting, and otherwise when
    /// the current run has finished and released the lock. To cancel that run, drop the future.
    ///
    /// This is permanent, so it also ends a loop that starts later.
    pub fn stop(&self) {
        self.is_stopped.set();
    }

    /// Blocks until [`run_once`](Self::run_once) completes, as [`Lock::run_blocking`] does.
    ///
    /// # Errors
    ///
    /// As for [`run_once`](Self::run_once), and [`Unsupported`](crate::ErrorKind::Unsupported) in async code.
    pub fn run_once_blocking<T, E>(
        &self,
        work: impl FnOnce(Arc<Lease>) -> Result<T, E>,
    ) -> Result<Result<Option<T>, E>> {
        block_on(self.run_once(async |lease| work(lease)))?
    }

    /// Blocks until [`run_until_stopped`](Self::run_until_stopped) completes, as [`Lock::run_blocking`] does.
    ///
    /// # Errors
    ///
    /// As for [`run_until_stopped`](Self::run_until_stopped), and [`Unsupported`](crate::ErrorKind::Unsupported) in
    /// async code.
    pub fn run_until_stopped_blocking<E: Display>(
        &self,
        mut work: impl FnMut(Arc<Lease>) -> Result<(), E>,
    ) -> Result<()> {
        block_on(self.run_until_stopped(async |lease| work(lease)))?
    }

    /// Runs `work`, and records the period before or after it. The outer error is that of the lock or the record.
    /// `None` means that the period ended before `work` could start, and the inner result is that of `work`.
    async fn run_under<B: Future<Output = Result<T, E>>, T, E>(
        &self,
        run: &PeriodicRun,
        guard: LockGuard,
        work: impl FnOnce(Arc<Lease>) -> B,
    ) -> Result<Option<Result<T, E>>> {
        if self.records_on_success {
            run.run_then_record(guard, work).await
        } else {
            run.record_then_run(guard, work).await
        }
    }
}
