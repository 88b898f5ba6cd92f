use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use super::options::LockOptions;
use crate::telemetry::{Metrics, Role};
use crate::{FencingToken, Holder, LockClient, LockName, Mode, Release, Result};

/// A lock's name and settings, from [`LockClient::lock`]. It has no state, and can be acquired any number of times.
///
/// Awaiting it is the same as [`acquire`](Self::acquire). The futures of its methods do not borrow it, so they work in
/// `select!`, `try_join!` and `tokio::spawn`. They send no request until they are polled.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> lock_core::Result<()> {
/// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
/// tokio::select! {
///     guard = locks.lock("report").ttl(Duration::from_secs(10)).acquire() => guard?.finish().await?,
///     () = tokio::time::sleep(Duration::from_secs(60)) => println!("gave up"),
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a lock does nothing until it is acquired"]
pub struct Lock {
    pub(crate) client: LockClient,
    /// `Ok` holds a valid name. `Err` holds an invalid name as it was passed in.
    name: Result<LockName, String>,
    pub(crate) options: LockOptions,
    pub(crate) metrics: Metrics,
}

impl Lock {
    pub(crate) fn new(client: LockClient, name: String) -> Self {
        let options = client.inner.defaults.clone();
        let name = LockName::from_ref(&name).map_err(|_| name);
        let metrics = client.context().metrics.for_lock(name.as_ref().ok());
        Self { client, name, options, metrics }
    }

    /// Returns the trial lock of a health check. It has the client's options, and records no metrics.
    pub(super) fn for_health_check(client: &LockClient, name: String) -> Self {
        client.inner.background.flush_at_exit();
        let options = LockOptions { is_health_check: true, ..client.inner.defaults.clone() };
        let name = LockName::from_ref(&name).map_err(|_| name);
        Self { client: client.clone(), name, options, metrics: client.context().metrics.unrecorded() }
    }

    /// Returns the name that was passed to [`LockClient::lock`], even if it is invalid.
    pub fn name(&self) -> &str {
        match &self.name {
            Ok(name) => name.as_str(),
            Err(invalid) => invalid,
        }
    }

    /// Returns the mode in which the lock is requested: exclusive, unless it is [`shared`](Self::shared).
    pub fn mode(&self) -> Mode {
        self.options.mode
    }

    /// Returns a lock with another name and the same options and metrics.
    pub(crate) fn renamed(&self, name: String) -> Self {
        Self { name: LockName::from_ref(&name).map_err(|_| name), ..self.clone() }
    }

    /// Returns this lock with metrics that also count its holds in the gauge of `role`.
    pub(crate) fn in_role(self, role: Role) -> Self {
        let metrics = self.client.context().metrics.in_role(&self.metrics, role, self.name.as_ref().ok());
        Self { metrics, ..self }
    }

    /// Returns the name if it is valid. An invalid name is parsed again, to produce the error.
    pub(crate) fn valid_name(&self) -> Result<LockName> {
        self.name.clone().or_else(LockName::new)
    }

    /// Requests the lock in shared mode, as a reader. By default it is requested exclusively, as a writer.
    ///
    /// Any number of readers can hold a lock concurrently, and each has its own lease. A writer excludes them all.
    ///
    /// - A waiting writer blocks new readers, so that it is not starved. **A task that acquires a shared lock twice can
    ///   therefore deadlock**, if a writer starts to wait in between.
    /// - There is no upgrade and no downgrade. Release the lock, acquire it in the other mode, and read the data again.
    /// - A reader's fencing token is higher than that of every earlier writer, and lower than that of every later one.
    ///   The tokens of concurrent readers have no meaningful order: see `docs/reference/lock-fence.md`.
    ///
    /// Acquiring fails with [`Unsupported`](crate::ErrorKind::Unsupported) unless the backend
    /// [can share](crate::Capabilities::can_share) locks.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// let reader = locks.lock("db").shared().acquire().await?;
    /// assert!(locks.lock("db").shared().try_acquire().await?.is_some());
    /// assert!(locks.lock("db").try_acquire().await?.is_none());
    /// reader.finish().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn shared(mut self) -> Self {
        self.options.mode = Mode::Shared;
        self
    }

    /// Sets the TTL: how long the service keeps a grant that is not extended.
    ///
    /// The TTL determines how long a crashed holder blocks other clients. A live holder survives an outage of up to
    /// half the TTL. The default is the client's TTL, which is 30 s unless configured: long enough for a brief outage,
    /// and short enough for prompt recovery from a crash. A service may grant less, which
    /// [`Lease::ttl`](crate::Lease::ttl) shows.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.options.ttl = Some(ttl);
        self
    }

    /// Sets how long [`acquire`](Self::acquire) waits for a grant. That applies even if the service does not respond.
    ///
    /// The default is the client's wait, which is unlimited unless configured. With a wait of zero, the client makes a
    /// single attempt, which is limited only by the timeout for each response.
    ///
    /// With a [takeover delay](crate::LockClientBuilder::takeover_delay), the call can take longer, since the delay
    /// follows the grant.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.options.wait = Some(wait);
        self
    }

    /// Sets a label that is shown when the lock is inspected. It can have at most 256 bytes, and no control characters.
    /// The default is the client's label, if any.
    pub fn label(mut self, label: impl Into<String>) -> Self {
        self.options.label = Some(label.into());
        self
    }

    /// Sets whether the lease is extended automatically while the guard exists. The default is `true`.
    ///
    /// If it is `false`, the lock expires one TTL after the grant, or after the last call to
    /// [`extend`](crate::LockGuard::extend).
    pub fn auto_extend(mut self, auto_extend: bool) -> Self {
        self.options.hold.auto_extend = auto_extend;
        self
    }

    /// Delays the release until the lock has been held for at least this long. Disabled by default.
    ///
    /// To run a job only once when several hosts start it, use [`every`](Self::every) instead.
    ///
    /// The delay cannot outlast the lease. It ends when the TTL expires if [`auto_extend`](Self::auto_extend) is off,
    /// when [`LockClient::close`] is called, or when the process exits.
    pub fn min_hold(mut self, min_hold: Duration) -> Self {
        self.options.hold.min_hold = min_hold;
        self
    }

    /// Limits how long the lock can be held. After this time, the lease is reported as lost and the lock is released.
    /// Disabled by default.
    ///
    /// Use it to guard against a holder that hangs or never releases the lock.
    pub fn max_hold(mut self, max_hold: Duration) -> Self {
        self.options.hold.max_hold = Some(max_hold);
        self
    }

    /// Returns the current holder, or `None` if the lock is not held. If there are several [holders](Self::holders), it
    /// returns the one with the lowest fencing token.
    ///
    /// # Errors
    ///
    /// - [`Unavailable`](crate::ErrorKind::Unavailable) if the service is unavailable.
    /// - [`Denied`](crate::ErrorKind::Denied) if the service rejects the request.
    /// - [`InvalidName`](crate::ErrorKind::InvalidName), [`Unexpected`](crate::ErrorKind::Unexpected) or
    ///   [`Closed`](crate::ErrorKind::Closed).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// let _guard = locks.lock("report").label("nightly run").await?;
    /// let holder = locks.lock("report").inspect().await?;
    /// assert_eq!(holder.and_then(|holder| holder.label).as_deref(), Some("nightly run"));
    /// # Ok(())
    /// # }
    /// ```
    pub fn inspect(&self) -> impl Future<Output = Result<Option<Holder>>> + Send + use<> {
        let client = self.client.clone();
        let name = self.valid_name();
        async move {
            let name = name?;
            client.call_backend(async move |backend| backend.inspect(&name).await).await
        }
    }

    /// Returns all current holders, sorted by fencing token: none, one writer, or any number of readers.
    ///
    /// # Errors
    ///
    /// As for [`inspect`](Self::inspect).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// let _readers = [locks.lock("db").shared().await?, locks.lock("db").shared().await?];
    /// assert_eq!(locks.lock("db").holders().await?.len(), 2);
    /// # Ok(())
    /// # }
    /// ```
    pub fn holders(&self) -> impl Future<Output = Result<Vec<Holder>>> + Send + use<> {
        let client = self.client.clone();
        let name = self.valid_name();
        async move {
            let name = name?;
            client.call_backend(async move |backend| backend.holders(&name).await).await
        }
    }

    /// Returns the clients that wait in the service's queue for this lock, first to last.
    ///
    /// A waiter has no token. Redis and Redlock store only a waiter's owner ID and mode, and Redlock's readers do not
    /// queue. MySQL and Kubernetes store the first 16 waiters. Tasks that wait behind another task of the same client
    /// have not reached the service, and are not included. A waiter that has crashed is listed until its entry expires.
    ///
    /// # Errors
    ///
    /// [`Unsupported`](crate::ErrorKind::Unsupported) if the backend cannot list waiters. Otherwise as for
    /// [`inspect`](Self::inspect).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// for waiter in locks.lock("report").waiters().await? {
    ///     println!("{} is waiting on {:?}", waiter.owner, waiter.host);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn waiters(&self) -> impl Future<Output = Result<Vec<Holder>>> + Send + use<> {
        let lock = self.clone();
        async move {
            let name = lock.valid_name()?;
            let mut queue = lock.client.call_backend(async move |backend| backend.queued_claims(&name).await).await?;
            if !queue.is_empty() {
                // The service's queue can include the current holders, which are not waiters.
                let holders: HashSet<_> = lock.holders().await?.into_iter().map(|holder| holder.owner).collect();
                queue.retain(|claim| !holders.contains(&claim.owner));
            }
            Ok(queue.into_iter().map(Holder::into_waiter).collect())
        }
    }

    /// Releases the lock regardless of who holds it, for all its current holders. If `only` is set, releases it only
    /// for the holder with that fencing token.
    ///
    /// The holder may detect the loss only after a delay. Until then, only the fencing token protects the resource.
    ///
    /// # Errors
    ///
    /// - [`Unsupported`](crate::ErrorKind::Unsupported) if the backend cannot force-release locks.
    /// - [`Unavailable`](crate::ErrorKind::Unavailable) if the service is unavailable.
    /// - [`Denied`](crate::ErrorKind::Denied) if the service rejects the request.
    /// - [`InvalidName`](crate::ErrorKind::InvalidName), [`Unexpected`](crate::ErrorKind::Unexpected) or
    ///   [`Closed`](crate::ErrorKind::Closed).
    ///
    /// # Cancel safety
    ///
    /// Once the future has been polled, the request proceeds even if the future is dropped.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// let guard = locks.lock("report").await?;
    /// locks.lock("report").force_release(Some(guard.token())).await?;
    /// guard.lost().await;
    /// # Ok(())
    /// # }
    /// ```
    pub fn force_release(&self, only: Option<FencingToken>) -> impl Future<Output = Result<Release>> + Send + use<> {
        let client = self.client.clone();
        let name = self.valid_name();
        async move {
            let name = name?;
            let queues = Arc::clone(&client.context().queues);
            client
                .call_backend(async move |backend| {
                    let released = backend.force_release(&name, only).await;
                    // If this client is a holder, make it check its grant now, so that it detects the loss.
                    queues.verify(&name);
                    released
                })
                .await
        }
    }
}
