//! The operations on one server, which the topologies and Redlock call. They delegate to the other modules.
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use lock_core::internal::Depth;
use lock_core::{
    Attempt, Claim, ErrorKind, Extension, Finding, Holder, LockName, Release, Result, Timeouts, Watching,
    report_progress,
};

use crate::config::RedisConfig;
use crate::connection::Connection;
use crate::connection::dial::Dialer;
use crate::connection::reconnect::{Connector, IdentityCheck};
use crate::keys::Keys;
use crate::protocol::resent::{self, check_release, was_resent};
use crate::protocol::shared::intent;
use crate::protocol::{GrantFilter, Protocol, Requests};
use crate::queue::advisory::{self, QueueEntry};
use crate::stored_grant::StoredGrant;
use crate::{inspect, preflight, watch, watermark};

/// A client for one Redis server, with a single shared connection.
///
/// It connects on the first request, and reconnects if the connection fails or becomes unresponsive.
pub struct Server {
    pub(crate) connector: Connector,
    pub(crate) protocol: Protocol,
    keys: Keys,
}

impl Server {
    /// Creates a client for the server in `config`. It does not connect until the first request.
    ///
    /// With Sentinel, a cluster, replicas or a proxy in `config`, every request fails with
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig).
    pub fn new(config: RedisConfig) -> Self {
        Self::with_dialer(Dialer::for_redlock(config), None)
    }

    /// Creates a client that uses a new connection only if it passes `check`.
    pub(crate) fn with_dialer(dialer: Dialer, check: Option<IdentityCheck>) -> Self {
        let protocol = Protocol::new(&dialer.config);
        Self { protocol, keys: Keys::of(&dialer.config), connector: Connector::new(dialer, check) }
    }

    pub(crate) fn config(&self) -> &RedisConfig {
        &self.connector.dialer.config
    }

    /// Returns the server's address as it appears in messages.
    pub fn address(&self) -> impl fmt::Display + '_ {
        &self.config().endpoint
    }

    /// Returns the key names for the configured prefix.
    pub fn keys(&self) -> &Keys {
        &self.keys
    }

    /// Returns the current connection, connecting first if necessary.
    ///
    /// # Errors
    ///
    /// Returns an error if connecting, the TLS handshake or authentication fails.
    pub async fn connection(&self) -> Result<Arc<Connection>> {
        self.connector.get().await
    }

    /// Closes the connection once its in-flight requests have completed.
    pub fn close(&self) {
        self.connector.close();
    }

    /// Returns a handle for acquiring, extending and releasing locks, connecting first if necessary.
    pub(crate) async fn requests(&self) -> Result<Requests<'_>> {
        Ok(self.protocol.on(self.connector.get().await?))
    }

    pub(crate) async fn acquire(&self, claim: &Claim) -> Result<Attempt> {
        let acquire = |may_have_run| async move {
            if claim.is_health_check() {
                Box::pin(preflight::lock_delay::check_is_over(&self.connector.get().await?)).await?;
            }
            let mut attempt = self.requests().await?.acquire(claim).await?;
            if may_have_run || was_resent(claim) {
                resent::record(&mut attempt);
            }
            Ok(attempt)
        };
        self.with_resend(acquire).await
    }

    pub(crate) async fn extend(&self, claim: &Claim) -> Result<Extension> {
        self.with_resend(|_| async move { self.requests().await?.extend(claim).await }).await
    }

    pub(crate) async fn release(&self, claim: &Claim) -> Result<Release> {
        let release =
            |may_have_run| async move { check_release(self.requests().await?.release(claim).await?, may_have_run) };
        self.with_resend(release).await
    }

    pub(crate) async fn force_release(&self, name: &LockName, filter: GrantFilter) -> Result<Release> {
        let release = |may_have_run| async move {
            check_release(self.requests().await?.force_release(name, filter).await?, may_have_run)
        };
        match filter {
            // A second copy would end the next holder's grant.
            GrantFilter::Any => release(false).await,
            _ => self.with_resend(release).await,
        }
    }

    /// Waits until the event `what` may have occurred, as [`Backend::watch`](lock_core::Backend::watch) does.
    ///
    /// Also returns if the connection is lost. Never returns if the client cannot connect or subscribe.
    pub async fn watch(&self, claim: &Claim, what: Watching) {
        if self.try_watch(claim, what).await.is_err() {
            // Without a notification, lock-core falls back to polling.
            std::future::pending().await
        }
    }

    pub(crate) async fn try_watch(&self, claim: &Claim, what: Watching) -> Result<()> {
        watch::wait(&self.connector, &self.protocol.queues, claim, what).await
    }

    /// Returns the grant stored for `name`, or `None` if the lock is free.
    ///
    /// # Errors
    ///
    /// Returns an error if the server is unreachable, does not respond in time or rejects the request.
    pub async fn inspect(&self, name: &LockName) -> Result<Option<StoredGrant>> {
        inspect::grant(&self.connector.get().await?, name).await
    }

    /// Returns all held locks whose names start with `name_prefix`, sorted by name.
    ///
    /// `SCAN` returns keys in no particular order, so this scans the whole database before it returns.
    ///
    /// # Errors
    ///
    /// Returns an error if the server is unreachable, does not respond in time or rejects a request.
    pub async fn list(&self, name_prefix: &str) -> Result<Vec<(LockName, StoredGrant)>> {
        inspect::list(&self.connector.get().await?, name_prefix).await
    }

    /// Checks the server's settings and every command that the backend sends. `run_trial` must acquire, extend and
    /// release the claim's lock.
    pub async fn preflight(&self, run_trial: impl AsyncFnOnce(&Claim) -> Result<()>) -> Vec<Finding> {
        self.check(Depth::Full, run_trial).await
    }

    /// Runs the preflight checks of this `depth`.
    #[doc(hidden)]
    pub async fn check(&self, depth: Depth, run_trial: impl AsyncFnOnce(&Claim) -> Result<()>) -> Vec<Finding> {
        preflight::run(&self.connector, &self.protocol, depth, run_trial).await
    }
}

/// The operations that only this crate and Redlock use. Each one that is named after a method of
/// [`lock_core::Backend`] behaves like that method.
#[doc(hidden)]
impl Server {
    pub fn set_timeouts(&self, timeouts: Timeouts) {
        self.connector.dialer.timeouts.set(timeouts);
    }

    /// Runs `request`, and runs it once more on a new connection if its connection turns out to be closed or dead. That
    /// is how a client learns that a NAT has forgotten an idle connection. A server that is merely slow gets no resend.
    ///
    /// `request` must be safe to run twice, in either order. Its argument says whether an earlier copy may have run, or
    /// may still arrive. If so, and the resend fails too, the result is the first error, which has a possible effect.
    pub async fn with_resend<T, F: Future<Output = Result<T>>>(&self, request: impl Fn(bool) -> F) -> Result<T> {
        let lost_before = self.lost_requests();
        let error = match request(false).await {
            Err(error) if error.kind() == ErrorKind::Unavailable && self.lost_requests() != lost_before => error,
            result => return result,
        };
        // Detecting a dead connection takes seconds, so the resend needs a timeout of its own.
        report_progress();
        let may_have_run = !error.had_no_effect();
        // Boxed to keep the future of every request small.
        match Box::pin(request(may_have_run)).await {
            Err(_) if may_have_run => Err(error),
            result => result,
        }
    }

    /// Returns how many requests have failed because their connection was closed or dead.
    pub fn lost_requests(&self) -> u64 {
        self.connector.dialer.lost_requests.load(Ordering::Relaxed)
    }

    pub fn needs_connection(&self) -> bool {
        self.connector.current().is_none_or(|connection| connection.has_ended())
    }

    pub async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        inspect::holders(&self.connector.get().await?, name).await
    }

    pub async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        inspect::queued_claims(&self.connector, name).await
    }

    pub async fn enter_queue(&self, claim: &Claim, may_subscribe: bool) -> Option<QueueEntry> {
        advisory::enter(&self.protocol.queues, &self.connector.healthy()?, claim, may_subscribe).await
    }

    pub async fn leave_queue(&self, claim: &Claim) {
        if let Some(connection) = self.connector.healthy() {
            advisory::leave(&self.protocol.queues, &connection, claim).await;
        }
    }

    pub async fn set_intent(&self, connection: &Arc<Connection>, claim: &Claim) -> Result<()> {
        intent::set(connection, claim).await
    }

    pub async fn end_intent(&self, connection: &Arc<Connection>, claim: &Claim) -> Result<()> {
        intent::delete_with_tombstone(connection, claim).await
    }

    pub async fn delete_intent(&self, connection: &Arc<Connection>, claim: &Claim) -> Result<()> {
        intent::delete(connection, claim).await
    }

    pub async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        watermark::raise(&self.connector.get().await?, name, to).await
    }

    pub async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        watermark::clear(&self.connector.get().await?, name).await
    }

    pub async fn list_watermarks(&self) -> Result<Vec<LockName>> {
        watermark::list(&self.connector.get().await?).await
    }

    pub async fn check_settings(&self, connection: &Arc<Connection>) -> Result<()> {
        preflight::settings::require_safe(connection).await
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.config().fmt(f)
    }
}
