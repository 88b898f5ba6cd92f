//! The gates of busy locks. A gate is a named lock of the server. MySQL does not guarantee the order in
//! which its waiters are served, but each wait has a limit.
//!
//! A waiting `GET_LOCK` occupies its connection, so each gate has its own. A client uses no gate after any error, nor
//! on a server that is short of connections.
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use lock_core::LockName;
use lock_core::internal::lock;
use lock_record::GateState;
use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout};

use crate::pool::Pool;
use crate::session::Session;
use crate::sql;
use crate::variables::Variables;

/// How many gates, and so additional connections, a client has at most.
const MAX_GATES: usize = 2;

/// How long a claim waits at a gate before it continues without it.
const MAX_WAIT: Duration = Duration::from_secs(10);

/// How long a claim that has passed a gate keeps the others out.
const MAX_HOLD: Duration = Duration::from_secs(1);

/// How long an unused gate keeps its connection.
const MAX_IDLE: Duration = Duration::from_secs(3);

/// How long a client uses no gate after one has failed.
const SUSPENSION: Duration = Duration::from_secs(60);

/// With this timeout, the server disconnects a client that is paused or partitioned, which frees its gate.
const SETUP: [&str; 3] = [
    "SET SESSION wait_timeout = 5",
    "SHOW SESSION VARIABLES WHERE Variable_name IN ('max_connections', 'max_user_connections')",
    "SHOW GLOBAL STATUS LIKE 'Threads_connected'",
];

/// Reports to one claim where it is. It is closed when the claim leaves.
type Member = watch::Sender<GateState>;

#[derive(Default)]
pub(crate) struct Gates {
    running: Mutex<HashMap<LockName, Gate>>,
    suspended_until: Arc<Mutex<Option<Instant>>>,
}

/// The task that serves the client's claims for one lock, one after the other.
struct Gate {
    members: mpsc::Sender<Member>,
    task: AbortHandle,
}

impl Drop for Gate {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Gates {
    pub(crate) fn join(&self, pool: &Arc<Pool>, name: &LockName) -> Option<watch::Receiver<GateState>> {
        if lock(&self.suspended_until).is_some_and(|until| Instant::now() < until) {
            return None;
        }
        let mut running = lock(&self.running);
        running.retain(|_, gate| !gate.members.is_closed());
        if running.len() >= MAX_GATES && !running.contains_key(name) {
            return None;
        }
        let gate = running.entry(name.clone()).or_insert_with(|| self.start(Arc::clone(pool), name));
        let (member, state) = watch::channel(GateState::Joining);
        gate.members.try_send(member).ok()?;
        Some(state)
    }

    pub(crate) fn close(&self) {
        lock(&self.running).clear();
    }

    fn start(&self, pool: Arc<Pool>, name: &LockName) -> Gate {
        let (members, mut arrivals) = mpsc::channel(1);
        let gate = sql::gate(name);
        let suspended_until = Arc::clone(&self.suspended_until);
        let task = tokio::spawn(async move {
            // mysql_common panics on some malformed handshakes.
            let served = std::panic::AssertUnwindSafe(serve(&pool, gate, &mut arrivals)).catch_unwind().await;
            if !matches!(served, Ok(Some(()))) {
                *lock(&suspended_until) = Some(Instant::now() + SUSPENSION);
            }
        });
        Gate { members, task: task.abort_handle() }
    }
}

/// Serves claims until none has arrived for a while. Returns `None` if the gate cannot be used.
async fn serve(pool: &Pool, gate: String, arrivals: &mut mpsc::Receiver<Member>) -> Option<()> {
    let timeout_of_request = pool.dialer.timeouts.request();
    let mut session = pool.dialer.dial().await.ok()?;
    let settings = timeout(timeout_of_request, session.connection.query(&SETUP.map(String::from))).await.ok()?.ok()?;
    // Each member of a cluster has its own named locks.
    if session.is_in_cluster || !has_spare_connections(&Variables::new(&settings)) {
        return None;
    }

    let mut connection = GateConnection { session, gate, timeout_of_request };
    while let Ok(Some(mut member)) = timeout(MAX_IDLE, arrivals.recv()).await {
        if !connection.enter(Duration::ZERO).await? {
            let has_entered = tokio::select! {
                has_entered = connection.enter(MAX_WAIT) => has_entered?,
                () = pass_place_on(&mut member, arrivals) => return Some(()),
            };
            if !has_entered {
                continue;
            }
        }
        member.send_replace(GateState::Open);
        let _ = timeout(MAX_HOLD, member.closed()).await;
        connection.leave().await?;
    }
    Some(())
}

/// Gives the place of a claim that has left to the client's next claim. Cancelling the statement instead would need a
/// new connection. Returns only if the client is closed.
async fn pass_place_on(member: &mut Member, arrivals: &mut mpsc::Receiver<Member>) {
    loop {
        member.send_replace(GateState::Closed);
        member.closed().await;
        let Some(next) = arrivals.recv().await else { return };
        *member = next;
    }
}

/// Returns whether at most half of the server's connections are in use. If the account has its own limit, the server
/// does not show how much of it is left.
fn has_spare_connections(variables: &Variables) -> bool {
    let number = |name| variables.get(name).parse::<u64>();
    match (number("Threads_connected"), number("max_connections")) {
        (Ok(open), Ok(limit)) => open <= limit / 2 && !variables.is_on("max_user_connections"),
        _ => false,
    }
}

/// All methods return `None` after an error. The connection must then be dropped.
struct GateConnection {
    session: Session,
    /// The SQL expression for the name of the gate.
    gate: String,
    timeout_of_request: Duration,
}

impl GateConnection {
    /// Returns whether the gate has opened within `wait`.
    async fn enter(&mut self, wait: Duration) -> Option<bool> {
        self.select(format!("GET_LOCK({}, {})", self.gate, wait.as_secs()), wait).await
    }

    async fn leave(&mut self) -> Option<()> {
        // Behind a proxy, this statement may run on another connection than `GET_LOCK` did.
        let was_held = self.select(format!("RELEASE_LOCK({})", self.gate), Duration::ZERO).await?;
        was_held.then_some(())
    }

    async fn select(&mut self, function: String, wait: Duration) -> Option<bool> {
        let statement = [format!("SELECT {function}")];
        let rows =
            timeout(wait + self.timeout_of_request, self.session.connection.query(&statement)).await.ok()?.ok()?;
        match rows.first()?.first()?.as_slice() {
            b"0" => Some(false),
            b"1" => Some(true),
            _ => None,
        }
    }
}
