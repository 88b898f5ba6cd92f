pub(crate) mod dial;
mod handshake;
pub(crate) mod info;
mod liveness;
pub(crate) mod pubsub;
mod pubsub_resp2;
mod role;
pub(crate) mod server_run;

use std::fmt;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use futures_util::future::{BoxFuture, OptionFuture, join_all};
use lock_core::internal::{URL_LIMIT, quoted, truncate};
use lock_core::{Error, ErrorKind, Result};
use redis::aio::MultiplexedConnection;
use redis::{Cmd, FromRedisValue, RedisResult, ServerErrorKind, Value};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, OnceCell, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::config::{Endpoint, RedisConfig, Role};
use crate::connection::dial::Dialer;
use crate::connection::handshake::Wire;
use crate::connection::liveness::Liveness;
use crate::connection::pubsub::Subscriptions;
use crate::connection::pubsub_resp2::Subscriber;
use crate::connection::server_run::ServerRun;
use crate::error::{Unanswered, classify, unexpected_cluster, wants_another_connection};
use crate::script::{Script, Word, Words};

/// How long a response may be overdue before the connection counts as stalled, unless the request sets a shorter time.
pub(crate) const PATIENCE: Duration = Duration::from_millis(500);

/// How long a connection is stalled before each check whether the server responds on a new one.
const PROBE_DELAY: Duration = Duration::from_secs(1);

/// Returns how long a response may be overdue before the connection counts as stalled: a fifth of `ttl`, and at most
/// 500 ms.
///
/// The client sends another request after a quarter of the TTL, and that request must be able to use a new connection.
pub fn patience(ttl: Duration) -> Duration {
    PATIENCE.min(ttl / 5)
}

/// Fails if a new connection leads to another server than the one that was expected at its address.
pub(crate) type IdentityCheck = Arc<dyn Fn(Arc<Connection>) -> BoxFuture<'static, Result<()>> + Send + Sync>;

/// A multiplexed connection to one server, and its Pub/Sub subscriptions.
pub struct Connection {
    endpoint: Endpoint,
    dialer: Arc<Dialer>,
    wire: Wire,
    pub(crate) subscriptions: Arc<Subscriptions>,
    /// With RESP2, the connection for those subscriptions.
    subscriber: OnceCell<Subscriber>,
    /// Whether a check is under way that the server still answers.
    is_tried: AtomicBool,
    /// Whether the server was a replica when the connection was opened. It may be a writable one.
    is_replica: AtomicBool,
    liveness: Liveness,
    /// Set once the server has responded on a new connection while this one was stalled.
    dead: OnceCell<()>,
    /// The hashes of the eager scripts that have run on this connection.
    loaded: RwLock<Vec<String>>,
    pub(crate) server_run: OnceCell<ServerRun>,
    /// When the server's settings were last read, and whether they were safe for locks.
    pub(crate) settings: Mutex<Option<(Instant, Result<()>)>>,
    /// With `replicas`, the connection for grants and extensions. Both are replaced together, so that neither stays on
    /// a demoted server after a failover behind one host name.
    pub(crate) for_grants: Option<Arc<Self>>,
    /// Shared by the scripts that need confirmation, and exclusive to `WAIT`.
    pub(crate) turns: tokio::sync::RwLock<()>,
    /// The callers whose scripts the next `WAIT` confirms.
    pub(crate) unconfirmed: std::sync::Mutex<Vec<oneshot::Sender<Result<()>>>>,
}

impl Connection {
    /// Connects, and fails unless the server passes `check`.
    pub(crate) async fn open(dialer: Arc<Dialer>, check: Option<IdentityCheck>) -> Result<Arc<Self>> {
        let connection = Self::connect(&dialer, check).await.inspect_err(|error| dialer.log.failed(error))?;
        // With the address, the log shows a failover behind one host name.
        let address = connection.wire.address;
        dialer.log.connected(address.map_or_else(|| dialer.config.endpoint.to_string(), |it| it.to_string()));
        Ok(connection)
    }

    async fn connect(dialer: &Arc<Dialer>, check: Option<IdentityCheck>) -> Result<Arc<Self>> {
        let connect_one = async |for_grants| {
            let connection = Self::new(Arc::clone(dialer), dialer.dial().await?, for_grants);
            let identity = OptionFuture::from(check.as_ref().map(|check| check(Arc::clone(&connection))));
            let (role, identity) = tokio::join!(connection.check_role(), identity);
            let result = role.and(identity.unwrap_or(Ok(())));
            result.map(|()| connection).map_err(|error| error.without_effect().in_context(&dialer.config.endpoint))
        };
        let for_grants = if dialer.config.replicas > 0 { Some(connect_one(None).await?) } else { None };
        connect_one(for_grants).await
    }

    /// A connection to a replica can only show the locks that it has. It is not reused, since the address may soon lead
    /// to a primary. Within a cluster, a replica redirects every request.
    async fn check_role(self: &Arc<Self>) -> Result<()> {
        let role = self.config().role();
        if !matches!(role, Role::Any | Role::Primary) || self.config().is_proxied || !self.reports_replica().await? {
            return Ok(());
        }
        if role == Role::Primary {
            let message = "the sentinels name this server, but it is not a primary; a failover may be in progress";
            return Err(Error::new(ErrorKind::Unavailable, message));
        }
        self.is_replica.store(true, Ordering::Relaxed);
        self.subscriptions.end();
        Ok(())
    }

    /// Fails if the server was a replica when the connection was opened. The scripts detect a later demotion.
    pub(crate) fn require_primary(&self) -> Result<(), Unanswered> {
        let is_replica = self.both().any(|connection| connection.is_replica.load(Ordering::Relaxed));
        if is_replica { Err(Unanswered::Replica) } else { Ok(()) }
    }

    fn new(dialer: Arc<Dialer>, wire: Wire, for_grants: Option<Arc<Self>>) -> Arc<Self> {
        Arc::new(Self {
            endpoint: dialer.config.endpoint.clone(),
            dialer,
            subscriptions: Arc::clone(&wire.subscriptions),
            wire,
            subscriber: OnceCell::new(),
            is_tried: AtomicBool::new(false),
            is_replica: AtomicBool::new(false),
            liveness: Liveness::new(),
            loaded: RwLock::default(),
            dead: OnceCell::new(),
            server_run: OnceCell::new(),
            settings: Mutex::default(),
            for_grants,
            turns: tokio::sync::RwLock::default(),
            unconfirmed: std::sync::Mutex::default(),
        })
    }

    pub(crate) fn config(&self) -> &RedisConfig {
        &self.dialer.config
    }

    pub(crate) fn request_timeout(&self) -> Duration {
        self.dialer.timeouts.request()
    }

    /// Opens a new connection, unless this one has only stalled and responds first.
    pub(crate) async fn recover_or_replace(self: Arc<Self>, check: Option<IdentityCheck>) -> Result<Arc<Self>> {
        let mut open = pin!(Self::open(Arc::clone(&self.dialer), check));
        let recovered = join_all(self.both().map(|connection| connection.liveness.recovered()));
        let opened = tokio::select! {
            biased;
            _ = recovered => if self.has_ended() { open.await } else { return Ok(self) },
            opened = &mut open => opened,
        };
        // An overloaded server may refuse new connections, and still serve this one.
        if opened.is_err() && !self.has_ended() {
            return Ok(self);
        }
        self.both().for_each(|connection| connection.subscriptions.end());
        opened
    }

    /// Returns whether a new request should use this connection.
    pub(crate) fn is_healthy(&self) -> bool {
        !self.has_ended() && !self.both().any(|connection| connection.liveness.is_stalled())
    }

    /// Returns whether no request is in flight.
    pub(crate) fn is_idle(&self) -> bool {
        Arc::strong_count(&self.wire.requests) == 1
    }

    /// Whether it broke or was given up. Requests over it may still be answered.
    pub(crate) fn has_ended(&self) -> bool {
        self.both().any(|connection| connection.subscriptions.have_ended())
    }

    /// Returns this connection, and the one for grants if there is one.
    fn both(&self) -> impl Iterator<Item = &Self> {
        [self].into_iter().chain(self.for_grants.as_deref())
    }

    /// Runs a script with `EVALSHA`, or with `EVAL` if the server has not cached it. `keys` must not be empty.
    ///
    /// If the response is overdue by `patience`, the connection counts as stalled and other requests try a new one.
    ///
    /// # Errors
    ///
    /// Returns an error if the server responds with one, the request times out or the connection is lost.
    pub async fn run(
        self: &Arc<Self>,
        script: &Script,
        keys: &[Word<'_>],
        args: &[Word<'_>],
        patience: Duration,
    ) -> Result<Value> {
        let write = |words: &mut Words| words.push(keys.len()).extend(keys.iter().chain(args));
        self.evaluate(script, 1, write, patience).await.map_err(|error| self.explain(error, keys[0]))
    }

    /// Runs a script for this many `claims`. See [`Script::command`].
    pub(crate) async fn evaluate(
        self: &Arc<Self>,
        script: &Script,
        claims: usize,
        write: impl Fn(&mut Words),
        patience: Duration,
    ) -> Result<Value, Unanswered> {
        if !script.runs_on_replica {
            self.require_primary()?;
        }
        let must_load =
            || script.is_eager && !self.loaded.read().unwrap_or_else(PoisonError::into_inner).contains(&script.hash);
        let command = script.command(must_load(), claims, &write);
        let answer = match self.send(&command, patience).await {
            // The server was restarted, or somebody emptied its cache.
            Err(Unanswered::Error(error)) if error.kind() == ServerErrorKind::NoScript.into() => {
                // Boxed, since it is rare and would make the future of every call larger.
                Box::pin(self.send(&script.command(true, claims, &write), patience)).await
            }
            answer => answer,
        };
        if answer.is_ok() && must_load() {
            self.loaded.write().unwrap_or_else(PoisonError::into_inner).push(script.hash.clone());
        }
        answer
    }

    pub(crate) async fn query<T: FromRedisValue>(self: &Arc<Self>, command: &Cmd) -> Result<T> {
        redis::from_redis_value(self.send(command, PATIENCE).await?).map_err(|error| classify(error.into()))
    }

    /// Adds the server and the key to an error.
    pub(crate) fn explain(&self, error: Unanswered, key: Word<'_>) -> Error {
        let advice = match &error {
            Unanswered::Error(error) => unexpected_cluster(error, self.config()),
            _ => None,
        };
        self.in_context(advice.unwrap_or_else(|| error.into()), key)
    }

    pub(crate) fn in_context(&self, error: Error, key: Word<'_>) -> Error {
        let key = quoted(&truncate(&key.to_string(), URL_LIMIT)).to_string();
        error.in_context(format_args!("{}, key {key}", self.endpoint))
    }

    /// Sends a command. Once the response is overdue by `patience`, other callers try a new connection.
    pub(crate) async fn send(self: &Arc<Self>, command: &Cmd, patience: Duration) -> Result<Value, Unanswered> {
        let mut redis = self.wire.redis.clone();
        if self.config().role() == Role::Importer {
            // Boxed to keep the future of every other request small.
            return Box::pin(self.answer(send_asking(redis, command), patience)).await;
        }
        self.answer(command.query_async(&mut redis), patience).await
    }

    /// Subscribes to a channel, or unsubscribes from it.
    pub(crate) async fn set_subscribed(self: &Arc<Self>, channel: &str, is_subscribed: bool) -> Result<()> {
        if self.config().uses_resp2() {
            let open = async || Ok(Subscriber::new(self.dialer.dial_pubsub(&self.wire).await?, &self.subscriptions));
            let subscriber: Result<&Subscriber> = Box::pin(self.subscriber.get_or_try_init(open)).await;
            return subscriber?.set_subscribed(channel, is_subscribed, self.request_timeout()).await;
        }
        let mut redis = self.wire.redis.clone();
        let request =
            async { if is_subscribed { redis.subscribe(channel).await } else { redis.unsubscribe(channel).await } };
        Ok(self.answer(request, PATIENCE).await?)
    }

    async fn answer<T>(
        self: &Arc<Self>,
        answer: impl Future<Output = RedisResult<T>>,
        patience: Duration,
    ) -> Result<T, Unanswered> {
        let mut response = pin!(answer);
        let _request = Arc::clone(&self.wire.requests);
        let under_way = UnderWay(self);
        let sent = Instant::now();
        let limit = self.dialer.timeouts.request();
        let first_check = (self.liveness.expected(sent) + patience).min(sent + limit);
        let result = match timeout_at(first_check, &mut response).await {
            Ok(result) => Ok(result),
            Err(_) => tokio::select! {
                biased;
                result = &mut response => Ok(result),
                // Boxed to keep the future of every request small.
                error = Box::pin(self.give_up(sent, patience, limit)) => Err(error),
            },
        };
        // The request has ended, one way or another.
        std::mem::forget(under_way);
        let result = result?;
        if result.as_ref().is_err_and(|error| wants_another_connection(error, self.config().role())) {
            self.subscriptions.end();
        }
        self.liveness.record_response(sent);
        result.map_err(Unanswered::Error)
    }

    /// Returns when an overdue request has timed out, the connection is dead, or the server has been replaced.
    async fn give_up(&self, sent: Instant, patience: Duration, limit: Duration) -> Unanswered {
        let is_dead = tokio::select! {
            dead = timeout_at(sent + limit, self.wait_until_dead(sent, patience)) => dead.is_ok(),
            () = self.dialer.replaced() => return Unanswered::Replaced,
        };
        if is_dead {
            self.subscriptions.end();
            return Unanswered::Disconnected;
        }
        if self.liveness.is_stalled() || !self.liveness.has_responded_since(sent) {
            self.subscriptions.end();
        }
        Unanswered::Timeout(limit)
    }

    async fn wait_until_dead(&self, sent: Instant, patience: Duration) {
        // Responses to earlier requests move this.
        let overdue = || self.liveness.expected(sent) + patience;
        loop {
            while overdue() > Instant::now() {
                sleep_until(overdue()).await;
            }
            self.liveness.record_stall();
            tokio::select! {
                biased;
                () = self.liveness.recovered() => {}
                _ = self.dead.get_or_init(|| self.probe_server()) => return,
            }
        }
    }

    /// Returns once the server has responded on a new connection, and this one has had time to do the same.
    async fn probe_server(&self) {
        loop {
            sleep(PROBE_DELAY).await;
            let Ok(mut wire) = self.dialer.dial().await else { continue };
            // Unlike PING, a script waits during `CLIENT PAUSE WRITE`, as the stalled request does.
            // A proxy needs a key to choose a server.
            let keys = Vec::from_iter(self.config().is_proxied.then(|| format!("{}\t", self.config().prefix)));
            let response =
                redis::cmd("EVAL").arg("return 0").arg(keys.len()).arg(keys).exec_async(&mut wire.redis).await;
            if !response.is_err_and(|error| error.is_io_error()) {
                return sleep(PATIENCE).await;
            }
        }
    }

    /// Finds out whether the server still answers over this connection.
    async fn try_out(self: Arc<Self>) {
        // Only the timing matters, which `send` records.
        let _ = self.send(&redis::cmd("PING"), PATIENCE).await;
        self.is_tried.store(false, Ordering::Relaxed);
    }
}

/// Sends `ASKING` and `command` with nothing between them.
async fn send_asking(mut redis: MultiplexedConnection, command: &Cmd) -> RedisResult<Value> {
    let mut pipeline = redis::pipe();
    pipeline.cmd("ASKING").add_command(command.clone());
    let mut responses = redis.send_packed_commands(&pipeline, 0, 2).await?.into_iter().map(Value::extract_error);
    match (responses.next(), responses.next()) {
        // A denied ASKING explains the redirect that follows it.
        (Some(Err(denied)), Some(Err(error))) if error.redirect_node().is_some() => Err(denied),
        (_, response) => response.unwrap_or(Ok(Value::Nil)),
    }
}

/// A request. If it is dropped, its caller went away without an answer, and it is worth checking whether the server
/// still answers. Otherwise the next request would have to find out that the connection is dead, and its caller may
/// have no time for that.
struct UnderWay<'a>(&'a Arc<Connection>);

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        let connection = self.0;
        if let Ok(runtime) = Handle::try_current()
            && !connection.has_ended()
            && !connection.is_tried.swap(true, Ordering::Relaxed)
        {
            runtime.spawn(Arc::clone(connection).try_out());
        }
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Connection({})", self.endpoint)
    }
}
