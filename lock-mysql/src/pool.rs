//! Runs statements on a few connections, in the order of their arrival.
//!
//! A free connection sends the waiting statements in one request, and each statement commits on its own.
//!
//! A busy connection is owned by a separate task, so cancelling a call does not close the connection. That matters
//! because a server at its connection limit would refuse a replacement.
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use lock_core::internal::{CallScope, lock};
use lock_core::{Error, ErrorKind, Result, report_progress};
use lock_net::{ConnectionLog, first_success};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use crate::abandoned::{Abandoned, Access};
use crate::connection::{Response, Row};
use crate::dial::Dialer;
use crate::error::{LOCK_WAIT_TIMEOUT, code, concerns_one_statement, invalid_response};
use crate::session::{ParkedSession, Session};
use crate::sql;

/// All clients of a server share its `max_connections`, which is 151 by default.
const MAX_CONNECTIONS: usize = 4;

/// The higher limit for a resent read. It may need a new connection, since all existing ones may be dead.
const MAX_CONNECTIONS_FOR_RESEND: usize = MAX_CONNECTIONS * 2;

const MAX_BATCH: usize = 32;
const MAX_BATCH_BYTES: usize = 256 << 10;

/// How many statements can be in flight.
pub(crate) const MAX_STATEMENTS: usize = MAX_CONNECTIONS * MAX_BATCH;

/// How long statements wait before another connection is opened.
const GROWTH_DELAY: Duration = Duration::from_millis(20);

/// After a connection attempt has failed, how long the pool waits before it tries to add a connection again.
const GROWTH_BACKOFF: Duration = Duration::from_secs(1);

/// How long a read waits before it is resent.
const HEDGE_DELAY: Duration = Duration::from_secs(1);

/// How long a connection may be idle before it is closed. The pool's last connection stays open.
const MAX_IDLE: Duration = Duration::from_secs(5);

struct Call {
    sql: String,
    access: Access,
    max_connections: usize,
    timeout: Duration,
    scope: CallScope,
    /// Shared between a read and its resent copy. Once either has a response, the other is removed from the queue,
    /// since it would only occupy a connection.
    has_response: Arc<AtomicBool>,
    reply: oneshot::Sender<Result<Response>>,
}

#[derive(Default)]
struct State {
    queue: VecDeque<Call>,
    /// The idle connections. The most recently used one is last.
    idle: Vec<ParkedSession>,
    busy: usize,
    abandoned: Abandoned,
    is_connecting: bool,
    failed_at: Option<Instant>,
    /// Incremented to retire the busy connections. If it changes while a connection is busy, that connection is closed
    /// instead of returned to `idle`.
    generation: u64,
}

impl State {
    /// Removes the calls for one request from the queue. The first call is always included, even if it exceeds
    /// `MAX_BATCH_BYTES`.
    fn next_batch(&mut self) -> VecDeque<Call> {
        let mut bytes = 0;
        let mut count = 0;
        for call in self.queue.iter().take(MAX_BATCH) {
            bytes += call.sql.len();
            if bytes > MAX_BATCH_BYTES {
                break;
            }
            count += 1;
        }
        self.queue.drain(..count.max(1)).collect()
    }

    fn should_connect(&self) -> bool {
        let is_wanted = self.queue.iter().any(|call| self.busy < call.max_connections);
        is_wanted && !self.is_backing_off()
    }

    /// A failed connection attempt delays the next one only while another connection is working on the queue.
    fn is_backing_off(&self) -> bool {
        self.busy > 0 && self.failed_at.is_some_and(|at| at.elapsed() < GROWTH_BACKOFF)
    }

    fn connections(&self) -> usize {
        self.busy + self.idle.len()
    }
}

pub(crate) struct Pool {
    pub(crate) dialer: Dialer,
    state: Mutex<State>,
    log: ConnectionLog,
}

impl Pool {
    pub(crate) fn new(dialer: Dialer) -> Arc<Self> {
        Arc::new(Self { dialer, state: Mutex::default(), log: ConnectionLog::default() })
    }

    /// Runs a statement at most once.
    pub(crate) async fn execute(self: &Arc<Self>, sql: &str) -> Result<Response> {
        self.call(sql, Access::Write, MAX_CONNECTIONS, &Arc::default()).await
    }

    /// Runs a read, and resends it if its connection fails or is slow. Every lock operation starts with a read.
    pub(crate) async fn query(self: &Arc<Self>, sql: &str) -> Result<Vec<Row>> {
        let has_response = &Arc::default();
        let send = |max_connections| async move {
            match self.call(sql, Access::Read, max_connections, has_response).await {
                // The connection has failed during the request, so the other copy may still succeed.
                Err(error) if !error.had_no_effect() => Err(error),
                final_result => Ok(final_result),
            }
        };
        let resend = async {
            lock(&self.state).idle.clear();
            send(MAX_CONNECTIONS_FOR_RESEND).await
        };
        let delay = HEDGE_DELAY.min(self.dialer.timeouts.request() / 2);
        let raced = first_success(vec![send(MAX_CONNECTIONS).boxed(), resend.boxed()], delay).await;
        let response = raced.unwrap_or_else(|mut errors| Err(errors.pop().expect("both copies have failed")))?;
        Ok(response.rows)
    }

    pub(crate) fn is_connected(&self) -> bool {
        lock(&self.state).connections() > 0
    }

    /// Closes all connections. A busy connection is closed once its responses have arrived.
    pub(crate) fn disconnect(&self) {
        let mut state = lock(&self.state);
        state.idle.clear();
        state.abandoned.forget(Access::Write);
        state.generation += 1;
    }

    async fn call(
        self: &Arc<Self>,
        sql: &str,
        access: Access,
        max_connections: usize,
        has_response: &Arc<AtomicBool>,
    ) -> Result<Response> {
        let (reply, receiver) = oneshot::channel();
        let timeout = self.dialer.timeouts.response();
        let has_response = Arc::clone(has_response);
        let scope = CallScope::current();
        let call = Call { sql: sql.into(), access, max_connections, timeout, scope, has_response, reply };
        self.dispatch_after(|state| state.queue.push_back(call));
        let response = receiver.await.map_err(|_| Error::new(ErrorKind::Unavailable, "the request was aborted"))?;
        let is_progress = match &response {
            Ok(_) => true,
            // Some errors count as progress too, because the lock operation continues after them. An example is the
            // error for a missing table.
            Err(error) => concerns_one_statement(error),
        };
        if is_progress {
            report_progress();
        }
        response
    }

    /// Changes the state, and starts the work that is now possible.
    fn dispatch_after(self: &Arc<Self>, change: impl FnOnce(&mut State)) {
        let mut state = lock(&self.state);
        change(&mut state);
        state.queue.retain(|call| !call.reply.is_closed() && !call.has_response.load(Ordering::Relaxed));
        while !state.queue.is_empty() {
            let Some(ParkedSession { mut session, .. }) = state.idle.pop() else { break };
            if session.connection.is_quiet() {
                state.busy += 1;
                tokio::spawn(Arc::clone(self).serve(session, state.next_batch(), state.generation));
            }
        }
        if !state.is_connecting && state.should_connect() {
            state.is_connecting = true;
            tokio::spawn(Arc::clone(self).connect());
        }
    }

    async fn connect(self: Arc<Self>) {
        if self.is_connected() {
            sleep(GROWTH_DELAY).await;
            if !lock(&self.state).should_connect() {
                return self.dispatch_after(|state| state.is_connecting = false);
            }
        }

        let dial = async {
            lock(&self.state).abandoned.admit()?;
            self.dialer.dial().await
        };
        // mysql_common panics on some malformed handshakes, so convert a panic to an error.
        let result = std::panic::AssertUnwindSafe(dial).catch_unwind().await;
        let result = result.unwrap_or_else(|_| Err(invalid_response()));
        if !self.is_connected() {
            match &result {
                Ok(session) => self.log.connected(&session.server),
                Err(error) => self.log.failed(error),
            }
        }

        self.dispatch_after(|state| {
            state.is_connecting = false;
            match result {
                Ok(session) => {
                    state.failed_at = None;
                    state.abandoned.last_connect = Some(Instant::now());
                    state.idle.push(ParkedSession::new(session));
                    if state.connections() > 1 {
                        tokio::spawn(shrink(Arc::downgrade(&self), state.connections() - 1));
                    }
                }
                Err(error) => {
                    state.failed_at = Some(Instant::now());
                    // Fail the waiting calls only if no connection is busy, since a busy one will serve them later.
                    if state.busy == 0 {
                        fail(&mut state.queue, &error.without_effect());
                    }
                }
            }
        });
    }

    /// Runs one batch of calls, and returns the connection to the pool if it is still usable.
    async fn serve(self: Arc<Self>, mut session: Session, mut calls: VecDeque<Call>, generation: u64) {
        // The calls may have waited for the response to an earlier request, or for a new connection.
        calls.iter().for_each(|call| call.scope.report_progress());
        let limit = calls.iter().map(|call| call.timeout).max().unwrap_or_default();
        let timeout_error = |_| Err(Error::new(ErrorKind::Unavailable, format!("no response within {limit:?}")));
        let mut responses = Vec::new();
        let timed_result = timeout(limit, exchange(&mut session, &calls, &mut responses)).await;
        let has_timed_out = timed_result.is_err();
        // From here on, `calls` has only the calls without a response.
        let finished = Vec::from_iter(calls.drain(..responses.len()));
        for call in &finished {
            call.has_response.store(true, Ordering::Relaxed);
        }
        let result = timed_result.unwrap_or_else(timeout_error).map_err(|error| error.in_context(&session.server));

        let switches_cluster_member = responses.iter().any(was_blocked) && self.dialer.has_other_members(&session);
        if switches_cluster_member {
            self.dialer.avoid(&session);
        }
        self.dispatch_after(|state| {
            state.busy -= 1;
            if switches_cluster_member {
                state.idle.clear();
                state.generation += 1;
            }
            if responses.iter().any(has_changed_rows) {
                state.abandoned.forget(Access::Write);
            } else if responses.iter().any(Result::is_ok) {
                state.abandoned.forget(Access::Read);
            }
            match result {
                Ok(()) if state.generation == generation => state.idle.push(ParkedSession::new(session)),
                // The connection was retired while it was busy, so it is dropped.
                Ok(()) => {}
                Err(error) => {
                    state.idle.clear();
                    if has_timed_out {
                        let access = calls.iter().map(|call| call.access).max();
                        state.abandoned.add(session, access.unwrap_or(Access::Write));
                    } else {
                        drop(session);
                    }
                    fail(&mut calls, &error);
                }
            }
            // The server has skipped the statements after one that failed. Return their calls to the front of the
            // queue, in their original order.
            for skipped in calls.into_iter().rev() {
                state.queue.push_front(skipped);
            }
        });

        for (call, response) in finished.into_iter().zip(responses) {
            let _ = call.reply.send(response);
        }
    }
}

fn was_blocked(response: &Result<Response>) -> bool {
    response.as_ref().is_err_and(|error| code(error) == Some(LOCK_WAIT_TIMEOUT))
}

fn has_changed_rows(response: &Result<Response>) -> bool {
    response.as_ref().is_ok_and(|response| response.affected > 0)
}

/// Collects a response for each statement that the server has run. Fails if the connection is no longer usable.
async fn exchange(session: &mut Session, calls: &VecDeque<Call>, responses: &mut Vec<Result<Response>>) -> Result<()> {
    let text = |call: &Call| if session.logs_statements { sql::replicable(&call.sql) } else { call.sql.clone() };
    session.connection.request(&Vec::from_iter(calls.iter().map(text))).await?;
    for _ in calls {
        match session.connection.response().await {
            Ok(response) => responses.push(Ok(response)),
            Err(error) if concerns_one_statement(&error) => {
                responses.push(Err(error.without_effect().in_context(&session.server)));
                break;
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

fn fail(calls: &mut VecDeque<Call>, error: &Error) {
    for call in calls.drain(..) {
        let _ = call.reply.send(Err(error.clone()));
    }
}

/// Closes idle connections until only `target` connections are left.
async fn shrink(pool: Weak<Pool>, target: usize) {
    loop {
        sleep(MAX_IDLE).await;
        let Some(pool) = pool.upgrade() else { return };
        let mut state = lock(&pool.state);
        while state.connections() > 1 && state.idle.first().is_some_and(|oldest| oldest.since.elapsed() >= MAX_IDLE) {
            state.idle.remove(0);
        }
        if state.connections() <= target {
            return;
        }
    }
}
