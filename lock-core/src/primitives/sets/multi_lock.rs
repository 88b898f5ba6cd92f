use std::time::Duration;

use super::acquisition::{self, Outcome};
use super::{LeaseSet, LockSet};
use crate::client::{AcquireSpan, Attempts, block_on, run_under};
use crate::primitives::macros::{acquire_forms, lock_options};
use crate::telemetry::SetMetrics;
use crate::{Error, ErrorKind, Lock, LockClient, LockGuard, Mode, Result};

/// Several locks that are acquired together or not at all, from [`LockClient::all`].
///
/// The locks are acquired one after another in the order of their names, so sets cannot deadlock with each other. A
/// caller that holds another lock or set while it waits can still deadlock.
///
/// Each lock keeps its own mode and options, and the setters here change all of them. The timeout for the whole set is
/// the shortest [`wait`](Lock::wait) among the locks. A lock's TTL, `min_hold` and `max_hold` count from its own grant,
/// which can be long before the set is complete. Awaiting a `MultiLock` is the same as [`acquire`](Self::acquire).
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> lock_core::Result<()> {
/// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
/// let accounts = locks.all([locks.lock("accounts/7"), locks.lock("accounts/3")]).acquire().await?;
/// println!("fencing tokens {:?} and {:?}", accounts.token("accounts/7"), accounts.token("accounts/3"));
/// accounts.finish().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[must_use = "the locks do nothing until they are acquired"]
#[non_exhaustive]
pub struct MultiLock {
    client: LockClient,
    /// Sorted by name.
    locks: Vec<Lock>,
    metrics: SetMetrics,
}

impl LockClient {
    /// Returns these locks as one set. This sends no request.
    ///
    /// If a name occurs more than once, the set uses the first lock with that name. It acquires that lock exclusively,
    /// unless all locks with that name are [shared](Lock::shared). If the set is empty or contains a lock of another
    /// client, the first call on the set fails.
    pub fn all(&self, locks: impl IntoIterator<Item = Lock>) -> MultiLock {
        let mut locks = Vec::from_iter(locks);
        locks.sort_by(|one, other| one.name().cmp(other.name()));
        locks.dedup_by(|later, first| {
            // A lock of another client is no duplicate, since it may be on another service.
            let is_duplicate = later.name() == first.name() && later.client.is_same_client(&first.client);
            if is_duplicate && later.options.mode == Mode::Exclusive {
                first.options.mode = Mode::Exclusive;
            }
            is_duplicate
        });
        let first_name = locks.first().and_then(|lock| lock.valid_name().ok());
        MultiLock { client: self.clone(), locks, metrics: self.context().metrics.for_set(first_name.as_ref()) }
    }
}

impl MultiLock {
    lock_options!();

    /// Acquires all locks, waiting for at most [`wait`](Self::wait) in total.
    ///
    /// While it waits for one lock, it holds those with lower names. If one of them is lost meanwhile, it releases all
    /// and starts again. If it fails, it releases them regardless of [`min_hold`](Self::min_hold).
    ///
    /// # Errors
    ///
    /// - [`Timeout`](ErrorKind::Timeout) if a lock is still held at the end of the wait. The message names it.
    /// - [`InvalidConfig`](ErrorKind::InvalidConfig) if the set is empty, or has a lock of another client.
    /// - Otherwise as for [`Lock::acquire`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the wait, and releases all locks in the background.
    pub fn acquire(&self) -> impl Future<Output = Result<LockSet>> + Send + use<> {
        let multi = self.clone();
        async move {
            let may_wait = multi.locks.iter().all(|lock| lock.options.wait != Some(Duration::ZERO));
            let attempts = match multi.locks.iter().map(Lock::deadline).min() {
                Some(deadline) if may_wait => Attempts::Until(deadline),
                _ => Attempts::One,
            };
            match multi.request(attempts).await? {
                Outcome::Acquired(set) => Ok(set),
                Outcome::Refused(lock) => Err(lock.refusal()),
            }
        }
    }

    /// Acquires all locks if they are free, with one request for each. Returns `None` at the first lock that is held.
    ///
    /// # Errors
    ///
    /// As for [`acquire`](Self::acquire), but never [`Timeout`](ErrorKind::Timeout).
    ///
    /// # Cancel safety
    ///
    /// As for [`acquire`](Self::acquire).
    pub fn try_acquire(&self) -> impl Future<Output = Result<Option<LockSet>>> + Send + use<> {
        let multi = self.clone();
        async move {
            match multi.request(Attempts::UnlessHeldLocally).await? {
                Outcome::Acquired(set) => Ok(Some(set)),
                Outcome::Refused(_) => Ok(None),
            }
        }
    }

    /// Acquires all locks, runs `body`, and releases them, as [`Lock::run`] does. If any lock is lost, the body's
    /// future is dropped.
    ///
    /// # Errors
    ///
    /// As for [`Lock::run`] and [`acquire`](Self::acquire).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future drops the body and releases the locks in the background.
    pub fn run<F, B, T>(&self, body: F) -> impl Future<Output = Result<T>> + use<F, B, T>
    where
        F: FnOnce(LeaseSet) -> B,
        B: Future<Output = T>,
    {
        let acquire = self.acquire();
        let delays_release = self.locks.iter().any(|lock| lock.options.delays_release());
        async move {
            let set = acquire.await?;
            run_under(&set.guards, delays_release, || body(set.leases())).await
        }
    }

    /// Blocks until [`run`](Self::run) completes, with the limits of [`Lock::run_blocking`].
    ///
    /// # Errors
    ///
    /// As for [`run`](Self::run), and [`Unsupported`](ErrorKind::Unsupported) in async code.
    pub fn run_blocking<T>(&self, body: impl FnOnce(LeaseSet) -> T) -> Result<T> {
        block_on(self.run(|leases| async { body(leases) }))?
    }

    fn map_locks(self, change: impl Fn(Lock) -> Lock) -> Self {
        Self { locks: self.locks.into_iter().map(change).collect(), ..self }
    }

    /// Acquires the set, and records the outcome in the metrics.
    async fn request(&self, attempts: Attempts) -> Result<Outcome<LockSet>> {
        let span = AcquireSpan::open(&self.locks);
        let call = self.metrics.begin_call();
        let waits = Vec::from_iter(self.locks.iter().map(|lock| lock.metrics.begin_wait()));
        let outcome = self.reserve_and_receive(attempts).await;
        let summary = match &outcome {
            Ok(Outcome::Acquired(set)) => Ok(Some(set)),
            Ok(Outcome::Refused(_)) => Ok(None),
            Err(error) => Err(error.clone()),
        };
        call.finish(&summary);
        for wait in waits {
            wait.finish(&summary);
        }
        span.finish(&summary, |set| &set.guards[0]);
        outcome
    }

    async fn reserve_and_receive(&self, attempts: Attempts) -> Result<Outcome<LockSet>> {
        self.check()?;
        let guards = match self.client.in_background(acquisition::acquire(self.locks.clone(), attempts)).await? {
            Outcome::Acquired(guards) => guards,
            Outcome::Refused(lock) => return Ok(Outcome::Refused(lock)),
        };
        // Check all guards before receiving any. `min_hold` applies to a guard once it is received, and would delay the
        // release of a set that has failed.
        guards.iter().try_for_each(LockGuard::check_not_lost)?;
        guards.iter().try_for_each(LockGuard::receive)?;
        Ok(Outcome::Acquired(LockSet::new(guards)))
    }

    fn check(&self) -> Result<()> {
        if self.locks.is_empty() {
            return Err(Error::new(ErrorKind::InvalidConfig, "invalid lock set: expected at least one lock"));
        }
        for lock in &self.locks {
            let name = lock.check()?;
            if !lock.client.is_same_client(&self.client) {
                let message = format!("invalid lock set: lock {name:?} belongs to another client");
                return Err(Error::new(ErrorKind::InvalidConfig, message));
            }
        }
        Ok(())
    }
}

acquire_forms!(MultiLock => LockSet);
