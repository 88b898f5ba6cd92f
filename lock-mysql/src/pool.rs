//! Runs statements on a few connections, in the order of their arrival.
//!
//! A free connection sends the waiting statements in one request, and each commits on its own. A task owns a busy
//! connection, so a cancelled call does not close it: the server may have no other to spare.
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::select;
use lock_core::internal::lock;
use lock_core::{Error, ErrorKind, Result, report_progress};
use lock_net::ConnectionLog;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use crate::abandoned::Abandoned;
use crate::connection::{Response, Row};
use crate::dial::{Dialer, Session};
use crate::error::{LOCK_WAIT_TIMEOUT, code, concerns_one_statement, invalid_response};
use crate::sql;

/// A resent read may double it, since all others may be dead.
const MAX_CONNECTIONS: usize = 4;
const MAX_BATCH: usize = 32;
const MAX_BATCH_BYTES: usize = 256 << 10;

/// How long statements wait before another connection is opened, and how long after that has failed.
const GROWTH_DELAY: Duration = Duration::from_millis(20);
const GROWTH_BACKOFF: Duration = Duration::from_secs(1);

/// How long a read waits before it is resent.
const HEDGE_DELAY: Duration = Duration::from_secs(1);

/// How long all connections but one may be idle.
const MAX_IDLE: Duration = Duration::from_secs(5);

struct Call {
    sql: String,
    max_connections: usize,
    timeout: Duration,
    /// Shared with the copy of a read. Once either has a response, the other would only occupy a connection.
    is_answered: Arc<AtomicBool>,
    reply: oneshot::Sender<Result<Response>>,
}

#[derive(Default)]
struct State {
    queue: VecDeque<Call>,
    /// The most recently used is last.
    idle: Vec<(Session, Instant)>,
    busy: usize,
    abandoned: Abandoned,
    is_connecting: bool,
    failed_at: Option<Instant>,
    /// A connection is closed if this changes while it is busy.
    generation: u64,
}

impl State {
    fn next_batch(&mut self) -> VecDeque<Call> {
        let mut bytes = 0;
        let fits = |call: &&Call| {
            bytes += call.sql.len();
            bytes <= MAX_BATCH_BYTES
        };
        let count = self.queue.iter().take(MAX_BATCH).take_while(fits).count();
        self.queue.drain(..count.max(1)).collect()
    }

    fn should_connect(&self) -> bool {
        self.queue.iter().any(|call| self.busy < call.max_connections)
            && (self.busy == 0 || self.failed_at.is_none_or(|at| at.elapsed() >= GROWTH_BACKOFF))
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

    /// Runs a statement at most once, and returns the number of rows that it has changed.
    pub(crate) async fn execute(self: &Arc<Self>, sql: &str) -> Result<u64> {
        Ok(self.call(sql, MAX_CONNECTIONS, &Arc::default()).await?.affected)
    }

    /// Runs a read, and resends it if its connection fails or is slow. Every lock operation starts with one.
    pub(crate) async fn query(self: &Arc<Self>, sql: &str) -> Result<Vec<Row>> {
        let is_answered = &Arc::default();
        let mut first = self.call(sql, MAX_CONNECTIONS, is_answered).boxed();
        let second = async {
            lock(&self.state).idle.clear();
            self.call(sql, MAX_CONNECTIONS * 2, is_answered).await
        };
        let response = match timeout(HEDGE_DELAY.min(self.dialer.timeouts.request() / 2), &mut first).await {
            Ok(Err(error)) if !error.had_no_effect() => second.await?,
            Ok(result) => result?,
            Err(_) => match select(first, second.boxed()).await.factor_first() {
                (Err(error), other) if !concerns_one_statement(&error) => other.await?,
                (result, _) => result?,
            },
        };
        Ok(response.rows)
    }

    pub(crate) fn is_connected(&self) -> bool {
        lock(&self.state).connections() > 0
    }

    /// Closes all connections, the busy ones after their responses.
    pub(crate) fn disconnect(&self) {
        let mut state = lock(&self.state);
        state.idle.clear();
        state.abandoned.sessions.clear();
        state.generation += 1;
    }

    async fn call(
        self: &Arc<Self>,
        sql: &str,
        max_connections: usize,
        is_answered: &Arc<AtomicBool>,
    ) -> Result<Response> {
        let (reply, response) = oneshot::channel();
        let timeout = self.dialer.timeouts.response();
        let call = Call { sql: sql.into(), max_connections, timeout, is_answered: Arc::clone(is_answered), reply };
        self.dispatch_after(|state| state.queue.push_back(call));
        let response = response.await.map_err(|_| Error::new(ErrorKind::Unavailable, "the request was aborted"))?;
        // A call also continues after some errors, such as that for a missing table.
        if response.as_ref().err().is_none_or(concerns_one_statement) {
            report_progress();
        }
        response
    }

    /// Changes the state, and starts the work that is now possible.
    fn dispatch_after(self: &Arc<Self>, change: impl FnOnce(&mut State)) {
        let mut state = lock(&self.state);
        change(&mut state);
        state.queue.retain(|call| !call.reply.is_closed() && !call.is_answered.load(Ordering::Relaxed));
        while !state.queue.is_empty()
            && let Some((mut session, _)) = state.idle.pop()
        {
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
        // mysql_common panics on some malformed handshakes.
        let result = std::panic::AssertUnwindSafe(dial).catch_unwind().await;
        let result = result.unwrap_or_else(|_| Err(invalid_response()));
        match &result {
            _ if self.is_connected() => {}
            Ok(session) => self.log.connected(&session.server),
            Err(error) => self.log.failed(error),
        }
        self.dispatch_after(|state| {
            state.is_connecting = false;
            state.failed_at = result.is_err().then(Instant::now);
            match result {
                Ok(session) => {
                    state.abandoned.last_connect = Some(Instant::now());
                    state.idle.push((session, Instant::now()));
                    if state.connections() > 1 {
                        tokio::spawn(shrink(Arc::downgrade(&self), state.connections() - 1));
                    }
                }
                Err(error) if state.busy == 0 => fail(&mut state.queue, &error.without_effect()),
                Err(_) => {}
            }
        });
    }

    async fn serve(self: Arc<Self>, mut session: Session, mut calls: VecDeque<Call>, generation: u64) {
        let limit = calls.iter().map(|call| call.timeout).max().unwrap_or_default();
        let timed_out = |_| Err(Error::new(ErrorKind::Unavailable, format!("no response within {limit:?}")));
        let mut responses = Vec::new();
        let result = timeout(limit, exchange(&mut session, &calls, &mut responses)).await;
        let is_pending = result.is_err();
        let finished = Vec::from_iter(calls.drain(..responses.len()));
        finished.iter().for_each(|call| call.is_answered.store(true, Ordering::Relaxed));
        let result = result.unwrap_or_else(timed_out).map_err(|error| error.in_context(&session.server));
        let errors = responses.iter().filter_map(|response| response.as_ref().err());
        let is_blocked = errors.filter_map(code).any(|code| code == LOCK_WAIT_TIMEOUT);
        let changes_member = is_blocked && self.dialer.avoid(&session);
        self.dispatch_after(|state| {
            state.busy -= 1;
            if changes_member {
                state.idle.clear();
                state.generation += 1;
            }
            if responses.iter().flatten().any(|response| response.affected > 0) {
                state.abandoned.sessions.clear();
            }
            match result {
                Ok(()) if state.generation == generation => state.idle.push((session, Instant::now())),
                Ok(()) => {}
                Err(error) => {
                    state.idle.clear();
                    state.abandoned.sessions.extend(is_pending.then(|| (session, Instant::now())));
                    fail(&mut calls, &error);
                }
            }
            calls.into_iter().rev().for_each(|skipped| state.queue.push_front(skipped));
        });
        finished.into_iter().zip(responses).for_each(|(call, response)| _ = call.reply.send(response));
    }
}

/// Collects a response for each statement that the server has run. Fails if the connection is no longer usable.
async fn exchange(session: &mut Session, calls: &VecDeque<Call>, responses: &mut Vec<Result<Response>>) -> Result<()> {
    let text = |call: &Call| if session.logs_statements { sql::replicable(&call.sql) } else { call.sql.clone() };
    session.connection.request(&Vec::from_iter(calls.iter().map(text))).await?;
    while responses.len() < calls.len() && responses.last().is_none_or(Result::is_ok) {
        match session.connection.response().await {
            Err(error) if !concerns_one_statement(&error) => return Err(error),
            response => responses.push(response.map_err(|error| error.without_effect().in_context(&session.server))),
        }
    }
    Ok(())
}

fn fail(calls: &mut VecDeque<Call>, error: &Error) {
    calls.drain(..).for_each(|call| _ = call.reply.send(Err(error.clone())));
}

/// Closes idle connections until only `target` connections are left.
async fn shrink(pool: Weak<Pool>, target: usize) {
    loop {
        sleep(MAX_IDLE).await;
        let Some(pool) = pool.upgrade() else { return };
        let mut state = lock(&pool.state);
        while state.connections() > 1 && state.idle.first().is_some_and(|(_, since)| since.elapsed() >= MAX_IDLE) {
            state.idle.remove(0);
        }
        if state.connections() <= target {
            return;
        }
    }
}
