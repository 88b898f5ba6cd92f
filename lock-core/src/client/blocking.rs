//! The blocking forms of the async methods.
use std::sync::Arc;
use std::time::Duration;

use super::block_on;
use crate::base::is_runtime_shutting_down;
use crate::{
    Error, ErrorKind, FencingToken, Finding, Holder, Lease, Lock, LockClient, LockGuard, LockName, Release, Result,
    Ticket,
};

/// Defines the blocking forms of async methods that return a `Result`.
macro_rules! blocking_forms {
    ($($name:ident => $method:ident($($argument:ident: $type:ty),*) -> $output:ty;)+) => {$(
        #[doc = concat!("Blocks until [`", stringify!($method), "`](Self::", stringify!($method), ") completes.")]
        ///
        /// # Errors
        ///
        /// As for the async method, and [`Unsupported`](crate::ErrorKind::Unsupported) in async code.
        pub fn $name(&self, $($argument: $type),*) -> $crate::Result<$output> {
            $crate::client::block_on(self.$method($($argument),*))?
        }
    )+};
}
pub(crate) use blocking_forms;

/// These methods block the thread. They work outside a tokio runtime, in `spawn_blocking` and in `block_in_place`.
impl Lock {
    /// Blocks until [`acquire`](Self::acquire) completes.
    ///
    /// # Errors
    ///
    /// As for [`acquire`](Self::acquire), and [`Unsupported`](ErrorKind::Unsupported) in async code.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// let job = tokio::task::spawn_blocking(move || {
    ///     let guard = locks.lock("report").acquire_blocking()?;
    ///     println!("fencing token {}", guard.token());
    ///     guard.finish_blocking()
    /// });
    /// job.await.expect("the job does not panic")?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn acquire_blocking(&self) -> Result<LockGuard> {
        block_on(self.acquire())?
    }

    blocking_forms! {
        try_acquire_blocking => try_acquire() -> Option<LockGuard>;
        try_acquire_for_blocking => try_acquire_for(wait: Duration) -> Option<LockGuard>;
        resume_blocking => resume(ticket: &Ticket) -> LockGuard;
        inspect_blocking => inspect() -> Option<Holder>;
        holders_blocking => holders() -> Vec<Holder>;
        waiters_blocking => waiters() -> Vec<Holder>;
        force_release_blocking => force_release(only: Option<FencingToken>) -> Release;
    }

    /// Acquires the lock, calls `body`, and releases the lock, as [`run`](Self::run) does.
    ///
    /// A loss cannot interrupt a blocking body, and is reported when the body returns. A long body should check
    /// [`Lease::is_held`] between its steps.
    ///
    /// # Errors
    ///
    /// As for [`run`](Self::run), and [`Unsupported`](ErrorKind::Unsupported) in async code.
    ///
    /// # Examples
    ///
    /// ```
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// let token = locks.lock("report").run_blocking(|lease| lease.token())?;
    /// println!("the report ran with fencing token {token}");
    /// # Ok::<(), lock_core::Error>(())
    /// ```
    pub fn run_blocking<T>(&self, body: impl FnOnce(Arc<Lease>) -> T) -> Result<T> {
        block_on(self.run(|lease| async { body(lease) }))?
    }
}

/// These methods block the thread. They work outside a tokio runtime, in `spawn_blocking` and in `block_in_place`.
impl LockGuard {
    /// Blocks until [`finish`](Self::finish) completes.
    ///
    /// # Errors
    ///
    /// As for [`finish`](Self::finish), and [`Unsupported`](ErrorKind::Unsupported) in async code. The
    /// guard is then dropped, which releases the lock in the background.
    pub fn finish_blocking(self) -> Result<()> {
        self.check_runtime()?;
        block_on(self.finish())?
    }

    /// Blocks until [`release`](Self::release) completes.
    ///
    /// # Errors
    ///
    /// As for [`release`](Self::release), and [`Unsupported`](ErrorKind::Unsupported) in async code. The
    /// lock is then still held.
    pub fn release_blocking(&self) -> Result<Release> {
        self.check_runtime()?;
        block_on(self.release())?
    }

    /// Blocks until [`extend`](Self::extend) completes.
    ///
    /// # Errors
    ///
    /// As for [`extend`](Self::extend), and [`Unsupported`](ErrorKind::Unsupported) in async code.
    pub fn extend_blocking(&self, ttl: Duration) -> Result<()> {
        self.check_runtime()?;
        block_on(self.extend(ttl))?
    }

    /// Blocks until [`detach`](Self::detach) completes.
    ///
    /// # Errors
    ///
    /// As for [`detach`](Self::detach), and [`Unsupported`](ErrorKind::Unsupported) in async code.
    pub fn detach_blocking(&self, ttl: Duration) -> Result<Ticket> {
        self.check_runtime()?;
        block_on(self.detach(ttl))?
    }

    /// Fails if the client runs on the application's runtime, and the current runtime is shutting down.
    ///
    /// During shutdown, a worker thread drops its tasks, and `block_on` does not recognize their destructors as async
    /// code. If such a destructor blocked on a keeper in the same runtime, it would hang, because the worker would
    /// never get to cancel that keeper.
    pub(crate) fn check_runtime(&self) -> Result<()> {
        if self.context.is_on_external_runtime && is_runtime_shutting_down() {
            return Err(Error::new(ErrorKind::Unsupported, "cannot block in a runtime that is shutting down"));
        }
        Ok(())
    }
}

impl LockClient {
    blocking_forms! {
        list_blocking => list(prefix: &str) -> Vec<Holder>;
        check_health_blocking => check_health(timeout: Duration) -> ();
        preflight_blocking => preflight() -> Vec<Finding>;
    }

    /// Blocks until [`drain`](Self::drain) completes. It works outside a tokio runtime, in `spawn_blocking` and in
    /// `block_in_place`.
    ///
    /// # Errors
    ///
    /// [`Unsupported`](ErrorKind::Unsupported) in async code. The client then still accepts acquisitions.
    pub fn drain_blocking(&self, deadline: Duration) -> Result<Vec<LockName>> {
        block_on(self.drain(deadline))
    }

    /// Blocks until [`close`](Self::close) completes. It works outside a tokio runtime, in `spawn_blocking` and in
    /// `block_in_place`.
    ///
    /// # Errors
    ///
    /// [`Unsupported`](ErrorKind::Unsupported) in async code. The client is then still open.
    pub fn close_blocking(&self, deadline: Duration) -> Result<Vec<LockName>> {
        block_on(self.close(deadline))
    }
}
