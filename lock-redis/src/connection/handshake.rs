//! Turns a stream into an authenticated connection.
use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::task::Poll;

use lock_core::{Error, ErrorKind, Result, Secret};
use lock_net::{Login, StreamStatus};
use redis::aio::{MultiplexedConnection, PubSub};
use redis::{AsyncConnectionConfig, ProtocolVersion, RedisConnectionInfo, RedisError};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::AbortHandle;

use crate::config::{REDLOCK_NEEDS_SERVERS, RedisConfig, Role};
use crate::connection::info::Info;
use crate::connection::pubsub::Channels;
use crate::error::response::ErrorResponse;
use crate::error::{classify_handshake, unexpected_cluster};

/// How many commands the connection buffers before it writes them. Any further commands just wait outside the buffer,
/// so a larger one would gain nothing.
const PIPELINE_SIZE: usize = 1024;

/// An authenticated connection, and the task that drives it. Dropping the `Wire` aborts the task.
pub(crate) struct Wire {
    pub(crate) redis: MultiplexedConnection,
    /// Counts the requests in flight: each of them holds a clone.
    pub(crate) requests: Arc<()>,
    pub(crate) channels: Arc<Channels>,
    /// `None` for a Unix socket.
    pub(crate) address: Option<SocketAddr>,
    driver: AbortHandle,
}

impl Wire {
    /// Returns `None` if `INFO` is denied or fails.
    pub(crate) async fn info(&mut self) -> Option<Info> {
        redis::cmd("INFO").query_async(&mut self.redis).await.ok().map(Info)
    }
}

impl Drop for Wire {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

/// The settings and credentials for one handshake.
#[derive(Clone, Copy)]
pub(crate) struct Handshake<'a> {
    pub(crate) config: &'a RedisConfig,
    pub(crate) login: Option<&'a Login>,
    pub(crate) is_for_redlock: bool,
    /// Reports a failure of TLS, which the `redis` crate sees only as a closed connection.
    pub(crate) status: Option<&'a StreamStatus>,
}

impl Handshake<'_> {
    /// Opens a connection for commands. With RESP3, it also carries Pub/Sub messages.
    pub(crate) async fn wire(self, stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) -> Result<Wire> {
        let channels = Arc::new(Channels::new());
        let mut settings = AsyncConnectionConfig::new()
            // Each request has its own timeout.
            .set_response_timeout(None)
            .set_connection_timeout(None)
            .set_pipeline_buffer_size(PIPELINE_SIZE);
        if !self.config.uses_resp2() {
            let receiver = Arc::clone(&channels);
            settings = settings.set_push_sender(move |push| receiver.push(push));
        }
        let opened = MultiplexedConnection::new_with_config(&self.connection_info(), stream, settings).await;
        let (redis, driver) = opened.map_err(|error| self.explain(error))?;
        let requests = Arc::new(());
        let driver = tokio::spawn(drive(driver, Arc::downgrade(&requests), Arc::clone(&channels))).abort_handle();
        let mut wire = Wire { redis, requests, channels, address: None, driver };
        if self.config.uses_resp2() {
            self.verify(&mut wire).await?;
        }
        Ok(wire)
    }

    /// Opens a connection for subscriptions only, which RESP2 needs.
    pub(crate) async fn pubsub(self, stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) -> Result<PubSub> {
        PubSub::new(&self.connection_info(), stream).await.map_err(|error| self.explain(error))
    }

    /// Checks a new RESP2 connection with one command, because a RESP2 handshake might not send any.
    ///
    /// The command detects a server that is unresponsive, has too many clients or needs a password. `INFO` also detects
    /// a proxy that is not configured as one. Such a proxy would otherwise close the connection during a later request.
    async fn verify(self, wire: &mut Wire) -> Result<()> {
        let command: &[&str] = if self.config.is_proxied { &["PING"] } else { &["INFO", "server"] };
        match redis::Cmd::new().arg(command).exec_async(&mut wire.redis).await {
            Err(error) if ErrorResponse::parse(&error).is_none_or(ErrorResponse::rejects_the_connection) => {
                Err(self.explain(error))
            }
            _ => Ok(()),
        }
    }

    fn connection_info(self) -> RedisConnectionInfo {
        let protocol = if self.config.uses_resp2() { ProtocolVersion::RESP2 } else { ProtocolVersion::RESP3 };
        let mut info = RedisConnectionInfo::default()
            .set_db(self.config.database.into())
            .set_protocol(protocol)
            .set_skip_set_lib_name();
        if let Some(Login { user, password, .. }) = self.login {
            info = info.set_password(password.expose());
            if let Some(user) = user {
                info = info.set_username(user.expose());
            }
        }
        info
    }

    /// Converts an error of the handshake, masks any secret in it, and adds a hint about the likely cause.
    fn explain(self, error: RedisError) -> Error {
        if let Some(error) = self.transport_failure(&error) {
            // twemproxy closes the connection on a command that it does not forward.
            return if error.kind() == ErrorKind::Unavailable { self.with_proxy_hint(error) } else { error };
        }
        if !self.config.uses_resp2() && self.lacks_resp3(&error) {
            // The text is fixed, since the response can echo a password.
            let message = "the server does not support HELLO 3 (RESP3); add the option protocol=resp2";
            return self.with_proxy_hint(Error::new(ErrorKind::Unsupported, message));
        }
        if let Some(error) = unexpected_cluster(&error, self.config) {
            return error;
        }
        let secret = match self.login {
            // If there is a user but no password, the user might be a misplaced password. So the user is masked.
            Some(Login { user: Some(user), password, .. }) if password.expose().is_empty() => user,
            Some(login) => &login.password,
            None => &Secret::new(""),
        };
        classify_handshake(error, secret).with_rejection_hint(self.credentials_hint())
    }

    /// Returns an error if TLS has failed, or the server has closed the connection.
    fn transport_failure(self, error: &RedisError) -> Option<Error> {
        if let Some(failure) = self.status.and_then(StreamStatus::failure) {
            Some(failure)
        } else if error.is_connection_dropped() {
            Some(Error::new(ErrorKind::Unavailable, "the server closed the connection during the handshake"))
        } else {
            None
        }
    }

    fn credentials_hint(self) -> Option<&'static str> {
        if let Some(hint) = self.login.and_then(|login| login.hint) {
            Some(hint)
        } else if self.config.role() == Role::Sentinel {
            Some("sentinels use sentinel_username, and sentinel_password or sentinel_password_file")
        } else {
            None
        }
    }

    fn lacks_resp3(self, error: &RedisError) -> bool {
        match ErrorResponse::parse(error) {
            None => error.kind() == redis::ErrorKind::RESP3NotSupported,
            // Some versions of Envoy require AUTH before they look at HELLO and its credentials. So NOAUTH despite
            // credentials means that HELLO is not supported.
            Some(response) if response.code == "NOAUTH" => self.login.is_some(),
            Some(response) => response.code == "NOPROTO" || response.is_unknown_command("hello"),
        }
    }

    fn with_proxy_hint(self, error: Error) -> Error {
        match self.proxy_hint() {
            Some(hint) => Error::new(error.kind(), format!("{error}; {hint}")),
            None => error,
        }
    }

    fn proxy_hint(self) -> Option<&'static str> {
        if self.is_for_redlock {
            return Some(REDLOCK_NEEDS_SERVERS);
        }
        if self.config.is_proxied {
            let has_user = self.login.is_some_and(|login| login.user.is_some());
            return if has_user { Some("twemproxy accepts no user, so write redis://:password@host") } else { None };
        }
        match self.config.role() {
            Role::Any => Some("for a proxy such as twemproxy or Envoy, add the option proxy=true"),
            Role::Node => Some("for a proxy such as twemproxy or Envoy, use redis://host:port?proxy=true"),
            Role::Primary | Role::Replica | Role::Sentinel | Role::Importer => None,
        }
    }
}

/// Polls `driver`, which performs the connection's I/O. While several requests are in flight, this function yields
/// before each poll. Other tasks that are ready then add their requests first, so that the requests share one write.
async fn drive(driver: impl Future<Output = ()>, requests: Weak<()>, channels: Arc<Channels>) {
    let mut driver = pin!(driver);
    let mut has_yielded = false;
    poll_fn(|cx| {
        // One reference belongs to the connection.
        let in_flight = requests.strong_count().saturating_sub(1);
        if in_flight > 1 && !has_yielded {
            has_yielded = true;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        has_yielded = false;
        driver.as_mut().poll(cx)
    })
    .await;
    // The connection has closed. With RESP2, no push message reports that, so the channels are closed here.
    channels.close();
}
