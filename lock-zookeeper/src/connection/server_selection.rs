//! Chooses which of the configured servers to connect to, and moves on from those that fail or are slow.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use lock_core::internal::{Backoff, ConnectionLog, lock};
use lock_core::{Address, Clock, Error, ErrorKind, Result, Secret};
use lock_net::{Authenticator, CredentialSet, RemoteHost, SharedTimeouts};
use tokio::time::{Instant, sleep, timeout_at};

use crate::config::Access;
use crate::connection::Connection;
use crate::connection::dial::Dialer;
use crate::connection::failure::Failure;
use crate::connection::screening::Screening;
use crate::connection::tls::Certificates;

/// How long one server may take to respond before the client also tries the next one.
pub(crate) const HEDGE_DELAY: Duration = Duration::from_millis(500);

/// The first backoff after a failed connection attempt. It doubles up to [`HEDGE_DELAY`].
const MIN_BACKOFF: Duration = Duration::from_millis(50);

/// The longest session timeout that the client requests from a server that has not responded yet. The limit matters
/// because a session that the client cannot close lasts for its whole timeout. For example, a paused server opens such
/// a session when it resumes.
///
/// A survey of the servers' `maxSessionTimeout` requests this timeout too, unless the TTL needs a longer one.
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) struct Ensemble {
    pub(crate) servers: Vec<Address>,
    pub(crate) clock: Clock,
    pub(crate) timeouts: SharedTimeouts,
    pub(crate) log: ConnectionLog,
    hosts: Vec<RemoteHost>,
    pub(crate) authenticator: Authenticator,
    pub(crate) root: String,
    access: Arc<Access>,
    certificates: Certificates,
    screening: Arc<Screening>,
    /// For each server, whether its last connection failed or is still pending. Such servers are tried last.
    suspects: Mutex<Vec<bool>>,
}

impl Ensemble {
    pub(crate) fn new(servers: Vec<Address>, access: Arc<Access>, root: String) -> Self {
        let (user, password) = access.login.clone().unzip();
        let authenticator = Authenticator::new(user.map(Secret::new), password, access.tls.clone());
        Self {
            clock: Clock::system(),
            timeouts: SharedTimeouts::default(),
            log: ConnectionLog::default(),
            hosts: servers.iter().cloned().map(RemoteHost::new).collect(),
            // In the `digest` scheme, an ACL names the user together with a hash of the password.
            authenticator: authenticator.with_password_as_identity(!access.uses_sasl),
            root,
            access,
            certificates: Certificates::default(),
            screening: Arc::default(),
            suspects: Mutex::new(vec![false; servers.len()]),
            servers,
        }
    }

    /// Creates a dialer for a session with the `wanted` timeout, and runs `connect` with it. Returns the dialer that
    /// worked, and the result of `connect`. `writable` selects a connection in that result, for a check of permissions.
    pub(crate) async fn with_dialer<T, F: Future<Output = Result<T>>>(
        &self,
        wanted: Duration,
        connect: impl Fn(Dialer) -> F,
        writable: fn(&T) -> &Connection,
    ) -> Result<(Dialer, T)> {
        if self.servers.is_empty() {
            return Err(Error::new(ErrorKind::InvalidConfig, "invalid server list: expected at least one server"));
        }
        let connect = &connect;
        let attempt = |credentials| async move {
            let dialer = self.dialer(credentials, wanted).await?;
            Ok((dialer.clone(), connect(dialer).await?))
        };
        let check = |(dialer, opened): (Dialer, T)| async move {
            writable(&opened).check_permissions(&self.root).await?;
            Ok((dialer, opened))
        };
        self.authenticator.authenticate(&self.timeouts, attempt, check).await
    }

    pub(crate) async fn dialer(&self, credentials: CredentialSet, wanted: Duration) -> Result<Dialer> {
        let access = Arc::clone(&self.access);
        let screening = Arc::clone(&self.screening);
        let timeouts = self.timeouts.get();
        Dialer::new(access, &self.certificates, screening, credentials, timeouts, self.clock.clone(), wanted).await
    }

    /// Opens a session, for which it requests the `wanted` timeout. Uses the first server that grants `at_least` the
    /// given minimum.
    pub(crate) async fn connect(&self, dialer: &Dialer, wanted: Duration, at_least: Duration) -> Result<Connection> {
        let mut order = Vec::from_iter(0..self.servers.len());
        fastrand::shuffle(&mut order);
        let is_suspect = lock(&self.suspects).clone();
        order.sort_by_key(|server| is_suspect[*server]);
        self.connect_to(order, dialer, wanted, at_least).await
    }

    pub(crate) fn mark_suspect(&self, server: usize) {
        lock(&self.suspects)[server] = true;
    }

    /// Like `connect`, but tries the servers in this `order`. An attempt on the next server starts whenever an attempt
    /// fails or is slow. Keeps retrying for as long as a server may be electing a leader.
    pub(crate) async fn connect_to(
        &self,
        order: Vec<usize>,
        dialer: &Dialer,
        wanted: Duration,
        at_least: Duration,
    ) -> Result<Connection> {
        let attempt = |position: usize, delay: Duration| {
            let server = order[position];
            async move {
                if !delay.is_zero() {
                    sleep(delay).await;
                }
                self.mark_suspect(server);
                (position, self.open_on(server, dialer, wanted).await)
            }
        };

        let timeouts = self.timeouts.get();
        let started = Instant::now();
        let mut deadline = started + timeouts.connect_timeout;
        // These are indexed by the position in `order`. A server counts as unresponsive until its first attempt ends.
        let mut failures = vec![Failure::Unresponsive; order.len()];
        let mut backoffs = vec![Backoff::new(MIN_BACKOFF, HEDGE_DELAY); order.len()];
        let mut untried = 0..order.len();
        let mut attempts = FuturesUnordered::new();
        while Instant::now() < deadline && failures.iter().any(Failure::may_clear_soon) {
            if let Some(position) = untried.next() {
                attempts.push(attempt(position, Duration::ZERO));
            }
            let next = timeout_at(deadline.min(Instant::now() + HEDGE_DELAY), attempts.next()).await;
            let Ok(Some((position, result))) = next else { continue };

            failures[position] = match result {
                Ok(connection) if connection.timeout() >= at_least => {
                    lock(&self.suspects)[connection.route.server] = false;
                    return Ok(connection);
                }
                Ok(connection) => {
                    // `at_least` is the remaining time of the caller's leases, so after `shortfall` this server's
                    // timeout will cover them. Give up by then, so that the caller can retry with a lower minimum.
                    let shortfall = at_least - connection.timeout();
                    deadline = deadline.min(Instant::now() + shortfall);
                    Failure::TimeoutTooShort
                }
                Err(failure) => failure,
            };

            // Use the whole `connect_timeout` only if a server is slow to respond. If all servers have failed outright,
            // give up within the timeout of a request.
            let is_slow = failures.iter().any(|failure| matches!(failure, Failure::Unresponsive));
            if !is_slow && started.elapsed() + HEDGE_DELAY >= timeouts.request_timeout() {
                break;
            }

            let mut delay = backoffs[position].advance();
            if matches!(failures[position], Failure::TimeoutTooShort | Failure::Rejected(_)) {
                // A prompt retry would fail too, so wait for the timeout of a request. The server's backoff then
                // continues from this longer delay, up to its usual limit.
                delay = timeouts.request_timeout();
                backoffs[position] = Backoff::new((delay * 2).clamp(MIN_BACKOFF, HEDGE_DELAY), HEDGE_DELAY);
            }
            attempts.push(attempt(position, delay));
        }
        Err(self.connect_error(&order, &failures))
    }

    /// Returns the first rejection, or else an error that lists the failure of each server in `order`.
    fn connect_error(&self, order: &[usize], failures: &[Failure]) -> Error {
        for (server, failure) in order.iter().zip(failures) {
            if let Failure::Rejected(error) = failure {
                return error.clone().in_context(&self.servers[*server]);
            }
        }
        let is_short_lived = failures.iter().any(Failure::is_short_lived);
        let causes = order.iter().zip(failures).map(|(server, cause)| format!("{}: {cause}", self.servers[*server]));
        let message = format!("cannot open a session with {}", Vec::from_iter(causes).join("; "));
        let error = Error::new(ErrorKind::Unavailable, message);
        if is_short_lived { error } else { error.lasting() }
    }

    /// Opens a session on one server. The first request is for at most `PROBE_TIMEOUT`. If the `wanted` timeout is
    /// longer, it is requested in a second session, and only if the server has granted the first request in full.
    async fn open_on(&self, server: usize, dialer: &Dialer, wanted: Duration) -> Result<Connection, Failure> {
        let short = dialer.open(&self.hosts[server], server, wanted.min(PROBE_TIMEOUT)).await?;
        let is_capped_by_server = short.timeout() < PROBE_TIMEOUT;
        if is_capped_by_server || short.timeout() >= wanted {
            return Ok(short);
        }
        let route = short.route.clone();
        short.close().await;
        dialer.connect(route, wanted).await.map_err(|_| Failure::Unresponsive)
    }
}
