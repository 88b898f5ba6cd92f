use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use tokio::sync::oneshot;

use super::gone;
use super::options::{LockOptions, check_ttl};
use crate::keeper::{Caller, Keeper, Outcome, check_may_block};
use crate::{
    About, BootTime, Claim, Error, ErrorKind, FencingToken, Holder, Lease, LockClient, LockGuard, LockName, Release,
    Result,
};

/// A named lock, ready to be acquired: name and settings, no state. From [`LockClient::lock`].
#[derive(Clone, Debug)]
#[must_use = "a lock does nothing until it is acquired"]
pub struct Lock {
    client: LockClient,
    name: Result<LockName>,
    options: LockOptions,
}

impl Lock {
    pub(crate) fn new(client: LockClient, name: Result<LockName>) -> Self {
        let options = client.shared().options.clone();
        Self { client, name, options }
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
    /// while they hold it. Without it, the lock ends one ttl after it was granted, or after [`LockGuard::extend`].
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

    /// Waits for the lock.
    ///
    /// Tasks of one client that wait for one name are served in the order of their calls; the order between clients
    /// depends on the backend: see [`Capabilities::order`](crate::Capabilities::order).
    ///
    /// # Errors
    ///
    /// Timeout when the wait is over and somebody else has the lock; Unavailable when the service has given no answer
    /// by the end of the wait, or to a single try; Denied or Unsupported when the service refuses; InvalidName;
    /// InvalidConfig for a ttl out of the backend's bounds, a bad label, or a `min_hold` above `max_hold`;
    /// TokenRegression; Lost when the lease was over before the caller could take it; Unexpected; Closed.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future gives up: what the service has granted, or grants later, is given back in the background.
    pub async fn acquire(&self) -> Result<LockGuard> {
        self.got(self.begin_waiting()?.await)
    }

    /// Asks once, without waiting for the lock. `None` if somebody else has it.
    ///
    /// It does not queue behind waiting tasks of this client. While this client holds the lock, it answers at once.
    ///
    /// # Errors
    ///
    /// Unavailable when the service gave no answer; else as [`acquire`](Self::acquire), but never Timeout.
    ///
    /// # Cancel safety
    ///
    /// As [`acquire`](Self::acquire).
    pub async fn try_acquire(&self) -> Result<Option<LockGuard>> {
        match self.begin_trying()? {
            Some(outcome) => Self::guard(outcome.await),
            None => Ok(None),
        }
    }

    /// [`acquire`](Self::acquire) for threads without a runtime.
    ///
    /// # Errors
    ///
    /// As [`acquire`](Self::acquire), and Unsupported inside a runtime, where blocking would stop other tasks.
    pub fn acquire_blocking(&self) -> Result<LockGuard> {
        check_may_block()?;
        self.got(self.begin_waiting()?.blocking_recv())
    }

    /// [`try_acquire`](Self::try_acquire) for threads without a runtime.
    ///
    /// # Errors
    ///
    /// As [`try_acquire`](Self::try_acquire), and Unsupported inside a runtime, where blocking would stop other tasks.
    pub fn try_acquire_blocking(&self) -> Result<Option<LockGuard>> {
        check_may_block()?;
        match self.begin_trying()? {
            Some(outcome) => Self::guard(outcome.blocking_recv()),
            None => Ok(None),
        }
    }

    /// Runs `body` under the lock, and drops it when the lock is lost.
    ///
    /// If the body finishes under a valid lease, you get its value, even if the release fails afterwards. If the body
    /// panics, the lock is given back and the panic goes on. With [`min_hold`](Self::min_hold) both happen when that
    /// time is over. A loss does not stop work that the body has spawned elsewhere.
    ///
    /// # Errors
    ///
    /// Lost when the lock was lost before or at the moment when the body finished; else as [`acquire`](Self::acquire).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future drops the body and gives the lock back in the background.
    pub async fn run<F, B, T>(&self, body: F) -> Result<T>
    where
        F: FnOnce(Arc<Lease>) -> B,
        B: Future<Output = T>,
    {
        let guard = self.acquire().await?;
        let lease = guard.lease();
        let finished = {
            let (mut body, mut lost) = (pin!(body(Arc::clone(&lease))), pin!(lease.lost()));
            poll_fn(|cx| {
                if lost.as_mut().poll(cx).is_ready() {
                    return Poll::Ready(None);
                }
                match catch_unwind(AssertUnwindSafe(|| body.as_mut().poll(cx))) {
                    Ok(Poll::Pending) => Poll::Pending,
                    Ok(Poll::Ready(value)) => Poll::Ready(lease.is_held().then_some(Ok(value))),
                    Err(panic) => Poll::Ready(Some(Err(panic))),
                }
            })
            .await
        };
        let Some(finished) = finished else { return Err(lease.ended_error()) };
        // The work is done, and the lock ends by itself if this fails: the keeper goes on trying.
        let _ = guard.release().await;
        finished.map_err(|panic| resume_unwind(panic))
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
    pub async fn inspect(&self) -> Result<Option<Holder>> {
        let name = self.name.clone()?;
        self.client.ask(async move |backend| backend.inspect(&name).await).await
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
    pub async fn force_release(&self, only: Option<FencingToken>) -> Result<Release> {
        let name = self.name.clone()?;
        let queues = Arc::clone(&self.client.shared().queues);
        self.client
            .ask(async move |backend| {
                let released = backend.force_release(&name, only).await;
                queues.verify(&name);
                released
            })
            .await
    }

    /// Starts a keeper for a claim that waits.
    fn begin_waiting(&self) -> Result<oneshot::Receiver<Outcome>> {
        self.begin(self.options.wait != Some(Duration::ZERO))
    }

    /// Starts a keeper for a single try. None is needed while this client holds the lock.
    fn begin_trying(&self) -> Result<Option<oneshot::Receiver<Outcome>>> {
        let name = self.name.as_ref().map_err(Clone::clone)?;
        self.client.shared().check_open()?;
        if self.client.shared().queues.is_held(name) {
            return Ok(None);
        }
        self.begin(false).map(Some)
    }

    fn begin(&self, waits: bool) -> Result<oneshot::Receiver<Outcome>> {
        let name = self.name.as_ref().map_err(Clone::clone)?;
        self.check()?;
        let shared = Arc::clone(self.client.shared());
        let (outcome, receiver) = oneshot::channel();
        let (until, ticket) = if waits {
            (shared.clock.now() + self.options.wait.unwrap_or(Duration::MAX), shared.queues.join(name))
        } else {
            (BootTime::from_boot(Duration::MAX), shared.queues.beside(name))
        };
        let mut caller = Caller::new(name.clone(), Arc::clone(&shared), outcome, until);
        caller.awaits_first_attempt = self.options.finishes_first_attempt;
        let mut claim = Claim::of(shared.new_owner(), About::of(shared.process), name.clone(), self.options.ttl());
        claim.may_queue = waits;
        claim.about.label.clone_from(&self.options.label);
        let keeper = Keeper::new(shared, claim, ticket, self.options.hold);
        // Boxed, since tokio moves a task several times, and all of this with it.
        self.client.background.spawn(Box::pin(keeper.keep(caller)))?;
        Ok(receiver)
    }

    /// Everything that can be refused before a byte is sent.
    fn check(&self) -> Result<()> {
        self.client.shared().check_open()?;
        check_ttl(self.options.ttl(), self.client.capabilities())?;
        self.options.check(self.client.capabilities())
    }

    fn guard(outcome: Result<Outcome, oneshot::error::RecvError>) -> Result<Option<LockGuard>> {
        let Some(guard) = outcome.unwrap_or_else(|_| Err(gone()))? else { return Ok(None) };
        if !guard.take() {
            // The lock was granted in time, but the caller came too late.
            return Err(guard.ended_error());
        }
        Ok(Some(guard))
    }

    /// The same for a caller that was ready to wait.
    fn got(&self, outcome: Result<Outcome, oneshot::error::RecvError>) -> Result<LockGuard> {
        Self::guard(outcome)?.ok_or_else(|| {
            let message = match &self.name {
                Ok(name) => format!("lock {name:?} not granted: somebody else has it, and the wait is zero"),
                Err(error) => error.to_string(),
            };
            Error::new(ErrorKind::Timeout, message)
        })
    }
}
