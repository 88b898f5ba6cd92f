//! A semaphore: one lock for each permit, and a gate at which waiters queue.

mod gate;
mod permit;
mod slot_locks;
mod waiting;

use std::slice;
use std::sync::Arc;
use std::time::Duration;

pub use self::permit::Permit;
use self::slot_locks::Slots;
use super::macros::{acquire_forms, lock_options};
use crate::client::{AcquireSpan, Attempts, block_on, run_under, with_takeover};
use crate::telemetry::Role;
use crate::{Error, ErrorKind, Lease, Lock, LockClient, LockGuard, Result};

/// The longest suffix that a slot's lock adds to the semaphore's name.
const LONGEST_SUFFIX: &str = "/permit/255";

/// A distributed semaphore's name and settings, from [`LockClient::semaphore`]. It limits the number of concurrent
/// holders, under the same assumptions as the backend's locks.
///
/// Each permit is an ordinary lock named `<name>/permit/<slot>`, and waiters queue for the lock `<name>/gate`. The lock
/// `<name>` itself is unrelated. If clients disagree about the number of permits, the largest number is the limit,
/// and waiters with a larger number do not wait for those with a smaller one.
///
/// Awaiting a semaphore is the same as [`acquire`](Self::acquire).
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> lock_core::Result<()> {
/// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
/// let permit = locks.semaphore("gpu", 4).acquire().await?;
/// println!("using GPU {} with fencing token {}", permit.slot(), permit.token());
/// permit.finish().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a semaphore does nothing until a permit is acquired"]
#[non_exhaustive]
pub struct Semaphore {
    slots: Slots,
}

impl LockClient {
    /// Returns the semaphore with this name, which has 1 to [`Semaphore::MAX_PERMITS`] permits. This sends no request.
    /// An invalid name or number fails the first call on the semaphore.
    pub fn semaphore(&self, name: impl Into<String>, permits: usize) -> Semaphore {
        Semaphore { slots: Slots { template: self.lock(name).in_role(Role::Permit), first: 0, count: permits } }
    }
}

impl Semaphore {
    /// The maximum number of permits. It is limited because an acquisition sends one request per permit while all
    /// permits are held.
    pub const MAX_PERMITS: usize = 256;

    /// Returns the name that was passed to [`LockClient::semaphore`].
    pub fn name(&self) -> &str {
        self.slots.template.name()
    }

    /// Returns the number of permits.
    pub fn permits(&self) -> usize {
        self.slots.count
    }

    /// Returns the lock of a slot, to [inspect](Lock::inspect) or [force-release](Lock::force_release) its permit.
    pub fn slot(&self, slot: usize) -> Lock {
        self.slots.lock(slot)
    }

    lock_options!();

    /// Acquires a permit, waiting for at most [`wait`](Self::wait).
    ///
    /// Waiters are served in the same order as those of a [lock](Lock::acquire), so a short wait can time out behind
    /// another waiter although a permit is free. With a wait of zero, it tries each slot without queuing. Callers that
    /// each hold a permit while they wait for another one can deadlock.
    ///
    /// # Errors
    ///
    /// - [`Timeout`](ErrorKind::Timeout) if no permit was granted by the end of the wait.
    /// - [`InvalidConfig`](ErrorKind::InvalidConfig) if the number of permits is 0 or above
    ///   [`MAX_PERMITS`](Self::MAX_PERMITS).
    /// - [`InvalidName`](ErrorKind::InvalidName) if the name is not a valid lock name of at most 501 bytes.
    /// - Otherwise as for [`Lock::acquire`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the wait. A grant that has arrived, or arrives later, is released in the background.
    pub fn acquire(&self) -> impl Future<Output = Result<Permit>> + Send + use<> {
        let semaphore = self.clone();
        async move {
            let may_wait = semaphore.slots.template.options.wait != Some(Duration::ZERO);
            semaphore.request(may_wait).await?.ok_or_else(|| semaphore.slots.all_held("(wait is zero)"))
        }
    }

    /// Tries each slot once, and returns the first permit that is granted. It does not queue behind waiters.
    ///
    /// `None` means that each slot was held when it was tried, not that all were held at the same time.
    ///
    /// # Errors
    ///
    /// As for [`acquire`](Self::acquire), but never [`Timeout`](ErrorKind::Timeout).
    ///
    /// # Cancel safety
    ///
    /// As for [`acquire`](Self::acquire).
    pub fn try_acquire(&self) -> impl Future<Output = Result<Option<Permit>>> + Send + use<> {
        let semaphore = self.clone();
        let may_wait = false;
        async move { semaphore.request(may_wait).await }
    }

    /// Acquires a permit, runs `body` with the permit's slot and lease, and releases the permit, as [`Lock::run`] does.
    ///
    /// # Errors
    ///
    /// As for [`Lock::run`] and [`acquire`](Self::acquire).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future drops the body and releases the permit in the background.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// locks.semaphore("gpu", 4).run(|slot, _lease| async move { println!("using GPU {slot}") }).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn run<F, B, T>(&self, body: F) -> impl Future<Output = Result<T>> + use<F, B, T>
    where
        F: FnOnce(usize, Arc<Lease>) -> B,
        B: Future<Output = T>,
    {
        let acquire = self.acquire();
        let delays_release = self.slots.template.options.delays_release();
        async move {
            let permit = acquire.await?;
            run_under(slice::from_ref(&*permit), delays_release, || body(permit.slot(), permit.lease())).await
        }
    }

    /// Blocks until [`run`](Self::run) completes, with the limits of [`Lock::run_blocking`].
    ///
    /// # Errors
    ///
    /// As for [`run`](Self::run), and [`Unsupported`](ErrorKind::Unsupported) in async code.
    pub fn run_blocking<T>(&self, body: impl FnOnce(usize, Arc<Lease>) -> T) -> Result<T> {
        block_on(self.run(|slot, lease| async move { body(slot, lease) }))?
    }

    pub(crate) fn map_locks(mut self, change: impl Fn(Lock) -> Lock) -> Self {
        self.slots.template = change(self.slots.template);
        self
    }

    /// Acquires a permit, and records the outcome in the metrics.
    async fn request(&self, may_wait: bool) -> Result<Option<Permit>> {
        let span = AcquireSpan::open(slice::from_ref(&self.slots.template));
        let wait = self.slots.template.metrics.begin_wait();
        let outcome = self.reserve_and_receive(may_wait).await;
        wait.finish(&outcome);
        span.finish(&outcome, |permit| permit);
        outcome
    }

    async fn reserve_and_receive(&self, may_wait: bool) -> Result<Option<Permit>> {
        self.check()?;
        let template = &self.slots.template;
        let attempts = if may_wait { Attempts::Until(template.deadline()) } else { Attempts::One };
        let reserve_slot = |lock: &Lock| reserve(Slots { template: lock.clone(), ..self.slots }, attempts);
        let Some(guard) = with_takeover(template, attempts, reserve_slot).await? else { return Ok(None) };
        guard.receive()?;
        let slot = guard.slot().expect("the guard is that of a permit");
        Ok(Some(Permit::new(slot, guard)))
    }

    fn check(&self) -> Result<()> {
        let name = self.slots.template.check()?;
        let length = name.as_str().len();
        let limit = self.slots.template.client.capabilities().max_name_bytes.saturating_sub(LONGEST_SUFFIX.len());
        if length > limit {
            let message = format!("invalid semaphore name: expected at most {limit} bytes, got {length}");
            return Err(Error::new(ErrorKind::InvalidName, message));
        }
        let permits = self.permits();
        if !(1..=Self::MAX_PERMITS).contains(&permits) {
            let message =
                format!("semaphore {name:?}: invalid number of permits {permits}: expected 1 to {}", Self::MAX_PERMITS);
            return Err(Error::new(ErrorKind::InvalidConfig, message));
        }
        Ok(())
    }
}

acquire_forms!(Semaphore => Permit);

async fn reserve(slots: Slots, attempts: Attempts) -> Result<Option<LockGuard>> {
    let permit = match attempts {
        Attempts::Until(deadline) => Some(waiting::wait(&slots, deadline).await?),
        Attempts::One | Attempts::UnlessHeldLocally => slots.try_some(slots.count).await?,
    };
    Ok(permit.map(LockGuard::from))
}
