//! One TCP connection to one server. A connection never reconnects.
//!
//! By default, zookeeper-client reconnects to any server, and does not report the session timeout that it negotiates
//! there. To prevent such a reconnect, this module intercepts the crate's I/O task through the crate's executor hook.
//! It polls that task itself, and stops polling at the first disconnect.

mod authentication;
pub(crate) mod dial;
mod failure;
mod reactor;
mod screening;
pub(crate) mod server_selection;
pub(crate) mod tls;
mod tls_tunnel;

use std::cell::Cell;
use std::future::{pending, poll_fn};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::BootTime;
use lock_core::internal::lock;
use lock_net::TlsClient;
use spawns_core::{Spawn, Task};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use zookeeper_client::{Acls, Client, CreateMode, Error, SessionState};

use crate::error::classify;

/// How long to wait for a server to confirm that a session is closed. An unconfirmed session expires.
pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// No znode has this path, and no lock name maps to it.
const MISSING_PATH: &str = "/nothing\u{a0}/here";

/// How to reach a server.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    /// The server's index in the configuration.
    pub(crate) server: usize,
    pub(crate) endpoint: Endpoint,
    /// The client crate's connection timeout.
    pub(crate) timeout: Duration,
    /// How long requests may go without any response before the connection counts as dead. This is `Some` if `timeout`
    /// is too long to detect a dead connection, and `None` if the client crate detects that in time.
    pub(crate) stall_timeout: Option<Duration>,
}

#[derive(Clone, Debug)]
pub(crate) enum Endpoint {
    /// The client crate's connect string.
    Direct(String),
    /// An address to reach through a [tunnel](crate::connection::tls_tunnel).
    Tunnel(SocketAddr, Arc<TlsClient>),
}

/// A connection that carries a session. Dropping it closes the session, unless the connection has already failed or
/// been disconnected.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) client: Client,
    pub(crate) route: Route,
    /// A time before the connect request was sent.
    pub(crate) requested_at: BootTime,
    last_response: Mutex<Instant>,
    disconnected: CancellationToken,
    _dropped: DropGuard,
}

/// Receives the task that the client crate spawns.
struct Spawned {
    task: Cell<Option<Task>>,
}

impl Spawn for Spawned {
    fn spawn(&self, task: Task) {
        self.task.set(Some(task));
    }
}

impl Connection {
    /// Runs `connect`, and takes over the I/O task that it spawns. `transport`, such as a tunnel, is kept alive for as
    /// long as the client crate uses its socket.
    pub(crate) async fn establish(
        connect: impl Future<Output = Result<Client, Error>>,
        transport: impl Send + 'static,
        mut route: Route,
        requested_at: BootTime,
    ) -> Result<Self, Error> {
        reactor::mark_started();
        let started = Instant::now();
        let mut connect = pin!(connect);
        // The client crate spawns its I/O task during the last poll. The executor hook intercepts that task.
        let (client, task) = poll_fn(|context| {
            let spawned = Spawned { task: Cell::new(None) };
            let _scope = spawns_core::enter(&spawned);
            connect.as_mut().poll(context).map_ok(|client| (client, spawned.task.take()))
        })
        .await?;
        let task = task.ok_or_else(|| Error::UnexpectedError("zookeeper-client spawned no I/O task".to_owned()))?;

        let disconnected = CancellationToken::new();
        let dropped = CancellationToken::new();
        tokio::spawn(drive(task, transport, client.clone(), disconnected.clone(), dropped.clone()));

        let last_response = Mutex::new(Instant::now());
        // Opening a session is a write, so later writes may take as long as this connect did. Add that time to the
        // stall timeout.
        route.stall_timeout = route.stall_timeout.map(|limit| limit + started.elapsed());
        Ok(Self { client, route, requested_at, last_response, disconnected, _dropped: dropped.drop_guard() })
    }

    /// Returns the session timeout that the server granted.
    pub(crate) fn timeout(&self) -> Duration {
        self.client.session_timeout()
    }

    /// Returns whether the server has no quorum and serves only reads.
    pub(crate) fn is_read_only(&self) -> bool {
        self.client.session().is_readonly()
    }

    pub(crate) fn is_connected(&self) -> bool {
        !self.disconnected.is_cancelled()
    }

    /// Resolves when the connection has failed or its session is closed.
    pub(crate) fn disconnected(&self) -> impl Future<Output = ()> + use<> {
        self.disconnected.clone().cancelled_owned()
    }

    /// Returns a guard that disconnects when it is dropped, unless it was disarmed. Disconnecting does not close the
    /// session.
    pub(crate) fn disconnect_on_drop(&self) -> DropGuard {
        self.disconnected.clone().drop_guard()
    }

    /// Waits for the response to a request on this connection.
    pub(crate) async fn response<T>(&self, request: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        tokio::select! {
            biased;
            response = request => {
                *lock(&self.last_response) = Instant::now();
                response
            }
            () = self.disconnected.cancelled() => Err(Error::ConnectionLoss),
            () = self.stalled() => {
                self.disconnected.cancel();
                Err(Error::ConnectionLoss)
            }
        }
    }

    /// Resolves when no response has arrived for the route's stall timeout. The timeout counts from the start of this
    /// call or from the last response, whichever is later.
    async fn stalled(&self) {
        let Some(limit) = self.route.stall_timeout else { return pending().await };
        let mut since = Instant::now();
        while since.elapsed() < limit {
            sleep_until(since + limit).await;
            since = since.max(*lock(&self.last_response));
        }
    }

    /// Sends a write that changes nothing. The write is sent by this call, before the returned future is polled.
    ///
    /// If the write succeeds, later reads see every write that completed before it. ZooKeeper's `sync` does not
    /// guarantee that, since it does not go through the quorum.
    pub(crate) fn barrier(&self) -> impl Future<Output = Result<(), Error>> {
        let deleted = self.client.delete(MISSING_PATH, None);
        async move {
            match deleted.await {
                Err(Error::NoNode) => Ok(()),
                result => result,
            }
        }
    }

    /// Fails unless this connection may read `root`, and create and delete its children. The transaction has no effect,
    /// because its last operation always fails. A missing root passes, since it has no locks.
    pub(crate) async fn check_permissions(&self, root: &str) -> lock_core::Result<()> {
        let child = format!("{root}/permission\u{a0}check");
        let transaction = async {
            let mut transaction = self.client.new_multi_writer();
            transaction.add_check_version(if root.is_empty() { "/" } else { root }, -1)?;
            transaction.add_create(&child, &[], &CreateMode::Persistent.with_acls(Acls::anyone_all()))?;
            transaction.add_delete(&child, None)?;
            transaction.add_delete(MISSING_PATH, None)?;
            Ok(transaction.commit().await?)
        };
        match self.response(transaction).await {
            Ok(_) | Err(Error::NoNode) => Ok(()),
            Err(error) => Err(classify(error)),
        }
    }

    /// Closes the session, and waits for the disconnect. After that, the connection no longer counts against
    /// `maxClientCnxns`.
    pub(crate) async fn close(self) {
        let closed = self.disconnected();
        drop(self);
        let _ = timeout(CLOSE_TIMEOUT, closed).await;
    }
}

/// Polls the client crate's I/O task until the first disconnect. After that, keeps the task alive without polling it,
/// until the `Connection` is dropped.
async fn drive(
    task: Task,
    _transport: impl Send,
    client: Client,
    disconnected: CancellationToken,
    dropped: CancellationToken,
) {
    let mut task = Box::into_pin(task.future);
    let disconnect_on_drop = disconnected.clone().drop_guard();
    let mut states = client.state_watcher();
    let connection_lost = async { while states.changed().await != SessionState::Disconnected {} };
    // The I/O task closes the session when it sees that the last `Client` is dropped. So once the `Connection` is
    // dropped, drop this remaining `Client` too, unless the session has to survive a disconnect.
    let close = async {
        dropped.cancelled().await;
        if !disconnected.is_cancelled() {
            drop(client);
        }
        pending().await
    };
    tokio::select! {
        biased;
        () = disconnected.cancelled() => {}
        () = connection_lost => {}
        () = close => {}
        () = &mut task => {}
    }

    drop(disconnect_on_drop);
    // The crate's pending requests and watches would panic if the task were dropped before them.
    dropped.cancelled().await;
}
