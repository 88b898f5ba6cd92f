use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use std::time::Duration;

use lock_core::{Error, ErrorKind, Result, Timeouts};
use redis::Value;
use tokio::sync::watch;

use crate::RedisConfig;
use crate::connection::dial::Dialer;
use crate::connection::{Connection, IdentityCheck};
use crate::error::{Unanswered, unexpected};
use crate::keys::Keys;
use crate::protocol::batch::Batches;
use crate::queue::Queues;
use crate::script::{Script, Word};

/// A client for one Redis server, with a single shared connection.
///
/// It connects on the first request, and reconnects if the connection fails or becomes unresponsive.
pub struct Server {
    pub(crate) dialer: Arc<Dialer>,
    identity_check: Option<IdentityCheck>,
    keys: Keys,
    pub(crate) batches: Batches,
    pub(crate) queues: Queues,
    dialed: Mutex<Option<Dialed>>,
}

/// A connection, or the reason why there is none. While it is being opened there is neither.
type Dialed = watch::Receiver<Option<Result<Arc<Connection>>>>;

impl Server {
    /// Creates a client for the server in `config`. It does not connect until the first request.
    ///
    /// With Sentinel, a cluster, replicas or a proxy in `config`, every request fails with
    /// [`ErrorKind::InvalidConfig`].
    pub fn new(config: RedisConfig) -> Self {
        Self::with_dialer(Dialer::for_redlock(config))
    }

    pub(crate) fn with_dialer(dialer: Dialer) -> Self {
        let keys = Keys::new(&dialer.config.prefix, dialer.config.role().is_in_cluster());
        Self {
            keys,
            dialer: Arc::new(dialer),
            identity_check: None,
            batches: Batches::default(),
            queues: Queues::new(),
            dialed: Mutex::new(None),
        }
    }

    /// Returns a client that uses a new connection only if it passes `check`.
    pub(crate) fn with_identity_check(self, check: IdentityCheck) -> Self {
        Self { identity_check: Some(check), ..self }
    }

    pub(crate) fn config(&self) -> &RedisConfig {
        &self.dialer.config
    }

    /// As [`Backend::set_timeouts`](lock_core::Backend::set_timeouts).
    #[doc(hidden)]
    pub fn set_timeouts(&self, timeouts: Timeouts) {
        self.dialer.timeouts.set(timeouts);
    }

    /// As [`Backend::needs_connection`](lock_core::Backend::needs_connection).
    #[doc(hidden)]
    pub fn needs_connection(&self) -> bool {
        let is_open = |dialed: &Dialed| matches!(&*dialed.borrow(), Some(Ok(connection)) if !connection.has_ended());
        !self.kept().as_ref().is_some_and(is_open)
    }

    /// Returns the server's address as it appears in messages.
    pub fn address(&self) -> impl fmt::Display + '_ {
        &self.config().endpoint
    }

    /// Returns the key names for the configured prefix.
    pub fn keys(&self) -> &Keys {
        &self.keys
    }

    /// Runs a script over the connection.
    pub(crate) async fn run(
        &self,
        script: &Script,
        keys: &[Word<'_>],
        args: &[Word<'_>],
        patience: Duration,
    ) -> Result<Value> {
        self.connection().await?.run(script, keys, args, patience).await
    }

    pub(crate) fn has_queue(&self) -> bool {
        !self.config().is_proxied && !self.queues.are_suspended()
    }

    /// Runs `script` with the first list of keys, or with the second, which omits the queue's, if those are denied.
    pub(crate) async fn run_with_queue(
        &self,
        connection: &Arc<Connection>,
        script: &Script,
        [with_queue, without]: [&[Word<'_>]; 2],
        args: &[Word<'_>],
        patience: Duration,
    ) -> Result<Value> {
        let has_queue = self.has_queue();
        match connection.run(script, if has_queue { with_queue } else { without }, args, patience).await {
            Err(error) if has_queue && error.kind() == ErrorKind::Denied => {
                // Boxed to keep the future of every other request small.
                Box::pin(connection.run(script, without, args, patience)).await.inspect(|_| self.queues.suspend())
            }
            result => result,
        }
    }

    /// Returns the current connection, connecting first if necessary.
    ///
    /// # Errors
    ///
    /// Returns an error if connecting, the TLS handshake or authentication fails.
    pub async fn connection(&self) -> Result<Arc<Connection>> {
        match self.present() {
            Some(connection) => Ok(connection),
            // Boxed, since it is rare and would make the future of every call larger.
            None => Box::pin(self.next()).await,
        }
    }

    /// Gives up the connection, so that every watch on it returns. Requests in flight can still complete.
    pub(crate) fn end_watches(&self) {
        if let Some(Ok(connection)) = self.kept().as_ref().and_then(|dialed| dialed.borrow().clone()) {
            connection.subscriptions.end();
        }
    }

    /// Returns the current connection, if it is healthy.
    pub(crate) fn present(&self) -> Option<Arc<Connection>> {
        match &*self.kept().as_ref()?.borrow() {
            Some(Ok(connection)) if connection.is_healthy() => Some(Arc::clone(connection)),
            _ => None,
        }
    }

    /// The connection that is being opened, or a new one.
    async fn next(&self) -> Result<Arc<Connection>> {
        let mut dialed = self.dialed();
        tokio::select! {
            biased;
            dialed = dialed.wait_for(Option::is_some) => match dialed.as_deref() {
                Ok(Some(dialed)) => dialed.clone(),
                _ => Err(Error::new(ErrorKind::Unavailable, "the runtime has shut down").without_effect()),
            },
            () = self.dialer.replaced() => {
                Err(Error::from(Unanswered::Replaced).without_effect().in_context(self.address()))
            }
        }
    }

    fn dialed(&self) -> Dialed {
        let mut kept = self.kept();
        let is_of_use = |dialed: &&Dialed| match &*dialed.borrow() {
            None => dialed.has_changed().is_ok(),
            Some(Ok(connection)) => connection.is_healthy(),
            Some(Err(_)) => false,
        };
        if let Some(dialed) = kept.as_ref().filter(is_of_use) {
            return dialed.clone();
        }
        let (sender, dialed) = watch::channel(None);
        let dialer = Arc::clone(&self.dialer);
        let check = self.identity_check.clone();
        let previous = kept.as_ref().and_then(|dialed| dialed.borrow().clone()?.ok());
        // In a task: the caller that needed it first may go away, and others wait for it too.
        tokio::spawn(async move {
            let connection = match previous {
                Some(previous) => previous.recover_or_replace(check).await,
                None => Connection::open(dialer, check).await,
            };
            sender.send_replace(Some(connection))
        });
        kept.insert(dialed).clone()
    }

    fn kept(&self) -> MutexGuard<'_, Option<Dialed>> {
        self.dialed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Closes the connection once its in-flight requests have completed.
    pub fn close(&self) {
        self.kept().take();
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.config().fmt(f)
    }
}

/// The values of an answer that is a list.
pub(crate) fn values(answer: Value) -> Result<impl Iterator<Item = Value> + Send> {
    match answer {
        Value::Array(values) => Ok(values.into_iter()),
        other => Err(unexpected(&other)),
    }
}
