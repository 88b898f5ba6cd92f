use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::oneshot;

use super::options::check_ttl;
use crate::keeper::ClientContext;
use crate::lease::{Command, End, HoldOptions, PendingLease};
use crate::ticket::Bearer;
use crate::{
    Error, ErrorKind, FencingToken, Lease, LeaseState, LockName, Lost, Mode, OwnerId, Release, Result, TtlChange,
};

/// A held lock. [`spawn`](Self::spawn) runs work under it, and [`finish`](Self::finish) releases it and reports a loss.
/// Dropping it releases it in the background.
///
/// **Commit, then release.** A request that was already sent can arrive after the release, while the next holder is
/// working. That happens if a future is dropped while it owns a guard and waits for a `COMMIT`, as a request handler is
/// when its caller disconnects. `spawn` prevents it. If the lock is lost instead, only a fence or an idempotency key
/// protects against such a request.
///
/// The guard dereferences to its [`Lease`], which provides the fencing [token](Lease::token), whether the lock
/// [is held](Lease::is_held), and the [remaining](Lease::remaining) time.
///
/// While the guard exists, the client extends the lease after each third of its TTL (earlier the first time), unless
/// [`auto_extend(false)`](crate::Lock::auto_extend) is set. Extensions can fail, so check [`is_held`](Lease::is_held)
/// before each important step, stop when [`lost`](Self::lost) resolves, and pass the [token](Lease::token) to the
/// protected resource.
///
/// A guard can be dropped anywhere, including outside a runtime, during a panic and on another thread. A leaked guard
/// holds the lock until the process exits or [`max_hold`](crate::Lock::max_hold) is reached.
///
/// On Linux with glibc, a process whose main thread has used locks waits up to 1 s at exit for the releases of dropped
/// guards. It first waits up to 10 s for a [takeover](crate::LockClientBuilder::takeover_delay) that is about to
/// complete. The process does not wait for a release that `min_hold` delays, or for a client [on your
/// runtime](crate::LockClientBuilder::on_runtime). To release the locks reliably on every platform, call
/// [`LockClient::drain`](crate::LockClient::drain).
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> lock_core::Result<()> {
/// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
/// let guard = locks.lock("orders/4711").await?;
/// if guard.is_held() {
///     println!("writing with fencing token {}", guard.token());
/// }
/// guard.finish().await?;
/// # Ok(())
/// # }
/// ```
#[must_use = "dropping the guard releases the lock"]
pub struct LockGuard {
    lease: Arc<Lease>,
    pub(super) context: Arc<ClientContext>,
    /// Set if the guard has resumed a detached lock.
    pub(super) bearer: Option<Arc<Bearer>>,
    /// Set once a release was requested, or the lease was left to expire. `drop` then does nothing.
    is_settled: AtomicBool,
}

impl LockGuard {
    pub(super) fn new(lease: PendingLease, context: Arc<ClientContext>, bearer: Option<Arc<Bearer>>) -> Self {
        Self { lease: lease.into_lease(), context, bearer, is_settled: AtomicBool::new(false) }
    }

    /// Records that the application has the guard. Fails if the lease has ended since the grant.
    pub(crate) fn receive(&self) -> Result<()> {
        if self.lease.record_received() { Ok(()) } else { Err(self.ended_error()) }
    }

    // `Deref` does not apply to paths such as `LockGuard::token`, so these accessors are forwarded explicitly.

    /// Returns the lock's name. See [`Lease::name`].
    pub fn name(&self) -> &LockName {
        self.lease.name()
    }

    /// Returns the ID of this acquisition. See [`Lease::owner`].
    pub fn owner(&self) -> OwnerId {
        self.lease.owner()
    }

    /// Returns whether the lock is held exclusively or shared. See [`Lease::mode`].
    pub fn mode(&self) -> Mode {
        self.lease.mode()
    }

    /// Returns the fencing token. See [`Lease::token`].
    pub fn token(&self) -> FencingToken {
        self.lease.token()
    }

    /// Returns the TTL that the service granted last. See [`Lease::ttl`].
    pub fn ttl(&self) -> Duration {
        self.lease.ttl()
    }

    /// Returns the time until the lease expires. See [`Lease::remaining`].
    pub fn remaining(&self) -> Duration {
        self.lease.remaining()
    }

    /// Returns whether the lock is held, by the local clock. See [`Lease::is_held`].
    pub fn is_held(&self) -> bool {
        self.lease.is_held()
    }

    /// Returns the state of the lease, by the local clock. See [`Lease::state`].
    pub fn state(&self) -> LeaseState {
        self.lease.state()
    }

    /// Returns a shared handle to the lease, for code that works under the lock. The handle does not keep the lock
    /// held.
    pub fn lease(&self) -> Arc<Lease> {
        Arc::clone(&self.lease)
    }

    /// Returns a future that resolves when the lock is lost. It resolves immediately if the lock is already lost, and
    /// never if the lock was released first.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// # async fn work() {}
    /// let guard = locks.lock("leader").await?;
    /// tokio::select! {
    ///     () = work() => guard.finish().await?,
    ///     reason = guard.lost() => println!("stopped: {reason}"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn lost(&self) -> Lost {
        self.lease.lost()
    }

    /// Extends the lease to `ttl` from now, and uses that TTL for all later extensions.
    ///
    /// `ttl` counts from now, and is not added to the [`remaining`](Lease::remaining) time. It must be at least that
    /// long, since a lease cannot be shortened. After a failed extension, the lease keeps its deadline.
    ///
    /// A [`max_hold`](crate::Lock::max_hold) still applies.
    ///
    /// # Errors
    ///
    /// - [`Lost`](ErrorKind::Lost) if the lease has ended, including when the response arrives after the deadline.
    /// - [`Unavailable`](ErrorKind::Unavailable) if the service is unavailable.
    /// - [`Denied`](ErrorKind::Denied) if the service rejects the request.
    /// - [`InvalidConfig`](ErrorKind::InvalidConfig) if `ttl` is less than the remaining time, or outside the backend's
    ///   range. The current [`ttl`](Lease::ttl) is always allowed.
    /// - [`Unsupported`](ErrorKind::Unsupported) if the backend fixes the TTL at acquisition and `ttl` is longer.
    /// - [`Closed`](ErrorKind::Closed) in a forked process.
    /// - [`Unexpected`](ErrorKind::Unexpected) if the service's response is invalid.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lease is unchanged, or is extended if the request was already sent.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// let guard = locks.lock("report").auto_extend(false).await?;
    /// guard.extend(Duration::from_secs(600)).await?;
    /// assert_eq!(guard.ttl(), Duration::from_secs(600));
    /// # Ok(())
    /// # }
    /// ```
    pub async fn extend(&self, ttl: Duration) -> Result<()> {
        self.context.check_process()?;
        let lease = &self.lease;
        let capabilities = &self.context.settings.capabilities;
        let remaining = self.remaining();
        let name = lease.name();
        // The current TTL is always allowed. But a busy service may have granted a TTL that is below its own minimum,
        // or below the time that remains of the previous grant. Raise such a TTL, so that it passes the checks below.
        let ttl = if ttl == lease.ttl() { ttl.max(capabilities.ttl_min).max(remaining) } else { ttl };
        check_ttl(ttl, capabilities)?;
        if !lease.is_held() {
            return Err(lease.ended_error());
        }
        if ttl < remaining {
            let message = format!("lock {name:?}: invalid TTL {ttl:?}: expected at least the remaining {remaining:?}");
            return Err(Error::new(ErrorKind::InvalidConfig, message));
        }
        let fixed = lease.longest_ttl();
        if capabilities.ttl_change == TtlChange::Fixed && ttl > fixed {
            let message =
                format!("lock {name:?}: cannot extend to {ttl:?}: the TTL was fixed at {fixed:?} on acquisition");
            return Err(Error::new(ErrorKind::Unsupported, message));
        }
        lease.request_extension(Some(ttl)).await
    }

    /// Checks that the service still has the grant, by an extension.
    pub(crate) async fn confirm(&self) -> Result<()> {
        self.check_not_lost()?;
        self.lease.request_extension(None).await
    }

    /// Applies `options` from now on, to a lock that was acquired with the default hold options.
    pub(super) async fn set_hold_options(&self, options: HoldOptions) {
        if options != HoldOptions::default() {
            let (sender, done) = oneshot::channel();
            self.lease.commands.send(Command::SetOptions { options, _done: sender });
            let _ = done.await;
        }
    }

    /// Stops extending the lease, and leaves the lock held until the lease expires.
    pub(super) fn let_expire(self) {
        self.is_settled.store(true, Ordering::Relaxed);
        if self.context.is_same_process() {
            let options = HoldOptions { auto_extend: false, ..HoldOptions::default() };
            let (sender, _) = oneshot::channel();
            self.lease.commands.send(Command::SetOptions { options, _done: sender });
        }
    }

    /// Releases the lock, and checks that the lease lasted until then. Use it at the end of the protected work.
    ///
    /// **An error does not undo the work**, so do not pass it to a caller that retries. [`spawn`](Self::spawn) returns
    /// no error for work that has completed.
    ///
    /// With [`min_hold`](crate::Lock::min_hold), this method waits until that time has elapsed. It is not an error if
    /// the lease expires during that wait. It is an error if the service no longer has the grant, since the grant may
    /// have been lost during the work.
    ///
    /// # Errors
    ///
    /// - [`Lost`](ErrorKind::Lost) if the lease ended early, or the service no longer had the grant. Another client may
    ///   have held the lock during the work.
    /// - Otherwise as for [`release`](Self::release). After any of those errors, the lease did last until the release
    ///   by the local clock, so the work need not be repeated.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future drops the guard.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// # use lock_core::ErrorKind;
    /// let guard = locks.lock("report").await?;
    /// guard.finish().await?;
    ///
    /// let guard = locks.lock("report").await?;
    /// locks.lock("report").force_release(None).await?;
    /// assert_eq!(guard.finish().await.unwrap_err().kind(), ErrorKind::Lost);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn finish(self) -> Result<()> {
        let released = self.release().await;
        self.check_not_lost()?;
        released.map(drop)
    }

    pub(crate) fn check_not_lost(&self) -> Result<()> {
        if self.lease.known_loss().is_some() { Err(self.ended_error()) } else { Ok(()) }
    }

    /// Releases the lock, and waits for the service's response. **It also succeeds if the lock was lost**: to detect
    /// that, use [`finish`](Self::finish).
    ///
    /// From the first poll, the lock no longer counts as held, regardless of the outcome. If the service does not
    /// respond, the client retries in the background until the grant, or the session that it belongs to, has expired.
    /// With [`min_hold`](crate::Lock::min_hold), this method waits until that time has elapsed.
    ///
    /// It can be called more than once. It returns [`Release::NotHeld`] if there is nothing left to release, for
    /// example after a loss.
    ///
    /// # Errors
    ///
    /// - [`Unavailable`](ErrorKind::Unavailable) if the service is unavailable. The client keeps retrying.
    /// - [`Denied`](ErrorKind::Denied) if the service rejects the request.
    /// - [`Closed`](ErrorKind::Closed) in a forked process, or if the client's runtime shuts down during the call.
    /// - [`Unexpected`](ErrorKind::Unexpected) if the service's response is invalid.
    ///
    /// # Cancel safety
    ///
    /// Once the future has been polled, the lock is released even if the future is dropped.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// # use lock_core::Release;
    /// let guard = locks.lock("report").await?;
    /// assert_eq!(guard.release().await?, Release::Released);
    /// assert_eq!(guard.release().await?, Release::NotHeld);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn release(&self) -> Result<Release> {
        self.start_release().await
    }

    /// Starts the releases of all locks immediately, and returns a future for their results.
    pub(crate) fn release_all(guards: &[Self]) -> impl Future<Output = Vec<Result<Release>>> + Send + use<> {
        let started = Vec::from_iter(guards.iter().map(Self::start_release));
        async move {
            let mut outcomes = Vec::new();
            for release in started {
                outcomes.push(release.await);
            }
            outcomes
        }
    }

    /// Starts the release immediately, and returns a future for its result.
    fn start_release(&self) -> impl Future<Output = Result<Release>> + Send + use<> {
        let requested = self.request_release();
        let lease = self.lease();
        async move {
            match requested? {
                Some(response) => response.await.unwrap_or_else(|_| lease.release()),
                None => Ok(Release::NotHeld),
            }
        }
    }

    /// Ends the lease, and sends the release command to the keeper. Returns `None` if there is no response to wait for,
    /// because the lease was lost or the keeper has ended.
    fn request_release(&self) -> Result<Option<oneshot::Receiver<Result<Release>>>> {
        self.context.check_process()?;
        // Queue the command before ending the lease. Ending the lease wakes the keeper, which must know by then that a
        // caller waits for the response.
        let (reply, response) = oneshot::channel();
        let is_queued = self.lease.commands.push(Command::Release { reply });
        self.is_settled.store(true, Ordering::Relaxed);
        let loss = self.lease.end(End::Released);
        if loss.is_some() {
            return Ok(None);
        }
        if !is_queued {
            // The keeper has ended. Return the error of its release, if any.
            self.lease.release()?;
            return Ok(None);
        }
        Ok(Some(response))
    }
}

impl Deref for LockGuard {
    type Target = Lease;

    fn deref(&self) -> &Lease {
        &self.lease
    }
}

impl Drop for LockGuard {
    fn drop(&mut self) {
        // Do nothing in a forked process: it has no keeper to notify, and the lease's mutexes may be locked there.
        if !*self.is_settled.get_mut() && self.context.is_same_process() {
            // End the lease here and not in the keeper, so that the lease never counts as held after the drop.
            self.lease.end(End::Released);
        }
    }
}

impl fmt::Debug for LockGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("LockGuard").field(&self.lease).finish()
    }
}
