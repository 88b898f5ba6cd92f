//! The methods of [`Lock`] for jobs that run once per period.
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use super::PeriodicRun;
use super::period::{NO_PERIOD, start_time};
use super::record::JobRecord;
use crate::client::{block_on, blocking_forms};
use crate::{Lease, Lock, Result};

impl Lock {
    /// Names one of several periodic jobs that share this lock. Such jobs never overlap, and each has its own record of
    /// the last period. Without a name, **all jobs of a lock share one record**, so a run of one job makes the other
    /// jobs skip that period.
    ///
    /// The name must not be empty or contain a slash. It applies to [`every`](Self::every) and the other methods for
    /// periods. A renamed job starts without a record, and could run a second time in the same period. So rename a job
    /// on all hosts between two runs.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::TestLocks::new().client();
    /// # async fn back_up() -> lock_core::Result<()> { Ok(()) }
    /// let hour = Duration::from_secs(3600);
    /// let incremental = locks.lock("backup").job("incremental").every(hour);
    /// let full = locks.lock("backup").job("full").every(24 * hour);
    /// assert!(incremental.run_once(async |_lease| back_up().await).await??.is_some());
    /// assert!(full.run_once(async |_lease| back_up().await).await??.is_some());
    /// # Ok(())
    /// # }
    /// ```
    pub fn job(mut self, name: impl Into<String>) -> Self {
        self.options.job = Some(name.into().into());
        self
    }

    /// Like `every(period).run_once(body)`, for a `body` of any result type. Prefer [`every`](Self::every).
    ///
    /// Returns `None` if the run is skipped. **If `body` returns a `Result`, `run_once_per(..).await?;` discards that
    /// result without a warning.**
    ///
    /// # Errors
    ///
    /// As for [`PeriodicJob::run_once`](crate::PeriodicJob::run_once).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future drops the body and releases the lock in the background. The period may be recorded.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::TestLocks::new().client();
    /// let hour = Duration::from_secs(3600);
    /// assert_eq!(locks.lock("report").run_once_per(hour, async |_lease| "sent").await?, Some("sent"));
    /// assert_eq!(locks.lock("report").run_once_per(hour, async |_lease| "sent").await?, None);
    /// # Ok(())
    /// # }
    /// ```
    pub fn run_once_per<F, B, T>(
        &self,
        period: Duration,
        body: F,
    ) -> impl Future<Output = Result<Option<T>>> + use<F, B, T>
    where
        F: FnOnce(Arc<Lease>) -> B,
        B: Future<Output = T>,
    {
        let lock = self.clone();
        async move {
            let run = PeriodicRun::new(lock, period)?;
            let Some(guard) = run.acquire(|_| ()).await? else { return Ok(None) };
            run.record_then_run(guard, body).await
        }
    }

    /// Like `every(period).record_on_success().run_once(body)`. Prefer [`every`](Self::every).
    ///
    /// The result of `body` is inside the `Option`, so **`succeed_once_per(..).await?;` discards its error without a
    /// warning.** The job can run again after a crash, so it must be idempotent.
    ///
    /// # Errors
    ///
    /// As for [`PeriodicJob::run_once`](crate::PeriodicJob::run_once).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future drops the body and releases the lock in the background. If the body has succeeded, the
    /// period may be recorded.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::TestLocks::new().client();
    /// let send = |result| locks.lock("report").succeed_once_per(Duration::from_secs(3600), async move |_| result);
    /// assert_eq!(send(Err("no mail server")).await?, Some(Err("no mail server")));
    /// assert_eq!(send(Ok(())).await?, Some(Ok(())));
    /// assert_eq!(send(Ok(())).await?, None);
    /// # Ok(())
    /// # }
    /// ```
    pub fn succeed_once_per<F, B, T, E>(
        &self,
        period: Duration,
        body: F,
    ) -> impl Future<Output = Result<Option<Result<T, E>>>> + use<F, B, T, E>
    where
        F: FnOnce(Arc<Lease>) -> B,
        B: Future<Output = Result<T, E>>,
    {
        let lock = self.clone();
        async move {
            let run = PeriodicRun::new(lock, period)?;
            let Some(guard) = run.acquire(|_| ()).await? else { return Ok(None) };
            run.run_then_record(guard, body).await
        }
    }

    /// Blocks until [`run_once_per`](Self::run_once_per) completes, as [`run_blocking`](Self::run_blocking) does.
    ///
    /// # Errors
    ///
    /// As for [`run_once_per`](Self::run_once_per), and [`Unsupported`](crate::ErrorKind::Unsupported) in async code.
    pub fn run_once_per_blocking<T>(&self, period: Duration, body: impl FnOnce(Arc<Lease>) -> T) -> Result<Option<T>> {
        block_on(self.run_once_per(period, |lease| async { body(lease) }))?
    }

    /// Blocks until [`succeed_once_per`](Self::succeed_once_per) completes, as [`run_blocking`](Self::run_blocking)
    /// does.
    ///
    /// # Errors
    ///
    /// As for [`succeed_once_per`](Self::succeed_once_per), and [`Unsupported`](crate::ErrorKind::Unsupported) in async
    /// code.
    pub fn succeed_once_per_blocking<T, E>(
        &self,
        period: Duration,
        body: impl FnOnce(Arc<Lease>) -> Result<T, E>,
    ) -> Result<Option<Result<T, E>>> {
        block_on(self.succeed_once_per(period, |lease| async { body(lease) }))?
    }

    /// Returns the start of the last period that was [recorded](Self::every) for this lock and
    /// [job](Self::job), if any.
    ///
    /// # Errors
    ///
    /// [`Unsupported`](crate::ErrorKind::Unsupported) unless the backend has watermarks, and
    /// [`InvalidName`](crate::ErrorKind::InvalidName) if the name is that of a migration's record. Otherwise as for
    /// [`inspect`](Self::inspect).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub fn last_period(&self) -> impl Future<Output = Result<Option<SystemTime>>> + Send + use<> {
        let record = JobRecord::of(self);
        async move {
            let record = record?;
            match record.read().await? {
                ..=NO_PERIOD => Ok(None),
                watermark => start_time(&record.name, watermark).map(Some),
            }
        }
    }

    /// Deletes the record of the [last period](Self::last_period), so that the job can run again in the current one.
    /// The lock and its holder are not affected.
    ///
    /// # Errors
    ///
    /// As for [`last_period`](Self::last_period).
    ///
    /// # Cancel safety
    ///
    /// Once the future has been polled, the request proceeds even if the future is dropped.
    pub fn reset_period(&self) -> impl Future<Output = Result<()>> + Send + use<> {
        let record = JobRecord::of(self);
        async move { record?.clear().await }
    }

    blocking_forms! {
        last_period_blocking => last_period() -> Option<SystemTime>;
        reset_period_blocking => reset_period() -> ();
    }
}
