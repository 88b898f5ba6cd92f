//! Detaches a lock from its guard, and resumes it. [`crate::ticket`] has the protocol.
use std::sync::Arc;
use std::time::Duration;

use super::options::check_ttl;
use super::task::on_client_runtime;
use crate::base::Backoff;
use crate::keeper::ClientContext;
use crate::lease::End;
use crate::retry::retry;
use crate::ticket::{self, Bearer};
use crate::{Error, ErrorKind, Lease, Lock, LockGuard, LossReason, Result, Ticket};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

impl LockGuard {
    /// Leaves the lock held for `ttl` without this process, and returns a ticket with which any client can
    /// [`resume`](Lock::resume) it. The guard then no longer holds the lock, so finish the work under it first.
    ///
    /// `ttl` is the longest time until the next `resume`. If none comes, the lock expires. A lease is never shortened,
    /// so a `ttl` below [`remaining`](Lease::remaining) limits the ticket, but not the lock. `min_hold` and `max_hold`
    /// no longer apply. See `docs/guide/tickets.md`.
    ///
    /// A transient error is retried for up to 15 s with the default timeouts.
    ///
    /// # Errors
    ///
    /// After any error other than `Lost`, the guard still holds the lock.
    ///
    /// - [`Unsupported`](ErrorKind::Unsupported) for a shared lock or a permit, and unless the client
    ///   [can detach](crate::Capabilities::can_detach) locks.
    /// - [`InvalidConfig`](ErrorKind::InvalidConfig) if `ttl` is outside the backend's range.
    /// - [`Lost`](ErrorKind::Lost) if the lease has ended.
    /// - [`Unavailable`](ErrorKind::Unavailable), [`Denied`](ErrorKind::Denied), [`Closed`](ErrorKind::Closed) or
    ///   [`Unexpected`](ErrorKind::Unexpected), as for [`extend`](Self::extend).
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the guard still holds the lock, and may have `ttl` as its TTL. A resumed guard may
    /// already be detached instead, and its previous ticket is then still valid.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// let guard = locks.lock("deploy").await?;
    /// let message = guard.detach(Duration::from_secs(600)).await?.to_string();
    ///
    /// // Later, in any process:
    /// let guard = locks.lock("deploy").resume(&message.parse()?).await?;
    /// guard.finish().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn detach(&self, ttl: Duration) -> Result<Ticket> {
        self.context.check_process()?;
        let in_context = |error: Error| error.in_context(format_args!("cannot detach lock {:?}", self.name()));
        self.check_detachable(ttl).map_err(in_context)?;
        if !self.is_held() {
            return Err(self.ended_error());
        }
        let resumed = self.bearer.as_ref().map(|bearer| bearer.ticket.clone());
        let requests = request_ticket(Arc::clone(&self.context), self.lease(), resumed, ttl);
        let response = tokio::select! {
            biased;
            _ = self.lost() => return Err(self.ended_error()),
            response = on_client_runtime(&self.context, requests) => response,
        };
        let ticket = match response {
            Ok(ticket) => ticket,
            Err(error) if error.kind() == ErrorKind::Lost => {
                self.end(End::Lost(LossReason::Gone));
                return Err(self.ended_error());
            }
            Err(error) => return Err(in_context(error)),
        };
        self.end(End::Detached);
        if !self.is_detached() {
            return Err(self.ended_error());
        }
        // The first ticket has to be returned without another wait, since a cancellation would lose it.
        if self.bearer.is_some() {
            // This releases only the bearer lock. After an error, the keeper retries in the background.
            let _ = self.release().await;
        }
        Ok(ticket)
    }

    fn check_detachable(&self, ttl: Duration) -> Result<()> {
        let capabilities = &self.context.settings.capabilities;
        if self.slot().is_some() {
            let message = "tickets are not supported for permits; use an exclusive lock";
            return Err(Error::new(ErrorKind::Unsupported, message));
        }
        ticket::check_supported(capabilities, self.mode())?;
        check_ttl(ttl, capabilities)
    }
}

/// Sends the requests of a detach. Retries short-lived errors for the client's retry period.
async fn request_ticket(
    context: Arc<ClientContext>,
    lease: Arc<Lease>,
    resumed: Option<Ticket>,
    ttl: Duration,
) -> Result<Ticket> {
    let ClientContext { service, clock, .. } = &*context;
    let retries_until = clock.now() + service.timeouts.retry_period();
    let backend = &*service.backend;
    let request = || async {
        if let Some(resumed) = &resumed {
            // The keeper's extension would also prolong the bearer lock, which the next bearer may have to wait out.
            return service.admin_call(ticket::renew(backend, lease.name(), resumed, ttl)).await;
        }
        let ticket = service.admin_call(ticket::issue(backend, &lease, ttl)).await?;
        // The keeper sends this extension, so that it knows for how long to retry a release after a failure.
        lease.request_extension(Some(ttl)).await?;
        Ok(ticket)
    };
    let wait = |error: Error, delay| async move {
        let retry_at = clock.now() + delay;
        if !error.is_short_lived() || retry_at >= retries_until {
            return Err(error);
        }
        clock.sleep_until(retry_at).await;
        Ok(())
    };
    retry(BACKOFF, request, wait).await
}

impl Lock {
    /// Continues to hold a lock that was [detached](LockGuard::detach), in this process or in another one.
    ///
    /// A ticket has one bearer at a time, so this waits while another guard has resumed it, for at most
    /// [`wait`](Self::wait). The result is an ordinary guard with the lock's original fencing token. **Dropping it
    /// releases the lock**, and makes the ticket invalid. To pass the lock on, detach it again.
    ///
    /// If the bearer crashes or its lease expires, the ticket stays valid for its TTL, and another client can resume
    /// it. To leave time for that, the guard's [`ttl`](Self::ttl) is lowered to half of the ticket's, if the backend
    /// allows that. All bearers have the same token, so a fence cannot reject a stale write from an earlier bearer.
    ///
    /// # Errors
    ///
    /// - [`Lost`](ErrorKind::Lost) if the lock has expired or was released, or the ticket belongs to another lock,
    ///   namespace or service.
    /// - [`Timeout`](ErrorKind::Timeout) if the ticket still has another bearer at the end of the wait.
    /// - [`Unsupported`](ErrorKind::Unsupported) for a shared lock, and unless the client
    ///   [can detach](crate::Capabilities::can_detach) locks.
    /// - Otherwise as for [`acquire`](Self::acquire).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the wait. The lock stays detached, as it does after an error.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// # let ticket = locks.lock("deploy").await?.detach(std::time::Duration::from_secs(600)).await?;
    /// let guard = locks.lock("deploy").resume(&ticket).await?;
    /// println!("deploying with fencing token {}", guard.token());
    /// guard.detach(ticket.ttl()).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn resume(&self, ticket: &Ticket) -> impl Future<Output = Result<LockGuard>> + Send + use<> {
        self.clone().resume_as(Bearer::new(ticket, self.client.capabilities()))
    }

    pub(crate) async fn resume_as(mut self, bearer: Bearer) -> Result<LockGuard> {
        let name = self.check()?;
        let capabilities = self.client.capabilities();
        ticket::check_supported(capabilities, self.mode())?;
        let max_ttl = (bearer.ticket.ttl() / 2).max(capabilities.shortest_ttl());
        self.options.ttl = Some(self.options.ttl().min(max_ttl));
        self.options.bearer = Some(Arc::new(bearer));
        self.await.map_err(|error| match error.kind() {
            ErrorKind::Timeout => error.reworded(format!("lock {name:?} not resumed in time: its ticket is in use")),
            _ => error,
        })
    }
}
