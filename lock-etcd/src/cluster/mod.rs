use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::{BoxFuture, Shared};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use lock_core::{Address, Error, ErrorKind, Result, Tls};
use lock_net::{RemoteHost, first_success, is_connection_refused};
use tokio::time::{Instant, sleep, timeout_at};

use crate::connection::Connection;
use crate::connection::handshake::Dialer;
use crate::error::{is_transport_error, is_unusable_member, lacks_user};

/// How long a server may be silent before the next one is asked, unless the request sets a shorter time.
pub(crate) const HEDGE_DELAY: Duration = Duration::from_millis(500);

/// How long a server may be silent at most, unless a fifth of `op_timeout` is longer. The patience doubles with each
/// server that gives no answer. During an election all servers are silent for a second or two, and earlier requests
/// are lost. On an overloaded cluster, more requests would make it worse.
const LONG_PATIENCE: Duration = Duration::from_secs(1);

/// How long to wait after all servers have been asked and none could answer. It doubles up to [`HEDGE_DELAY`] if they are
/// overloaded. If a connection broke, the next one may soon work.
const PAUSE: Duration = Duration::from_millis(50);

/// The servers of the cluster. Each of them can answer for all.
pub(crate) struct Cluster {
    members: Vec<Member>,
    pub(crate) dialer: Arc<Dialer>,
    /// The one that is asked first.
    preferred: AtomicUsize,
    /// How many microseconds the latest answer has taken, or has been missing for.
    latency: AtomicU64,
}

pub(crate) struct Member {
    pub(crate) address: Address,
    host: Arc<RemoteHost>,
    dialer: Arc<Dialer>,
    dialed: Mutex<Option<SharedConnection>>,
}

/// A connection that is open or being opened, or the reason why there is none. It is opened in a task of its own: the
/// caller that needed it first may go away, and others wait for it too.
type SharedConnection = Shared<BoxFuture<'static, Result<Arc<Connection>>>>;

/// A server's answer, and whether the same request was sent to another server before, which may still carry it out.
pub(crate) struct Response<T> {
    pub(crate) value: T,
    pub(crate) was_resent: bool,
}

impl<T> Response<Option<T>> {
    pub(crate) fn transpose(self) -> Option<Response<T>> {
        let was_resent = self.was_resent;
        self.value.map(|value| Response { value, was_resent })
    }
}

impl Cluster {
    pub(crate) fn new(addresses: &[Address], dialer: Dialer) -> Self {
        let dialer = Arc::new(dialer);
        let member = |address: &Address| Member {
            address: address.clone(),
            host: Arc::new(RemoteHost::new(address.clone())),
            dialer: Arc::clone(&dialer),
            dialed: Mutex::new(None),
        };
        // So that not every client asks the same server.
        let preferred = AtomicUsize::new(fastrand::usize(..addresses.len().max(1)));
        Self { members: addresses.iter().map(member).collect(), dialer, preferred, latency: AtomicU64::new(0) }
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.iter()
    }

    /// From now on, asks this server first, and another one only if it fails.
    pub(crate) fn prefer(&self, member: &Member) {
        if let Some(number) = self.members.iter().position(|other| std::ptr::eq(other, member)) {
            self.preferred.store(number, Ordering::Relaxed);
        }
    }

    /// The connection that is currently used for requests.
    pub(crate) async fn connection(&self) -> Result<Arc<Connection>> {
        self.members[self.preferred.load(Ordering::Relaxed)].dialed().await
    }

    pub(crate) fn needs_connection(&self) -> bool {
        !self.members.iter().any(Member::is_connected)
    }

    /// Waits until any member is connected, and prefers that one.
    async fn connect(&self, hedge_delay: Duration) -> Result<()> {
        if self.members.is_empty() {
            return Err(Error::new(ErrorKind::InvalidConfig, "invalid server list: expected at least one server"));
        }
        let first = self.preferred.load(Ordering::Relaxed);
        let attempts = self.members.iter().cycle().skip(first).take(self.members.len()).map(|member| async move {
            member.dialed().await.map(|_| member).map_err(|error| member.add_address(error))
        });
        first_success(attempts.collect(), hedge_delay).await.map(|member| self.prefer(member)).map_err(cluster_error)
    }

    /// Asks one server after the other until one of them has answered. Whatever is asked must do no harm when it is done twice.
    pub(crate) async fn request<T, A>(
        &self,
        mut hedge_delay: Duration,
        ask: impl Fn(Arc<Connection>) -> A,
    ) -> Result<Response<T>>
    where
        A: Future<Output = Result<T, etcd_client::Error>>,
    {
        let timeouts = self.dialer.timeouts.get();
        let limit = timeouts.request_timeout();
        let mut end = Instant::now() + limit;
        if self.needs_connection() {
            // Boxed to keep the future of every request small.
            match Box::pin(self.connect(hedge_delay)).await {
                Ok(()) => end = Instant::now() + limit,
                // A quick failure may be a restart or an election.
                Err(error) if error.kind() == ErrorKind::Unavailable && Instant::now() < end => {}
                Err(error) => return Err(error),
            }
        }
        let mut is_doubtful = false;
        let mut transient = None;
        hedge_delay = hedge_delay.max(self.latency() * 2).min(limit / 2);
        let (mut pause, mut next_pause) = (Duration::ZERO, PAUSE);
        let (mut under_way, mut silent) = (FuturesUnordered::new(), Vec::new());
        let mut refused = BTreeSet::new();
        let mut unusable = BTreeMap::new();
        for asked in 1.. {
            let number = self.preferred.load(Ordering::Relaxed);
            let dialed = self.members[number].dialed();
            let response = {
                let (dialed, ask) = (dialed.clone(), &ask);
                async move {
                    // The slow answers to earlier requests may still come meanwhile.
                    if !pause.is_zero() {
                        sleep(pause).await;
                    }
                    let (connection, sent_at) = (dialed.await?, Instant::now());
                    let response = connection.request(|| ask(Arc::clone(&connection))).await?;
                    connection.first_response.call_once(|| self.dialer.log.connected(&self.members[number].address));
                    Ok((response, sent_at.elapsed()))
                }
            };
            under_way.push(response.map({
                let dialed = dialed.clone();
                move |response| (number, dialed, response)
            }));
            let (number, dialed, response) =
                match timeout_at(end.min(Instant::now() + pause + hedge_delay), under_way.next()).await {
                    Ok(answered) => answered.expect("one is under way"),
                    Err(_) => {
                        // It may only be slow: its answer still counts.
                        self.note_pace(hedge_delay);
                        hedge_delay = hedge_delay.max(LONG_PATIENCE.max(timeouts.op_timeout / 5).min(hedge_delay * 2));
                        silent.push(dialed.clone());
                        (number, dialed, Err(Error::new(ErrorKind::Unavailable, "no response")))
                    }
                };
            let error = match response {
                Ok((value, took)) => {
                    self.note_pace(took);
                    silent.iter().filter(|other| !other.ptr_eq(&dialed)).for_each(end_watches);
                    return Ok(Response { value, was_resent: is_doubtful || !under_way.is_empty() });
                }
                Err(error) => self.members[number].add_address(error),
            };
            let is_unusable = is_unusable_member(&error) || self.members[number].ignores_certificate(&error);
            if is_unusable {
                unusable.insert(number, error.clone());
            } else if error.kind() != ErrorKind::Unavailable {
                return Err(if is_doubtful { error.with_possible_effect() } else { error });
            }
            // The next request goes over a new connection. One that is still being opened has its own retries.
            if dialed.peek().is_some() {
                self.members[number].discard(&dialed);
            }
            let next = (number + 1) % self.members.len();
            // Unless somebody else has found that out already.
            let _ = self.preferred.compare_exchange(number, next, Ordering::Relaxed, Ordering::Relaxed);
            if is_unusable || is_connection_refused(&error) {
                refused.insert(number);
            } else {
                refused.clear();
            }
            let is_over = Instant::now() >= end
                || unusable.len() == self.members.len()
                || (refused.len() == self.members.len() && under_way.is_empty());
            is_doubtful |= !error.had_no_effect();
            let has_broken = is_transport_error(&error);
            if !is_unusable {
                transient = Some(error);
            }
            if is_over {
                break;
            }
            pause = Duration::ZERO;
            if asked % self.members.len() == 0 {
                pause = next_pause;
                // A timeout during the backoff would hide the server's error.
                if under_way.is_empty() && Instant::now() + pause * 2 >= end {
                    break;
                }
                if !has_broken {
                    next_pause = HEDGE_DELAY.min(next_pause * 2);
                }
            }
        }
        silent.iter().for_each(end_watches);
        let transient = transient.filter(|_| unusable.len() < self.members.len());
        let error = combine(transient, unusable.into_values().next());
        // Even if the last server has done nothing, an earlier one may have.
        Err(if is_doubtful { error.with_possible_effect() } else { error })
    }

    /// How long an answer takes at present. If each request were repeated over a new connection before its answer can
    /// arrive, an overloaded cluster would only get more to do.
    pub(crate) fn latency(&self) -> Duration {
        Duration::from_micros(self.latency.load(Ordering::Relaxed))
    }

    fn note_pace(&self, took: Duration) {
        let latency = (self.latency() + took) / 2;
        self.latency.store(u64::try_from(latency.as_micros()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Closes the connections when the last request over them has ended.
    pub(crate) fn close(&self) {
        self.members.iter().for_each(|member| _ = member.kept().take());
    }
}

impl Member {
    /// The present connection, or a new one.
    pub(crate) fn dialed(&self) -> SharedConnection {
        let is_of_use = |dialed: &&SharedConnection| match dialed.peek() {
            None => true,
            Some(Ok(connection)) => connection.is_open(),
            Some(Err(_)) => false,
        };
        let mut kept = self.kept();
        if let Some(dialed) = kept.as_ref().filter(is_of_use) {
            return dialed.clone();
        }
        let dialer = Arc::clone(&self.dialer);
        let host = Arc::clone(&self.host);
        let dialing = tokio::spawn(async move { dialer.dial(&host).await });
        let dialed = dialing.map(|dialed| {
            dialed
                .unwrap_or_else(|stopped| Err(Error::new(ErrorKind::Unavailable, stopped.to_string()).without_effect()))
        });
        let dialed = dialed.boxed().shared();
        // `peek` sees the result only once a clone has been awaited, and all callers may be cancelled.
        tokio::spawn(dialed.clone().map(drop));
        kept.insert(dialed).clone()
    }

    fn is_connected(&self) -> bool {
        matches!(self.kept().as_ref().and_then(Shared::peek), Some(Ok(connection)) if connection.is_open())
    }

    pub(crate) fn add_address(&self, error: Error) -> Error {
        error.in_context(format_args!("etcd at {}", self.address))
    }

    /// Whether the error means that this member runs without `--client-cert-auth`.
    fn ignores_certificate(&self, error: &Error) -> bool {
        self.dialer.access.login.is_none() && self.dialer.tls().and_then(Tls::identity).is_some() && lacks_user(error)
    }

    /// Stops using this connection for new requests. Its watches continue.
    pub(crate) fn discard(&self, dialed: &SharedConnection) {
        self.kept().take_if(|kept| kept.ptr_eq(dialed));
    }

    fn kept(&self) -> MutexGuard<'_, Option<SharedConnection>> {
        self.dialed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the error for a cluster whose members have all failed, each with one of `errors`.
pub(crate) fn cluster_error(errors: Vec<Error>) -> Error {
    let (mut transient, mut permanent): (Vec<_>, Vec<_>) =
        errors.into_iter().partition(|error| error.kind() == ErrorKind::Unavailable);
    // An error such as a wrong password applies to the whole cluster.
    let decisive = permanent.iter().find(|error| !is_unusable_member(error)).cloned();
    decisive.unwrap_or_else(|| combine(transient.pop(), permanent.pop()))
}

/// Returns the error of a request that no member served. It is transient if any member may recover.
fn combine(transient: Option<Error>, permanent: Option<Error>) -> Error {
    match (transient, permanent) {
        (Some(transient), Some(permanent)) => transient.in_context(format_args!("{permanent}; also")),
        (transient, permanent) => transient.or(permanent).expect("a member has failed"),
    }
}

/// Tells those that watch over a connection that it will report nothing more.
///
/// A silent server counts as dead only when another one has answered: if all are slow, the watchers would add even more
/// requests.
fn end_watches(dialed: &SharedConnection) {
    if let Some(Ok(connection)) = dialed.peek() {
        connection.watches.end();
    }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.members.iter().map(|member| member.address.to_string())).finish()
    }
}
