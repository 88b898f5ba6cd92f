use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use lock_core::internal::{URL_LIMIT, quoted, truncate};
use lock_core::{Error, ErrorKind, Result};
use redis::{Cmd, RedisResult, ServerErrorKind, Value};
use tokio::runtime::Handle;
use tokio::sync::OnceCell;
use tokio::time::timeout;

use crate::RedisConfig;
use crate::config::Endpoint;
use crate::dial::{Wire, dial};
use crate::error::{explained, wants_another_connection};
use crate::script::{Script, Word};
use crate::server_run::ServerRun;
use crate::subscriptions::Subscriptions;

/// After how long without an answer later requests use another connection, unless the request sets a shorter time.
pub(crate) const PATIENCE: Duration = Duration::from_millis(500);

/// How long to wait for an answer. A server that takes longer is useless, and the core asks again.
const LIMIT: Duration = Duration::from_secs(2);

/// One connection to the server, for commands and for messages that the server pushes.
pub struct Connection {
    endpoint: Endpoint,
    wire: Wire,
    pub(crate) subscriptions: Arc<Subscriptions>,
    /// Whether a check is under way that the server still answers.
    is_tried: AtomicBool,
    server_run: OnceCell<ServerRun>,
}

impl Connection {
    pub(crate) async fn open(config: &RedisConfig) -> Result<Arc<Self>> {
        let subscriptions = Arc::new(Subscriptions::new());
        let told = Arc::clone(&subscriptions);
        let wire = dial(config, move |push| told.push(push)).await?;
        let (endpoint, server_run) = (config.endpoint.clone(), OnceCell::new());
        Ok(Arc::new(Self { endpoint, wire, subscriptions, is_tried: AtomicBool::new(false), server_run }))
    }

    /// Whether it broke or was given up. Requests over it may still be answered.
    pub(crate) fn has_ended(&self) -> bool {
        self.subscriptions.have_ended()
    }

    /// Runs a script, by its hash if the server knows it. After `patience`, other callers get another connection, while
    /// this one still waits for its answer.
    ///
    /// # Errors
    ///
    /// The server's error, or that it said nothing.
    pub async fn run(
        self: &Arc<Self>,
        script: &Script,
        keys: &[Word<'_>],
        args: &[Word<'_>],
        patience: Duration,
    ) -> Result<Value> {
        let answer = match self.send(&script.by_hash(keys, args), patience).await {
            // The server was restarted, or somebody emptied its cache.
            Err(Unanswered::Error(error)) if error.kind() == ServerErrorKind::NoScript.into() => {
                // Boxed, since it is rare and would make the future of every call larger.
                Box::pin(self.send(&script.whole(keys, args), patience)).await
            }
            answer => answer,
        };
        answer.map_err(|error| self.explain(error, keys[0]))
    }

    /// The run of the server in which the connection was made. One request is enough, since both end together.
    ///
    /// # Errors
    ///
    /// Why the server did not say.
    pub async fn server_run(self: &Arc<Self>) -> Result<&ServerRun> {
        let ask = async || {
            let mut info = redis::cmd("INFO");
            let answer = self.send(info.arg("server"), PATIENCE).await?;
            ServerRun::read(&redis::from_redis_value::<String>(answer).map_err(|error| explained(error.into()))?)
        };
        // It was no request about a lock.
        let run = self.server_run.get_or_try_init(ask).await;
        run.map_err(|error: Error| error.without_effect().in_context(&self.endpoint))
    }

    /// Adds the server and the key to an error.
    pub(crate) fn explain(&self, error: Unanswered, key: Word<'_>) -> Error {
        Error::from(error).in_context(format_args!(
            "{}, key {}",
            self.endpoint,
            quoted(&truncate(&key.to_string(), URL_LIMIT))
        ))
    }

    /// Sends a command. After `patience`, other callers get another connection, while this one still waits for its
    /// answer.
    pub(crate) async fn send(self: &Arc<Self>, command: &Cmd, patience: Duration) -> Result<Value, Unanswered> {
        let mut redis = self.wire.redis.clone();
        self.answer(command.query_async(&mut redis), patience).await
    }

    /// Subscribes to a channel.
    pub(crate) async fn subscribe(self: &Arc<Self>, channel: &str) -> Result<(), Unanswered> {
        let mut redis = self.wire.redis.clone();
        self.answer(redis.subscribe(channel), PATIENCE).await
    }

    pub(crate) async fn unsubscribe(self: &Arc<Self>, channel: &str) -> Result<(), Unanswered> {
        let mut redis = self.wire.redis.clone();
        self.answer(redis.unsubscribe(channel), PATIENCE).await
    }

    async fn answer<T>(
        self: &Arc<Self>,
        answer: impl Future<Output = RedisResult<T>>,
        patience: Duration,
    ) -> Result<T, Unanswered> {
        let mut answer = pin!(answer);
        let _request = Arc::clone(&self.wire.requests);
        let under_way = UnderWay(self);
        let answered = match timeout(patience, &mut answer).await {
            Ok(answered) => Ok(answered),
            Err(_) => {
                self.subscriptions.end();
                timeout(LIMIT.saturating_sub(patience), answer).await
            }
        };
        // The request has ended, one way or another.
        std::mem::forget(under_way);
        match answered {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) => {
                if wants_another_connection(&error) {
                    self.subscriptions.end();
                }
                Err(Unanswered::Error(error))
            }
            Err(_) => Err(Unanswered::Silence),
        }
    }

    /// Finds out whether the server still answers over this connection.
    async fn try_out(self: Arc<Self>) {
        let mut redis = self.wire.redis.clone();
        if timeout(PATIENCE, redis::cmd("PING").query_async::<Value>(&mut redis)).await.is_err() {
            self.subscriptions.end();
        }
        self.is_tried.store(false, Ordering::Relaxed);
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

/// Why a request got no answer.
#[derive(Debug)]
pub(crate) enum Unanswered {
    /// An error of the server or the system.
    Error(redis::RedisError),
    /// Nobody said anything.
    Silence,
}

impl From<Unanswered> for Error {
    fn from(unanswered: Unanswered) -> Self {
        match unanswered {
            Unanswered::Error(error) => explained(error),
            Unanswered::Silence => Self::new(ErrorKind::Unavailable, format!("no answer within {LIMIT:?}")),
        }
    }
}
