use std::slice;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use super::Observer;
use crate::base::lock;
use crate::client::{block_on, run_without_span};
use crate::keeper::Observable;
use crate::telemetry::Role;
use crate::{ErrorKind, Lease, Lock, LockClient, Result};

/// A candidate in a leader election, from [`LockClient::election`]. Clones are the same candidate.
///
/// The leader is the holder of the ordinary lock with the election's name. The leader can publish its address in its
/// [label](Self::label), and its fencing token identifies its term. A paused leader can overlap with its successor, so
/// pass the token with each write.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> lock_core::Result<()> {
/// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
/// let election = locks.election("scheduler").label("10.0.0.7:8080");
/// election.campaign_with(async move |lease| println!("leading in term {}", lease.token())).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[must_use = "an election does nothing until you campaign"]
#[non_exhaustive]
pub struct Election {
    lock: Lock,
    has_resigned: Arc<Observable<bool>>,
    /// The lease of the latest term.
    term: Arc<Mutex<Weak<Lease>>>,
}

impl LockClient {
    /// Returns a new candidate for the election with this name. This sends no request.
    pub fn election(&self, name: impl Into<String>) -> Election {
        // A candidate waits for as long as it takes, regardless of the client's default.
        let lock = self.lock(name).in_role(Role::Leader).wait(Duration::MAX);
        Election { lock, has_resigned: Arc::default(), term: Arc::default() }
    }
}

impl Election {
    /// Sets the TTL of the leader's lease, which determines the failover time after a crash. See [`Lock::ttl`].
    pub fn ttl(self, ttl: Duration) -> Self {
        Self { lock: self.lock.ttl(ttl), ..self }
    }

    /// Sets the label that observers see while this candidate leads. See [`Lock::label`].
    pub fn label(self, label: impl Into<String>) -> Self {
        Self { lock: self.lock.label(label), ..self }
    }

    /// Waits to become the leader, and then runs `work`. If the lease is lost, it drops the work's future and campaigns
    /// again, so `work` is called once for each term. It retries during an outage, without a timeout.
    ///
    /// When `work` completes under a valid lease, the campaign releases the lock and returns `Some`. After
    /// [`resign`](Self::resign), it releases the lock and returns `None`. A loss does not stop tasks that `work` has
    /// spawned.
    ///
    /// The future that `work` returns must not borrow from the closure. The form `|lease| async move { .. }` meets that
    /// requirement. For an async closure that captures state, use [`campaign_with`](Self::campaign_with).
    ///
    /// # Errors
    ///
    /// The errors of [`Lock::acquire`] that a retry cannot fix, such as [`Denied`](ErrorKind::Denied) and
    /// [`Closed`](ErrorKind::Closed).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future drops the work, and releases the lock in the background.
    pub fn campaign<F, B, T>(&self, mut work: F) -> impl Future<Output = Result<Option<T>>> + use<F, B, T>
    where
        F: FnMut(Arc<Lease>) -> B,
        B: Future<Output = T>,
    {
        let election = self.clone();
        async move {
            loop {
                match election.serve_term(&mut work).await {
                    Err(error) if error.kind() == ErrorKind::Lost => {}
                    result => return result,
                }
            }
        }
    }

    /// Like [`campaign`](Self::campaign), for an async closure. Its captured state is kept from one term to the next.
    ///
    /// To spawn the campaign, write `async move |lease|` and capture owned values. With a captured reference, the
    /// compiler cannot prove that the future is `Send`.
    ///
    /// # Errors
    ///
    /// As for [`campaign`](Self::campaign).
    ///
    /// # Cancel safety
    ///
    /// As for [`campaign`](Self::campaign).
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// let mut terms = Vec::new();
    /// let task = tokio::spawn(locks.election("scheduler").campaign_with(async move |lease| {
    ///     terms.push(lease.token());
    ///     println!("this candidate has led in the terms {terms:?}");
    /// }));
    /// task.await??;
    /// # Ok(())
    /// # }
    /// ```
    pub fn campaign_with<F, T>(&self, mut work: F) -> impl Future<Output = Result<Option<T>>> + use<F, T>
    where
        F: AsyncFnMut(Arc<Lease>) -> T,
    {
        let election = self.clone();
        async move {
            loop {
                let work = &mut work;
                match election.serve_term(move |lease| work(lease)).await {
                    Err(error) if error.kind() == ErrorKind::Lost => {}
                    result => return result,
                }
            }
        }
    }

    /// Blocks until [`campaign`](Self::campaign) completes, as [`Lock::run_blocking`] does.
    ///
    /// Nothing can interrupt blocking work, so it has to return once [`Lease::is_held`] is `false` or
    /// [`has_resigned`](Self::has_resigned) is `true`. After a loss, the work's return value is discarded and the
    /// campaign continues.
    ///
    /// # Errors
    ///
    /// As for [`campaign`](Self::campaign), and [`Unsupported`](ErrorKind::Unsupported) in async code.
    ///
    /// # Examples
    ///
    /// ```
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// let election = locks.election("scheduler");
    /// # let schedule_one_task = |_| election.resign();
    /// election.campaign_blocking(|lease| {
    ///     while lease.is_held() && !election.has_resigned() {
    ///         schedule_one_task(lease.token());
    ///     }
    /// })?;
    /// # Ok::<(), lock_core::Error>(())
    /// ```
    pub fn campaign_blocking<T>(&self, mut work: impl FnMut(Arc<Lease>) -> T) -> Result<Option<T>> {
        block_on(self.campaign_with(async |lease| work(lease)))?
    }

    /// Withdraws this candidate: its [`campaign`](Self::campaign) drops the work, releases the lock and returns `None`.
    /// Await the campaign to know that it has done so. A request that the work has already sent can arrive after the
    /// release, so a leader's writes need a fence.
    ///
    /// This is permanent, so it also ends a campaign that starts later. To run again, create a new candidate.
    pub fn resign(&self) {
        self.has_resigned.set();
    }

    /// Returns whether [`resign`](Self::resign) has been called.
    pub fn has_resigned(&self) -> bool {
        self.has_resigned.is_set()
    }

    /// Returns whether this candidate is the leader, by the local clock. See [`Lease::is_held`].
    pub fn is_leader(&self) -> bool {
        lock(&self.term).upgrade().is_some_and(|lease| lease.is_held())
    }

    /// Returns a stream of the leaders. See [`Lock::observe`].
    pub fn observe(&self) -> Observer {
        self.lock.observe()
    }

    /// Acquires the lock, and runs `work` for one term. Returns `None` if the candidate resigns meanwhile.
    async fn serve_term<B: Future>(&self, work: impl FnOnce(Arc<Lease>) -> B) -> Result<Option<B::Output>> {
        let Some(acquired) = self.has_resigned.unless_set(|| self.lock.acquire()).await else { return Ok(None) };
        let guard = acquired?;
        *lock(&self.term) = Arc::downgrade(&guard.lease());
        // An election has no `min_hold`.
        let delays_release = false;
        let work_until_resigned = || self.has_resigned.unless_set(|| work(guard.lease()));
        // A term can last for weeks. Under a span for it, all of the leader's work would be one trace that never ends.
        run_without_span(slice::from_ref(&guard), delays_release, work_until_resigned).await
    }
}
