//! The `Backend` trait, and the types and helpers that a backend crate uses.

mod call_scope;
mod capabilities;
mod claim;
pub mod contract {
    #![doc = include_str!("contract.md")]
    #[cfg(doc)]
    use crate::*;
}
mod finding;
mod forward;
mod holder;
mod listing;
mod memory;
mod namespace;
mod permits;
mod resolved_options;
mod responses;
mod scrub;
mod shared_attempt;
mod timeouts;
mod token_offset;
mod watermark;

use std::fmt;
use std::future::pending;
use std::time::Duration;

use async_trait::async_trait;

use crate::{Error, FencingToken, LockName, Result};

pub(crate) use self::call_scope::Progress;
pub use self::call_scope::{CallScope, report_progress};
#[expect(deprecated)]
pub use self::capabilities::Ceiling;
pub use self::capabilities::{Capabilities, ExpiryClock, Fencing, Notice, Order, Restart, Scope, TtlChange, TtlPer};
pub use self::claim::{About, Claim, Mode, Place};
pub(crate) use self::claim::{Purpose, TRIAL_NAMES, TRIAL_PREFIX, trial_name};
pub use self::finding::{Depth, Finding, Level, Weakness};
pub use self::holder::Holder;
pub use self::listing::ListingLimits;
pub(crate) use self::listing::{Listed, read_pages};
pub use self::memory::MemoryBackend;
pub use self::namespace::{MARKER as NAMESPACE_MARKER, split_namespace};
pub(crate) use self::namespace::{Namespaced, is_in_namespace};
pub use self::permits::wait_for_permit;
pub use self::resolved_options::ResolvedOptions;
pub use self::responses::{Attempt, Contention, Extension, Grant, Page, Release};
pub use self::scrub::scrub;
pub use self::shared_attempt::{AttemptHandle, SharedAttempt};
pub use self::timeouts::Timeouts;
pub(crate) use self::token_offset::OffsetTokens;
pub use self::watermark::{names_after, parse_watermark};

/// The interface between the client and a lock service. It is the only trait that a backend crate must implement.
///
/// The [contract] specifies each method, and the conformance suite checks it. The core owns waiting, backoff and
/// extension scheduling. A backend executes single calls, within which it may reconnect, fail over or resend a request.
///
/// A backend's constructors are synchronous and open no connections. Connections are opened by the first call, on the
/// runtime that polls it. Each backend instance belongs to one client.
///
/// The defaults described below are those of a backend that [wraps](Self::wrapped_backend) no other one.
///
/// # Cancel safety
///
/// Any method's future may be dropped at any point. The call may already have taken effect, or may take effect later.
/// The core then marks the claim as [`unsure`](Claim::unsure), and releasing the claim undoes any such effect.
#[async_trait]
pub trait Backend: fmt::Debug + Send + Sync + 'static {
    /// Returns the backend that this one wraps. The optional methods that a wrapper omits are forwarded to that
    /// backend, including hidden methods and those of later releases.
    ///
    /// A default never bypasses a wrapper's acquire, its checks or its limits:
    ///
    /// - [`try_acquire_shared`](Self::try_acquire_shared) stays `Unsupported` until the wrapper implements it.
    /// - [`quick_preflight`](Self::quick_preflight) runs the wrapper's whole `preflight`. Forward it to connect faster.
    /// - The client drops a watch while a call is slow, in case the watch holds a permit of the wrapper.
    ///
    /// **Do not implement this in a wrapper that changes lock names or fencing tokens.** A method that the wrapper
    /// omits would reach another lock. Use a [namespace](crate::LockClientBuilder::namespace) or a
    /// [token offset](crate::LockClientBuilder::token_offset) instead.
    ///
    /// # Examples
    ///
    /// ```
    /// # use lock_core::*;
    ///
    /// #[derive(Debug)]
    /// struct Logged<B>(B);
    ///
    /// #[async_trait]
    /// impl<B: Backend> Backend for Logged<B> {
    ///     fn wrapped_backend(&self) -> Option<&dyn Backend> { Some(&self.0) }
    ///     fn capabilities(&self) -> Capabilities { self.0.capabilities() }
    ///     async fn extend(&self, claim: &Claim) -> Result<Extension> { self.0.extend(claim).await }
    ///     async fn release(&self, claim: &Claim) -> Result<Release> { self.0.release(claim).await }
    ///     async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> { self.0.inspect(name).await }
    ///
    ///     async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
    ///         println!("acquiring {}", claim.name);
    ///         self.0.try_acquire(claim).await
    ///     }
    /// }
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<()> {
    /// let locks = LockClient::new(Logged(MemoryBackend::new()));
    /// let _guard = locks.lock("report").acquire().await?;
    /// assert_eq!(locks.list("").await?.len(), 1);
    /// # Ok(())
    /// # }
    /// ```
    fn wrapped_backend(&self) -> Option<&dyn Backend> {
        None
    }

    /// Returns the backend's guarantees. They depend only on its configuration.
    fn capabilities(&self) -> Capabilities;

    /// Makes one attempt to acquire the lock. If the lock is contended and the claim may queue, creates or renews the
    /// claim's queue entry.
    ///
    /// # Errors
    ///
    /// - [`Unavailable`](crate::ErrorKind::Unavailable) if it is unknown whether the claim was granted.
    /// - [`Denied`](crate::ErrorKind::Denied), [`Unsupported`](crate::ErrorKind::Unsupported) or
    ///   [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if it certainly was not.
    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt>;

    /// Like [`try_acquire`](Self::try_acquire), for a claim whose [`mode`](Claim::mode) is [`Mode::Shared`]. The core
    /// never passes a shared claim to `try_acquire`. See [Shared locks](crate::contract#shared-locks).
    ///
    /// # Errors
    ///
    /// The default implementation returns [`Unsupported`](crate::ErrorKind::Unsupported). Otherwise as for
    /// [`try_acquire`](Self::try_acquire).
    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        let _ = claim;
        Err(Error::unsupported("shared locks"))
    }

    /// Extends the claim's grant so that it lasts for the claim's TTL from now.
    ///
    /// If the response is slow, the core sends another extension concurrently. The backend is responsible for detecting
    /// a dead connection.
    ///
    /// # Errors
    ///
    /// As for [`try_acquire`](Self::try_acquire). If the grant no longer exists, the result is [`Extension::Lost`], not
    /// an error.
    async fn extend(&self, claim: &Claim) -> Result<Extension>;

    /// Releases the claim: removes its grant or queue entry, and prevents requests that are still in flight from taking
    /// effect.
    ///
    /// # Errors
    ///
    /// [`Unavailable`](crate::ErrorKind::Unavailable) if it is unknown whether the claim was removed.
    async fn release(&self, claim: &Claim) -> Result<Release>;

    /// Returns the current holder, or `None` if the lock is not held. If the lock has several holders, this returns the
    /// one with the lowest fencing token.
    ///
    /// # Errors
    ///
    /// - [`Unavailable`](crate::ErrorKind::Unavailable) if the service is unavailable.
    /// - [`Denied`](crate::ErrorKind::Denied) if the service rejects the request.
    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>>;

    /// Returns all current holders, sorted by fencing token. The default implementation returns the result of
    /// [`inspect`](Self::inspect).
    ///
    /// # Errors
    ///
    /// As for [`inspect`](Self::inspect).
    async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        let Some(backend) = self.wrapped_backend() else { return Ok(Vec::from_iter(self.inspect(name).await?)) };
        backend.holders(name).await
    }

    /// Waits until a new request for the claim might get a different result than the last one. This is only a hint: see
    /// [Watching](crate::contract#watching).
    ///
    /// The default implementation never returns, so the core relies on polling.
    async fn watch(&self, claim: &Claim, what: Watching) {
        let Some(backend) = self.wrapped_backend() else { return pending().await };
        backend.watch(claim, what).await;
    }

    /// Waits until [`inspect`](Self::inspect) might return a holder other than `seen`, the holder that `inspect` last
    /// returned. This is only a hint for [observers](crate::Lock::observe): see [Watching](crate::contract#watching).
    ///
    /// The default implementation never returns, so observers rely on polling.
    async fn watch_holder(&self, name: &LockName, seen: Option<&Holder>) {
        let Some(backend) = self.wrapped_backend() else { return pending().await };
        backend.watch_holder(name, seen).await;
    }

    /// Ends the grants of all current holders. If `only` is set, ends only a grant with that fencing token. The next
    /// grant has a higher token.
    ///
    /// # Errors
    ///
    /// The default implementation returns [`Unsupported`](crate::ErrorKind::Unsupported). Otherwise as for
    /// [`release`](Self::release).
    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        let Some(backend) = self.wrapped_backend() else { return Err(Error::unsupported("force-release")) };
        backend.force_release(name, only).await
    }

    /// Returns one page of the held locks whose names start with `prefix`, sorted by name. If `after` is set, the page
    /// starts after that name. The page has one item per lock, which is the result of [`inspect`](Self::inspect).
    ///
    /// If the service cannot start at a name, return all locks as one page, and call [`report_progress`] while reading
    /// them. Reading everything again for each page would take quadratic time.
    ///
    /// # Errors
    ///
    /// The default implementation returns [`Unsupported`](crate::ErrorKind::Unsupported). Otherwise as for
    /// [`inspect`](Self::inspect).
    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        let Some(backend) = self.wrapped_backend() else { return Err(Error::unsupported("listing locks")) };
        backend.list(prefix, after).await
    }

    /// Returns the claims in the lock's queue, in queue order. The list may include the current holders. Each item
    /// reports only the claim's owner and mode, unless the service also stores the claim's [`About`].
    ///
    /// # Errors
    ///
    /// The default implementation returns [`Unsupported`](crate::ErrorKind::Unsupported). A backend without a queue
    /// must return that error too. Otherwise as for [`inspect`](Self::inspect).
    async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        let Some(backend) = self.wrapped_backend() else { return Err(Error::unsupported("listing waiters")) };
        backend.queued_claims(name).await
    }

    /// Atomically raises the watermark `name` to at least `to`, and returns its resulting value. A watermark starts at
    /// 0, so raising it to 0 reads it. `to` is below 2^53. See [Watermarks](crate::contract#watermarks).
    ///
    /// # Errors
    ///
    /// The default implementation returns [`Unsupported`](crate::ErrorKind::Unsupported). Otherwise:
    ///
    /// - [`Unavailable`](crate::ErrorKind::Unavailable) if it is unknown whether the watermark was raised.
    /// - [`Denied`](crate::ErrorKind::Denied) if the service rejects the request, or the stored value is invalid.
    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        let Some(backend) = self.wrapped_backend() else { return Err(Error::unsupported("watermarks")) };
        backend.raise_watermark(name, to).await
    }

    /// Deletes the watermark `name` if it exists, so that it is 0 again.
    ///
    /// # Errors
    ///
    /// The default implementation returns [`Unsupported`](crate::ErrorKind::Unsupported). Otherwise as for
    /// [`inspect`](Self::inspect).
    async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        let Some(backend) = self.wrapped_backend() else { return Err(Error::unsupported("watermarks")) };
        backend.clear_watermark(name).await
    }

    /// Returns one page of the names of all watermarks, sorted. If `after` is set, the page starts after that name.
    /// `lockctl migrate switch` uses it to copy the watermarks to another service.
    ///
    /// # Errors
    ///
    /// The default implementation returns [`Unsupported`](crate::ErrorKind::Unsupported). Otherwise as for
    /// [`inspect`](Self::inspect).
    async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        let Some(backend) = self.wrapped_backend() else { return Err(Error::unsupported("listing watermarks")) };
        backend.list_watermarks(after).await
    }

    /// Checks whether the service's permissions, settings and version are suitable for locks with this TTL. The default
    /// implementation checks nothing.
    ///
    /// Use it for faults that would otherwise show only later, such as a missing permission to delete, an eviction
    /// policy or a cap on the TTL.
    async fn preflight(&self, ttl: Duration) -> Vec<Finding> {
        let Some(backend) = self.wrapped_backend() else { return Vec::new() };
        backend.preflight(ttl).await
    }

    /// Runs the part of [`preflight`](Self::preflight) that a client waits for when it connects. The default
    /// implementation runs the whole preflight. A backend should omit checks that only give advice, and checks whose
    /// failure the first acquire would report anyway.
    async fn quick_preflight(&self, ttl: Duration) -> Vec<Finding> {
        self.preflight(ttl).await
    }

    /// Waits for pending cleanup, then closes connections and sessions. The default implementation does nothing.
    async fn close(&self) {
        if let Some(backend) = self.wrapped_backend() {
            backend.close().await;
        }
    }

    /// Receives the client's timeouts when the client is built. By default they are ignored.
    ///
    /// Limit a request by [`Timeouts::request_timeout`], so that the backend's own error reaches the caller. In
    /// `extend`, do not give up on a slow response: the core retries meanwhile, and cancels the call.
    fn set_timeouts(&self, timeouts: Timeouts) {
        if let Some(backend) = self.wrapped_backend() {
            backend.set_timeouts(timeouts);
        }
    }

    /// Returns whether the next call has to open a connection first. The client then allows that call
    /// `connect_timeout` in addition to `op_timeout`. By default it returns `false`.
    fn needs_connection(&self) -> bool {
        self.wrapped_backend().is_some_and(Backend::needs_connection)
    }

    /// Returns the options that the backend has read from its environment, once it has connected. The migration backend
    /// returns one item for each of its two services. Any other backend returns at most one item.
    #[doc(hidden)]
    fn resolved_options(&self) -> Vec<ResolvedOptions> {
        self.wrapped_backend().map(Backend::resolved_options).unwrap_or_default()
    }

    /// Returns the addresses of the servers, which the client adds to errors that do not name a server. The default
    /// implementation returns an empty list.
    fn server_addresses(&self) -> Vec<String> {
        self.wrapped_backend().map(Backend::server_addresses).unwrap_or_default()
    }

    /// For a backend that uses several services, returns the name of the service that is not responding. The client
    /// includes that name in the error for a missing response.
    #[doc(hidden)]
    fn unresponsive_service(&self) -> Option<&'static str> {
        self.wrapped_backend()?.unresponsive_service()
    }

    /// Returns whether a holder's watch is independent of the backend's calls. An independent watch never delays a
    /// call, and returns by itself if its connection is replaced. The client keeps such a watch running while a call is
    /// slow, instead of dropping it. For a lock with a [shard](Self::shard), that also applies to the other watches.
    ///
    /// This is a method and not a field of `Capabilities`, because a wrapper that adds a limit forwards the
    /// capabilities unchanged, although its watches might no longer be independent. For the same reason, the default
    /// does not forward to the wrapped backend.
    #[doc(hidden)]
    fn has_independent_watches(&self) -> bool {
        false
    }

    /// Returns whether an acquire that starts just after a release of the same lock normally runs after that release on
    /// the service. The client then sends its next waiter's acquire without waiting for the release's response. If the
    /// calls do change places, the acquire is refused, which only costs time.
    ///
    /// The default does not forward to the wrapped backend, since a wrapper may delay a release.
    #[doc(hidden)]
    fn can_pipeline_hand_off(&self) -> bool {
        false
    }

    /// Returns the index of the shard that stores the lock, if the service has shards and the backend knows it without
    /// a request. The client limits the calls for each shard separately. A wrong index affects only that limit.
    #[doc(hidden)]
    fn shard(&self, name: &LockName) -> Option<usize> {
        self.wrapped_backend()?.shard(name)
    }

    /// Returns a suffix for each shard, which puts a lock into that shard if it is appended to the lock's name. A
    /// health check acquires a lock with each suffix. By default there is one, which is empty.
    #[doc(hidden)]
    async fn shard_suffixes(&self) -> Result<Vec<String>> {
        let Some(backend) = self.wrapped_backend() else { return Ok(vec![String::new()]) };
        backend.shard_suffixes().await
    }
}

/// The event that [`Backend::watch`] waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Watching {
    /// For a waiter: the lock appears to be available to it, or its queue entry is gone.
    Turn,
    /// For a holder: its grant is gone.
    Grant,
}
