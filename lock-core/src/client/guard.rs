use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use super::End;
use super::options::check_ttl;
use crate::keeper::{Command, Shared};
use crate::{
    Error, ErrorKind, FencingToken, Lease, LeaseState, LockName, LossReason, Lost, OwnerId, Release, Result, TtlChange,
};

/// A held lock. [`finish`](Self::finish) releases it and reports a loss. Dropping it releases it in the background.
///
/// It has all methods of its [`Lease`]: the fencing [token](Lease::token), whether the lock [is held](Lease::is_held),
/// and how much time certainly [remains](Lease::remaining).
///
/// While it lives, the client extends the lease at a third of its ttl, the first time earlier, unless
/// [`auto_extend(false)`](crate::Lock::auto_extend) was asked for. That is no guarantee: check
/// [`is_held`](Lease::is_held) before each important step, stop when [`lost`](Self::lost) resolves, and hand the
/// [token](Lease::token) to the resource.
///
/// A guard may be dropped anywhere: outside a runtime, while panicking, on another thread. A guard that is leaked is held
/// until the process ends, or until [`max_hold`](crate::Lock::max_hold).
///
/// On Linux with glibc, a process whose main thread has used locks waits up to 1 s at exit for the releases of dropped
/// guards. That covers neither `min_hold` nor a client [on your runtime](crate::LockClientBuilder::on_runtime). To be
/// sure on every platform, call [`LockClient::close`](crate::LockClient::close).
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
#[must_use = "dropping the guard gives the lock back"]
pub struct LockGuard {
    lease: Arc<Lease>,
    pub(super) shared: Arc<Shared>,
}

impl LockGuard {
    pub(crate) fn new(lease: Arc<Lease>, shared: Arc<Shared>) -> Self {
        Self { lease, shared }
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

    /// The lease, to be handed to whoever works under the lock. It does not keep the lock.
    pub fn lease(&self) -> Arc<Lease> {
        Arc::clone(&self.lease)
    }

    /// Resolves when the lock is lost, at once if it already is, and never after a release.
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

    /// Extends the lease to `ttl` from now, and uses this ttl for every later extension.
    ///
    /// The time is not added to what is left, and it never gets shorter: `ttl` must not be below
    /// [`remaining`](Lease::remaining). A failed extension does not shorten the lease either.
    ///
    /// A [`max_hold`](crate::Lock::max_hold) still applies.
    ///
    /// # Errors
    ///
    /// Lost when the lease has ended, even if the answer only came too late; Unavailable when the service gave no
    /// answer; Denied when it refused; InvalidConfig when `ttl` is shorter than what is left, or out of the backend's
    /// bounds, though the current [`ttl`](Lease::ttl) is always allowed; Unsupported when the backend's ttl is fixed at
    /// the grant and `ttl` is longer; Unexpected; Closed in a fork.
    ///
    /// # Cancel safety
    ///
    /// When the future is dropped the lock stays as it was, or is extended if the service had been asked.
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
        self.shared.check_here()?;
        let (lease, capabilities, left) = (&self.lease, &self.shared.capabilities, self.remaining());
        let name = lease.name();
        // A busy service may have granted less than its own minimum, and less than is left of the grant before.
        let ttl = if ttl == lease.ttl() { ttl.max(capabilities.ttl_min).max(left) } else { ttl };
        check_ttl(ttl, capabilities)?;
        if !lease.is_held() {
            return Err(lease.ended_error());
        }
        if ttl < left {
            let message = format!("lock {name:?}: an extension to {ttl:?} is shorter than the {left:?} that are left");
            return Err(Error::new(ErrorKind::InvalidConfig, message));
        }
        let fixed = lease.longest_ttl();
        if capabilities.ttl_change == TtlChange::Fixed && ttl > fixed {
            let message =
                format!("lock {name:?}: its ttl of {fixed:?} was fixed when it was granted, {ttl:?} is longer");
            return Err(Error::new(ErrorKind::Unsupported, message));
        }
        match self.ask(|reply| Command::Extend { ttl, reply }) {
            Some(answer) => answer.await.unwrap_or_else(|_| Err(lease.ended_error())),
            None => Err(lease.ended_error()),
        }
    }

    /// Releases the lock, and checks that the lease lasted until then. Use it at the end of the protected work.
    ///
    /// With [`min_hold`](crate::Lock::min_hold) it waits for that time. If the lease expires during that wait, that is
    /// not an error. A grant that is gone is one, since it may have gone during the work.
    ///
    /// # Errors
    ///
    /// - [`Lost`](ErrorKind::Lost) if the lease ended early, or the service no longer had the grant. Another client may
    ///   have held the lock during the work.
    /// - Otherwise as for [`release`](Self::release). The lease then lasted by the local clock, so the work need not be
    ///   repeated.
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
        if self.lease.loss().is_some() || self.lease.was_gone_at_release() {
            return Err(self.lease.ended_error());
        }
        released.map(drop)
    }

    /// Releases the lock, and waits for the service's response. **It also succeeds if the lock was lost**: to detect
    /// that, use [`finish`](Self::finish).
    ///
    /// From the first poll on, the lock no longer counts as held, whatever happens next. If the service gives no
    /// answer, the client goes on trying in the background until the grant, or the session that it belongs to, has
    /// ended by itself. With [`min_hold`](crate::Lock::min_hold) it waits until that time is over.
    ///
    /// It may be called again. If there was nothing left to give back, as after a loss, it answers
    /// [`Release::NotHeld`].
    ///
    /// # Errors
    ///
    /// Unavailable when the service gave no answer yet; Denied when it refused; Unexpected; Closed in a fork, or when the
    /// client's runtime was shut down meanwhile.
    ///
    /// # Cancel safety
    ///
    /// The lock is given back even if the future is dropped after its first poll.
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
        match self.begin_release()? {
            Some(answer) => answer.await.unwrap_or_else(|_| self.lease.release()),
            None => Ok(Release::NotHeld),
        }
    }

    /// Drops the guard, and records a loss unless the lease has already ended. For a holder that stops its work before
    /// the deadline.
    #[doc(hidden)]
    pub fn drop_as_lost(self, reason: LossReason) {
        self.lease.end(End::Lost(reason));
    }

    /// Ends the lease and asks the keeper to give the grant back; `None` when it was lost.
    fn begin_release(&self) -> Result<Option<oneshot::Receiver<Result<Release>>>> {
        self.shared.check_here()?;
        // Before the lease ends: the keeper sees that at once, and must know by then that somebody waits for its
        // answer.
        let answer = self.ask(|reply| Command::Release { reply });
        if self.lease.end(End::Released).is_some() {
            return Ok(None);
        }
        match answer {
            Some(answer) => Ok(Some(answer)),
            // The keeper has come to its end.
            None => self.lease.release().map(|_| None),
        }
    }

    /// Sends a command to the keeper, if it still is there.
    fn ask<T>(&self, command: impl FnOnce(oneshot::Sender<T>) -> Command) -> Option<oneshot::Receiver<T>> {
        let (reply, answer) = oneshot::channel();
        self.lease.commands.send(command(reply)).then_some(answer)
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
        // At once, and not when the keeper comes to it: nobody who looks at the lease may see "held" after this.
        self.lease.end(End::Released);
    }
}

impl fmt::Debug for LockGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("LockGuard").field(&self.lease).finish()
    }
}
