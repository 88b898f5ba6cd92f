use std::sync::Arc;
use std::time::Duration;

use super::options::LockOptions;
use crate::telemetry::Metrics;
use crate::{FencingToken, Holder, LockClient, LockName, Release, Result};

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
    pub(super) client: LockClient,
    /// The error is the invalid name.
    name: Result<LockName, String>,
    pub(super) options: LockOptions,
    pub(super) metrics: Metrics,
}

impl Lock {
    pub(crate) fn new(client: LockClient, name: String) -> Self {
        let options = client.shared().options.clone();
        let name = LockName::from_ref(&name).map_err(|_| name);
        let metrics = client.shared().metrics.for_lock(name.as_ref().ok());
        Self { client, name, options, metrics }
    }

    /// Returns the name that was passed to [`LockClient::lock`], even if it is invalid.
    pub fn name(&self) -> &str {
        self.name.as_ref().map_or_else(|invalid| invalid.as_str(), LockName::as_str)
    }

    pub(super) fn valid_name(&self) -> Result<LockName> {
        self.name.clone().or_else(LockName::new)
    }

    /// For how long the service keeps a grant that nobody extends: how long a crashed holder blocks the others, and how
    /// long an outage a live one survives. By default it is the client's ttl, which is 30 s unless you set another one:
    /// long enough to survive a short outage, and short enough after a crash.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.options.ttl = Some(ttl);
        self
    }

    /// How long [`acquire`](Self::acquire) may take in all, even if the service gives no answer. By default it is the
    /// client's wait, which has no limit unless you set one, since only you know what is too long. With zero the
    /// service is asked once, and that takes as long as one call may take.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.options.wait = Some(wait);
        self
    }

    /// Lets the first request outlast the [`wait`](Self::wait), so that a short wait is never worse than none.
    #[doc(hidden)]
    pub fn finish_first_attempt(mut self) -> Self {
        self.options.finishes_first_attempt = true;
        self
    }

    /// What is shown to people who inspect the lock: at most 256 bytes, no control characters. By default it is the
    /// client's label, if it has one.
    pub fn label(mut self, label: impl Into<String>) -> Self {
        self.options.label = Some(label.into());
        self
    }

    /// Whether the lease is extended for as long as the guard lives. By default it is, since nobody wants a lock to end
    /// while they hold it. Without it, the lock ends one ttl after it was granted, or after
    /// [`extend`](crate::LockGuard::extend).
    pub fn auto_extend(mut self, auto_extend: bool) -> Self {
        self.options.hold.auto_extend = auto_extend;
        self
    }

    /// Delays the release until the lock has been held for this long: so a job that several hosts start at about the
    /// same time runs once. Off by default.
    ///
    /// It ends with the lease: without [`auto_extend`](Self::auto_extend) after the ttl, and in any case with
    /// [`LockClient::close`] or the process.
    pub fn min_hold(mut self, min_hold: Duration) -> Self {
        self.options.hold.min_hold = min_hold;
        self
    }

    /// Ends the hold after this time, as a loss: for holders that may hang or forget to release. Off by default.
    pub fn max_hold(mut self, max_hold: Duration) -> Self {
        self.options.hold.max_hold = Some(max_hold);
        self
    }

    /// Who has the lock.
    ///
    /// # Errors
    ///
    /// Unavailable when the service gives no answer; Denied when it refuses; InvalidName; Unexpected; Closed.
    ///
    /// # Cancel safety
    ///
    /// Dropping it has no effect.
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
            client.ask(async move |backend| backend.inspect(&name).await).await
        }
    }

    /// Takes the lock away from whoever has it, or only from the holder with the token `only`. The holder is told, but
    /// perhaps late: until then only the fencing token protects the resource.
    ///
    /// # Errors
    ///
    /// Unsupported when the backend can't; Unavailable when the service gives no answer; Denied when it refuses; InvalidName;
    /// Unexpected; Closed.
    ///
    /// # Cancel safety
    ///
    /// The call happens even if the future is dropped after its first poll.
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
            let queues = Arc::clone(&client.shared().queues);
            client
                .ask(async move |backend| {
                    let released = backend.force_release(&name, only).await;
                    queues.verify(&name);
                    released
                })
                .await
        }
    }
}
