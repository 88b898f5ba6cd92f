//! The configured servers: which one to connect to, and the longest session that all of them grant.
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use lock_core::internal::{Backoff, ConnectionLog};
use lock_core::{Address, BootTime, Clock, Error, ErrorKind, Result, Secret};
use lock_net::{Authenticator, RemoteHost, SharedTimeouts};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use crate::config::Access;
use crate::connection::Connection;
use crate::connection::dial::{Dialer, Failure};

/// How long one server may take to respond before the client goes on with the others.
const HEDGE_DELAY: Duration = Duration::from_millis(500);

/// The first backoff after a failed connection attempt. It doubles up to [`HEDGE_DELAY`].
const MIN_BACKOFF: Duration = Duration::from_millis(50);

/// The longest timeout that is requested from a server before it has responded, and in a survey unless the TTL needs
/// more. A session that the client cannot close, such as one that a paused server opens on resuming, lasts that long.
const PROBE_TIMEOUT: Duration = Duration::from_secs(60);

/// How long new sessions use the result of a survey.
const SURVEY_VALIDITY: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) struct Ensemble {
    pub(crate) servers: Vec<Address>,
    pub(crate) clock: Clock,
    pub(crate) timeouts: SharedTimeouts,
    pub(crate) log: ConnectionLog,
    hosts: Vec<RemoteHost>,
    access: Arc<Access>,
    authenticator: Authenticator,
    observed: Mutex<Observed>,
}

#[derive(Debug)]
struct Observed {
    /// For each server, whether its last connection failed or is still pending. Such servers are tried last.
    suspect: Vec<bool>,
    survey: Option<Survey>,
}

/// The result of the last survey.
#[derive(Clone, Copy, Debug)]
struct Survey {
    requested: Duration,
    /// The shortest timeout that a server granted.
    lowest: Duration,
    at: BootTime,
}

impl Ensemble {
    pub(crate) fn new(servers: Vec<Address>, access: Arc<Access>) -> Self {
        let observed = Mutex::new(Observed { suspect: vec![false; servers.len()], survey: None });
        let hosts = servers.iter().cloned().map(RemoteHost::new).collect();
        let (user, password) = access.login.clone().unzip();
        let authenticator = Authenticator::new(user.map(Secret::new), password);
        let timeouts = SharedTimeouts::default();
        Self {
            servers,
            clock: Clock::system(),
            timeouts,
            log: ConnectionLog::default(),
            hosts,
            access,
            authenticator,
            observed,
        }
    }

    /// Runs `connect` with the current credentials and certificates, for a session with the `wanted` timeout. Returns
    /// the settings that worked, along with its result.
    pub(crate) async fn with_dialer<T, F>(&self, wanted: Duration, connect: impl Fn(Dialer) -> F) -> Result<(Dialer, T)>
    where
        F: Future<Output = Result<T>>,
    {
        if self.servers.is_empty() {
            return Err(Error::new(ErrorKind::InvalidConfig, "invalid server list: expected at least one server"));
        }
        let connect = &connect;
        let attempt = |login| async move {
            let dialer =
                Dialer::new(Arc::clone(&self.access), login, self.timeouts.get(), self.clock.clone(), wanted).await?;
            Ok((dialer.clone(), connect(dialer).await?))
        };
        self.authenticator.authenticate(&self.timeouts, attempt).await
    }

    /// Opens a session with the `wanted` timeout, or with the longest one that every reachable server grants.
    pub(crate) async fn open(&self, dialer: &Dialer, wanted: Duration) -> Result<Connection> {
        if self.servers.len() > 1 && self.capped(wanted).is_none() {
            let probes = self.survey(dialer, wanted).await?;
            join_all(probes.into_iter().flatten().map(Connection::close)).await;
        }
        self.connect(dialer, self.capped(wanted).unwrap_or(wanted), Duration::ZERO).await
    }

    /// Returns how much of the `wanted` timeout every reachable server grants, if a recent survey shows that.
    pub(crate) fn capped(&self, wanted: Duration) -> Option<Duration> {
        let Survey { requested, lowest, at } = self.observed().survey?;
        let is_known = wanted <= lowest || lowest < requested;
        (is_known && self.clock.now().since(at) < SURVEY_VALIDITY).then_some(lowest.min(wanted))
    }

    /// Requests at least the `wanted` timeout from each server, and records the lowest that one grants. Fails if no
    /// server accepts writes.
    pub(crate) async fn survey(&self, dialer: &Dialer, wanted: Duration) -> Result<Vec<Result<Connection>>> {
        let dialer = &dialer.allowing_read_only();
        let requested = wanted.max(PROBE_TIMEOUT);
        let probes =
            (0..self.servers.len()).map(|server| self.connect_to(vec![server], dialer, requested, Duration::ZERO));
        let probes = gather(probes.collect(), |probe| !probe.is_read_only()).await;
        if let Some(lowest) = probes.iter().flatten().map(Connection::timeout).min() {
            self.observed().survey = Some(Survey { requested, lowest, at: self.clock.now() });
        }
        survey_error(&probes).map_or(Ok(probes), Err)
    }

    /// Opens a session on the first server that grants `at_least` of the `wanted` timeout.
    pub(crate) async fn connect(&self, dialer: &Dialer, wanted: Duration, at_least: Duration) -> Result<Connection> {
        let mut order = Vec::from_iter(0..self.servers.len());
        fastrand::shuffle(&mut order);
        let suspect = self.observed().suspect.clone();
        order.sort_by_key(|server| suspect[*server]);
        self.connect_to(order, dialer, wanted, at_least).await
    }

    pub(crate) fn suspect(&self, server: usize) {
        self.observed().suspect[server] = true;
    }

    /// Starts on the next server whenever an attempt fails or is slow. Retries while a server may be electing a leader.
    async fn connect_to(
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
                self.suspect(server);
                (position, self.open_on(server, dialer, wanted).await)
            }
        };
        let timeouts = self.timeouts.get();
        let started = Instant::now();
        let mut deadline = started + timeouts.connect_timeout;
        let mut failures = vec![Failure::Unresponsive; order.len()];
        let mut backoffs = vec![Backoff::new(MIN_BACKOFF, HEDGE_DELAY); order.len()];
        let mut untried = 0..order.len();
        let mut attempts = FuturesUnordered::new();
        while Instant::now() < deadline && failures.iter().any(Failure::may_clear_soon) {
            attempts.extend(untried.next().map(|position| attempt(position, Duration::ZERO)));
            let next = timeout_at(deadline.min(Instant::now() + HEDGE_DELAY), attempts.next()).await;
            let Ok(Some((position, result))) = next else { continue };
            failures[position] = match result {
                Ok(connection) if connection.timeout() >= at_least => {
                    self.observed().suspect[connection.route.server] = false;
                    return Ok(connection);
                }
                Ok(connection) => {
                    // By then the caller's leases are short enough for this server.
                    deadline = deadline.min(Instant::now() + (at_least - connection.timeout()));
                    Failure::TimeoutTooShort
                }
                Err(failure) => failure,
            };
            // Only a slow connection is worth the whole `connect_timeout`.
            let is_slow = failures.iter().any(|failure| matches!(failure, Failure::Unresponsive));
            if !is_slow && started.elapsed() + HEDGE_DELAY >= timeouts.request_timeout() {
                break;
            }
            let mut delay = backoffs[position].advance();
            if matches!(failures[position], Failure::TimeoutTooShort | Failure::Rejected(_)) {
                // A prompt retry would fail too. The backoff continues from this longer delay.
                delay = timeouts.request_timeout();
                backoffs[position] = Backoff::new((delay * 2).clamp(MIN_BACKOFF, HEDGE_DELAY), HEDGE_DELAY);
            }
            attempts.push(attempt(position, delay));
        }
        for (server, failure) in order.iter().zip(&failures) {
            if let Failure::Rejected(error) = failure {
                return Err(error.clone().in_context(&self.servers[*server]));
            }
        }
        let causes = order.iter().zip(failures).map(|(server, cause)| format!("{}: {cause}", self.servers[*server]));
        let message = format!("cannot open a session with {}", Vec::from_iter(causes).join("; "));
        Err(Error::new(ErrorKind::Unavailable, message))
    }

    /// Requests a long timeout only from a server that has just granted a short one in full.
    async fn open_on(&self, server: usize, dialer: &Dialer, wanted: Duration) -> Result<Connection, Failure> {
        let short = dialer.open(&self.hosts[server], server, wanted.min(PROBE_TIMEOUT)).await?;
        if !(PROBE_TIMEOUT..wanted).contains(&short.timeout()) {
            return Ok(short);
        }
        let route = short.route.clone();
        short.close().await;
        dialer.connect(route, wanted).await.map_err(|_| Failure::Unresponsive)
    }

    fn observed(&self) -> MutexGuard<'_, Observed> {
        self.observed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the cause if a survey found no server that accepts writes.
fn survey_error(probes: &[Result<Connection>]) -> Option<Error> {
    if probes.iter().flatten().any(|probe| !probe.is_read_only()) {
        return None;
    }
    let errors = Vec::from_iter(probes.iter().filter_map(|probe| probe.as_ref().err()));
    if let Some(&fatal) = errors.iter().find(|error| error.kind() != ErrorKind::Unavailable) {
        return Some(fatal.clone());
    }
    let read_only = (errors.len() < probes.len()).then(|| "the reachable servers are read-only: no quorum".to_owned());
    let causes = Vec::from_iter(read_only.into_iter().chain(errors.iter().map(ToString::to_string)));
    Some(Error::new(ErrorKind::Unavailable, causes.join("; ")))
}

/// Runs one request per server concurrently, and gives up on the slow ones soon after the first usable response. That
/// response already proves a quorum, and the configuration may list only a part of the ensemble.
pub(crate) async fn gather<T>(
    requests: Vec<impl Future<Output = Result<T>>>,
    is_usable: impl Fn(&T) -> bool,
) -> Vec<Result<T>> {
    let majority = requests.len() / 2 + 1;
    let usable = &watch::Sender::new(0);
    let is_usable = &is_usable;
    let after = |responses: usize, delay: Duration| async move {
        let _ = usable.subscribe().wait_for(|usable| *usable >= responses).await;
        sleep(delay).await;
        Err(Error::new(ErrorKind::Unavailable, "no response, although other servers responded"))
    };
    let responses = requests.into_iter().map(|request| async move {
        let response = tokio::select! {
            biased;
            response = request => response,
            late = after(majority, HEDGE_DELAY) => late,
            late = after(1, HEDGE_DELAY * 2) => late,
        };
        usable.send_modify(|usable| *usable += usize::from(response.as_ref().is_ok_and(is_usable)));
        response
    });
    join_all(responses).await
}
