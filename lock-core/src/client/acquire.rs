//! The methods of [`Lock`] that return a guard.
use std::pin::Pin;
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::task::coop::consume_budget;

use super::options::check_ttl;
use super::{AcquireSpan, gone, with_takeover};
use crate::backend::Purpose;
use crate::clock::NEVER;
use crate::keeper::{Keeper, Outcome, QueueTicket};
use crate::lease::HoldOptions;
use crate::lifecycle::{AcquireOptions, Lifecycle};
use crate::{About, BootTime, Claim, Error, ErrorKind, Lock, LockGuard, LockName, Result, takeover};

impl Lock {
    /// Acquires the lock, waiting for at most [`wait`](Self::wait).
    ///
    /// Locks are not re-entrant. If the holder acquires the same name again, the second call waits until the first
    /// guard is released, and by default that wait has no limit. A [shared](Self::shared) lock has its own rules.
    ///
    /// Tasks of one client acquire a name in the order in which their futures were first polled. The order between
    /// clients depends on the backend: see [`Capabilities::order`](crate::Capabilities::order).
    ///
    /// # Errors
    ///
    /// - [`Timeout`](ErrorKind::Timeout) if the lock is still held at the end of the wait.
    /// - [`Unavailable`](ErrorKind::Unavailable) if the service is unavailable at the end of the wait, or the
    ///   client is overloaded: see `docs/guide/operations.md`.
    /// - [`Denied`](ErrorKind::Denied) or [`Unsupported`](ErrorKind::Unsupported) if the service rejects the request.
    /// - [`InvalidName`](ErrorKind::InvalidName), or [`InvalidConfig`](ErrorKind::InvalidConfig) for an invalid TTL or
    ///   label, or a `min_hold` above `max_hold`.
    /// - [`Lost`](ErrorKind::Lost) if the lease ended before this future was polled again.
    /// - [`TokenRegression`](ErrorKind::TokenRegression), [`Unexpected`](ErrorKind::Unexpected) or
    ///   [`Closed`](ErrorKind::Closed).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the wait. A grant that has arrived, or arrives later, is released in the background.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// let guard = locks.lock("orders/4711").wait(Duration::from_secs(5)).acquire().await?;
    /// println!("fencing token {}", guard.token());
    /// guard.finish().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn acquire(&self) -> impl Future<Output = Result<LockGuard>> + Send + use<> {
        self.clone().into_guard()
    }

    /// Acquires the lock if it is free, with a single attempt. Returns `None` if it is held, or is being handed to a
    /// waiter in the service's queue. A [shared](Self::shared) lock is refused if a writer holds it or waits for it.
    ///
    /// It does not queue behind the waiting tasks of this client, and sends no request while this client holds the
    /// lock in a conflicting mode. It does wait for a [takeover delay](crate::LockClientBuilder::takeover_delay).
    ///
    /// # Errors
    ///
    /// As for [`acquire`](Self::acquire), but never [`Timeout`](ErrorKind::Timeout).
    ///
    /// # Cancel safety
    ///
    /// As for [`acquire`](Self::acquire).
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// let guard = locks.lock("report").try_acquire().await?;
    /// assert!(guard.is_some());
    /// assert!(locks.lock("report").try_acquire().await?.is_none());
    /// # Ok(())
    /// # }
    /// ```
    pub fn try_acquire(&self) -> impl Future<Output = Result<Option<LockGuard>>> + Send + use<> {
        let lock = self.clone();
        async move { lock.request(Attempts::UnlessHeldLocally).await }
    }

    /// Acquires the lock, waiting for at most `wait`. Returns `None` if it is still held after that time.
    ///
    /// # Errors
    ///
    /// As for [`acquire`](Self::acquire), but never [`Timeout`](ErrorKind::Timeout). An outage is an error, not `None`.
    ///
    /// # Cancel safety
    ///
    /// As for [`acquire`](Self::acquire).
    ///
    /// # Examples
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// match locks.lock("report").try_acquire_for(Duration::from_secs(5)).await? {
    ///     Some(guard) => guard.finish().await?,
    ///     None => println!("another worker has the report"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn try_acquire_for(&self, wait: Duration) -> impl Future<Output = Result<Option<LockGuard>>> + Send + use<> {
        let lock = self.clone().wait(wait);
        async move {
            match lock.into_guard().await {
                Err(error) if error.kind() == ErrorKind::Timeout => Ok(None),
                acquired => acquired.map(Some),
            }
        }
    }

    async fn into_guard(self) -> Result<LockGuard> {
        let may_wait = self.options.wait != Some(Duration::ZERO);
        let attempts = if may_wait { Attempts::Until(self.deadline()) } else { Attempts::One };
        self.request(attempts).await?.ok_or_else(|| self.refusal())
    }

    /// Returns the end of a wait that starts now.
    pub(crate) fn deadline(&self) -> BootTime {
        self.options.wait.map_or(NEVER, |wait| self.client.context().clock.now() + wait)
    }

    /// Returns the `Timeout` error for a caller that has a wait of zero and found the lock held.
    pub(crate) fn refusal(&self) -> Error {
        let name = match self.valid_name() {
            Ok(name) => name,
            Err(error) => return error,
        };
        let holder = self.client.context().queues.describe_holder(&name, self.options.mode);
        Error::new(ErrorKind::Timeout, format!("lock {name:?} not granted (wait is zero): {holder}"))
    }

    async fn request(&self, attempts: Attempts) -> Result<Option<LockGuard>> {
        let span = AcquireSpan::open(slice::from_ref(self));
        let wait = self.metrics.begin_wait();
        let outcome = match with_takeover(self, attempts, |lock| lock.reserve(attempts)).await {
            Ok(Some(guard)) => guard.receive().map(|()| Some(guard)),
            not_granted => not_granted,
        };
        wait.finish(&outcome);
        span.finish(&outcome, |guard| guard);
        outcome
    }

    /// Starts an acquisition immediately, and returns a future for a guard that the application does not have yet.
    ///
    /// Until that guard is [received](LockGuard::receive), `min_hold` does not apply, and the metrics count only the
    /// requests of the acquisition. If the guard is meant for the application, call this through [`with_takeover`].
    pub(crate) fn reserve(&self, attempts: Attempts) -> impl Future<Output = Result<Option<LockGuard>>> + Send + use<> {
        self.reserve_with(attempts, None)
    }

    /// Like [`reserve`](Self::reserve). If `ticket` is set, a wait starts from the ticket's position in the client's
    /// queue.
    pub(crate) fn reserve_with(
        &self,
        attempts: Attempts,
        ticket: Option<QueueTicket>,
    ) -> impl Future<Output = Result<Option<LockGuard>>> + Send + use<> {
        let spawned = self.spawn_keeper(attempts, ticket);
        let context = Arc::clone(self.client.context());
        let bearer = self.options.bearer.clone();
        async move {
            if spawned.as_ref().is_err_and(Error::is_retryable) {
                // This error is returned without waiting. Yield now and then, so that a caller that retries in a loop
                // without a backoff does not block its runtime.
                consume_budget().await;
            }
            let Some(receiver) = spawned? else { return Ok(None) };
            let Ok(outcome) = receiver.await else { return Err(gone()) };
            Ok(outcome?.map(|lease| LockGuard::new(lease, context, bearer)))
        }
    }

    /// Checks that the lock can be requested, and returns its name.
    pub(crate) fn check(&self) -> Result<LockName> {
        let name = self.valid_name()?;
        self.client.context().check_may_acquire()?;
        self.check_options()?;
        Ok(name)
    }

    fn check_options(&self) -> Result<()> {
        takeover::check_name(self.name(), self.client.capabilities())?;
        check_ttl(self.options.ttl(), self.client.capabilities())?;
        self.options.check(self.client.capabilities())
    }

    /// Spawns the keeper task that acquires and holds the lock, and returns the receiver for the outcome. Returns
    /// `None`, and spawns nothing, if `attempts` is `UnlessHeldLocally` and this client holds a conflicting lock.
    fn spawn_keeper(
        &self,
        attempts: Attempts,
        ticket: Option<QueueTicket>,
    ) -> Result<Option<oneshot::Receiver<Outcome>>> {
        let name = self.valid_name()?;
        let context = Arc::clone(self.client.context());
        context.check_may_acquire()?;
        let mode = self.options.mode;
        if attempts == Attempts::UnlessHeldLocally && context.queues.is_held_against(&name, mode) {
            return Ok(None);
        }
        self.check_options()?;
        let deadline = if let Attempts::Until(deadline) = attempts { Some(deadline) } else { None };
        context.check_backlog(&name, deadline, &self.metrics)?;
        let (outcome, receiver) = oneshot::channel();
        let bearer = self.options.bearer.clone();
        // A bearer must not queue behind the tasks that are waiting for its lock.
        let queue = bearer.as_ref().map_or(&name, |bearer| &bearer.name);
        let ticket = match attempts {
            Attempts::Until(_) => ticket.unwrap_or_else(|| context.queues.join(queue, mode)),
            Attempts::One | Attempts::UnlessHeldLocally => context.queues.bypass(queue, mode),
        };
        let mut claim = Claim::of(context.new_owner(), About::of(context.process.id), name, self.options.ttl());
        claim.mode = mode;
        if self.options.is_health_check {
            claim.purpose = Purpose::HealthCheck;
        }
        claim.may_queue = matches!(attempts, Attempts::Until(_));
        claim.about.label.clone_from(&self.options.label);
        let retry_period = context.service.timeouts.retry_period();
        let retries_until =
            if self.options.retries_short_lived_errors { Some(context.clock.now() + retry_period) } else { None };
        let options = AcquireOptions {
            deadline: deadline.unwrap_or(NEVER),
            finishes_first_attempt: self.options.finishes_first_attempt,
            follows_response: self.options.follows_response,
            retries_until,
        };
        // With a takeover delay, the keeper starts with the default hold options. The takeover applies the lock's own
        // hold options once the delay has ended.
        let has_delay = context.settings.capabilities.takeover_delay.is_some();
        let hold = if has_delay { HoldOptions::default() } else { self.options.hold };
        let lifecycle = Lifecycle::new(claim, &context.settings.capabilities, options, hold);
        let keeper = Keeper::new(context, lifecycle, ticket, self.metrics.clone(), bearer);
        self.client.inner.background.spawn(keeper.keep(outcome))?;
        Ok(Some(receiver))
    }
}

/// How many acquire requests a call may send.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Attempts {
    One,
    /// One, or none if this client holds the lock in a conflicting mode.
    UnlessHeldLocally,
    /// Any number, until this deadline.
    Until(BootTime),
}

impl IntoFuture for Lock {
    type Output = Result<LockGuard>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Acquires the lock, as [`Lock::acquire`] does.
    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.into_guard())
    }
}
