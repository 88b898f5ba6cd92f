//! The methods of [`Lock`] for jobs that run once per period.
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use super::PeriodicRun;
use super::period::{NO_PERIOD, start_time};
use super::record::JobRecord;
use crate::client::{block_on, blocking_forms};
use crate::{Lease, Lock, Result};

impl Lock {
    /// Names one of several periodic jobs that share this lock. They never overlap, and each has its own record of the
    /// last period. Without a name, **all jobs of a lock share one record**, so each makes the others skip.
    ///
    /// The name must not be empty or contain a slash. It applies to [`every`](Self::every) and the other methods for
    /// periods. A new name starts without a record, so change it on all hosts between two runs.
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
    /// assert!(locks.lock("backup").job("incremental").run_once_per(hour, async |_| ()).await?.is_some());
    /// assert!(locks.lock("backup").job("full").run_once_per(24 * hour, async |_| ()).await?.is_some());
    /// # Ok(())
    /// # }
    /// ```
    pub fn job(mut self, name: impl Into<String>) -> Self {
        self.options.job = Some(name.into().into());
        self
    }

    /// [`every`](Self::every) is the usual way to run a periodic job: the equivalent of this method is
    /// `lock.every(period).run_once(body)`, for a `body` that returns a `Result`.
    ///
    /// Runs `body` under the lock, unless a client has already started it in the current period. Returns `None` if the
    /// run is skipped.
    ///
    /// **If `body` returns a `Result`, use [`run_once`](crate::PeriodicJob::run_once)**: `run_once_per(..).await?;`
    /// discards that result without a warning.
    ///
    /// The period is recorded before `body` starts, so the job runs **at most once** per period: a run that fails,
    /// panics or crashes counts too. To let another client retry, use [`succeed_once_per`](Self::succeed_once_per). The
    /// guarantee holds as long as the backend keeps mutual exclusion and does not lose the record.
    ///
    /// Periods are multiples of `period` since the Unix epoch, in UTC, by this host's clock. A call up to 15 s early
    /// (at most a quarter of the period) counts for the coming period. This method does not schedule anything: call it
    /// at least once per period. See `docs/periodic-jobs.md`.
    ///
    /// If the lock is held, it waits until the lock is free. It skips the run if the period is recorded meanwhile, or
    /// when the period or the [`wait`](Self::wait) ends. Jobs that share a lock need different [names](Self::job).
    ///
    /// # Errors
    ///
    /// - [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if the last recorded period starts more than 5 minutes in
    ///   the future, if the lock is [shared](Self::shared), or if `period` is invalid. It must be whole seconds from
    ///   1 s to 28 days, or whole days up to 366.
    /// - [`Unsupported`](crate::ErrorKind::Unsupported) unless the backend
    ///   [has watermarks](crate::Capabilities::has_watermarks).
    /// - Otherwise as for [`run`](Self::run), but never [`Timeout`](crate::ErrorKind::Timeout). After an error, the
    ///   period may be recorded although `body` has not started.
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

    /// [`every`](Self::every) is the usual way to run a periodic job: the equivalent of this method is
    /// `lock.every(period).record_on_success().run_once(body)`.
    ///
    /// Like [`run_once_per`](Self::run_once_per), but records the period only after `body` has returned `Ok`.
    ///
    /// **`succeed_once_per(..).await?;` discards the error of `body` without a warning.** With
    /// [`record_on_success`](crate::PeriodicJob::record_on_success), the result is `Result<Option<T>, E>` instead of
    /// `Option<Result<T, E>>`, so the compiler warns if it is ignored.
    ///
    /// Other clients wait for the outcome. After a failure, a crash or a loss of the lock, the next one runs the job
    /// again. It also does so if this client crashes between the success and the record, so the job must be idempotent.
    ///
    /// # Errors
    ///
    /// As for [`run_once_per`](Self::run_once_per). An error can also mean that `body` has succeeded, and that the
    /// period could not be recorded. The result of `body` is returned inside the `Option`.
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

    /// [`every`](Self::every) is the usual way to run a periodic job: the equivalent of this method is
    /// `lock.every(period).run_once_blocking(body)`, for a `body` that returns a `Result`.
    ///
    /// Blocks until [`run_once_per`](Self::run_once_per) completes, as [`run_blocking`](Self::run_blocking) does.
    ///
    /// # Errors
    ///
    /// As for [`run_once_per`](Self::run_once_per), and [`Unsupported`](crate::ErrorKind::Unsupported) in async code.
    pub fn run_once_per_blocking<T>(&self, period: Duration, body: impl FnOnce(Arc<Lease>) -> T) -> Result<Option<T>> {
        block_on(self.run_once_per(period, |lease| async { body(lease) }))?
    }

    /// [`every`](Self::every) is the usual way to run a periodic job: the equivalent of this method is
    /// `lock.every(period).record_on_success().run_once_blocking(body)`.
    ///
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

    /// Returns the start of the last period that was [recorded](Self::run_once_per) for this lock and
    /// [job](Self::job), if any.
    ///
    /// # Errors
    ///
    /// [`Unsupported`](crate::ErrorKind::Unsupported) unless the backend has watermarks, and
    /// [`InvalidName`](crate::ErrorKind::InvalidName) for the record of a migration. Otherwise as for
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
