//! Sends the requests of all tasks over one session. Operations that arrive while a request is in flight are batched
//! into the next request, and so share one commit.
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::CallScope;
use lock_core::{Error, Result};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use tokio_postgres::Row;

use crate::dial::Dialer;
use crate::install::Installer;
use crate::operation::{Operation, Outcome, Status, call, outcomes};
use crate::session::{Session, SessionStatus};
use crate::statement::Statement;
use crate::watermark_batch::{self, Raise};

/// The maximum number of operations in one transaction. It is limited because a transaction blocks other clients on all
/// its stripes until it commits.
const MAX_BATCH: usize = 256;

/// How often a client that acquires locks deletes expired rows.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) type Reply<T> = oneshot::Sender<Result<T>>;

/// The queue of a worker. Once the queue is dropped, the worker finishes its jobs and closes its connection.
pub(crate) type Queue = mpsc::UnboundedSender<Request>;

pub(crate) struct Request {
    pub(crate) job: Job,
    pub(crate) scope: CallScope,
}

pub(crate) enum Job {
    Operation(Operation, Reply<Outcome>),
    Query(Statement, Reply<Vec<Row>>),
    Watermark(Raise, Reply<u64>),
}

/// An operation in a batch.
struct Member {
    operation: Operation,
    reply: Reply<Outcome>,
    scope: CallScope,
}

/// Which jobs a worker sends next.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    Extensions,
    Others,
}

/// What a worker reports about itself.
#[derive(Clone, Default)]
pub(crate) struct WorkerStatus {
    pub(crate) session: SessionStatus,
    /// Whether the worker is executing anything other than a batch of extensions. Such a request may be waiting for
    /// other clients' transactions.
    pub(crate) is_busy: watch::Sender<bool>,
}

pub(crate) struct Worker {
    dialer: Arc<Dialer>,
    installer: Arc<Installer>,
    session: Session,
    is_busy: watch::Sender<bool>,
    /// Extensions have their own batches, which lock no stripe.
    extensions: VecDeque<Request>,
    others: VecDeque<Request>,
    next_sweep: Instant,
}

impl Job {
    fn is_cancelled(&self) -> bool {
        match self {
            Self::Operation(_, reply) => reply.is_closed(),
            Self::Query(_, reply) => reply.is_closed(),
            Self::Watermark(_, reply) => reply.is_closed(),
        }
    }

    fn fail(self, error: Error) {
        match self {
            Self::Operation(_, reply) => respond(reply, Err(error)),
            Self::Query(_, reply) => respond(reply, Err(error)),
            Self::Watermark(_, reply) => respond(reply, Err(error)),
        }
    }
}

impl Worker {
    pub(crate) fn start(dialer: &Arc<Dialer>, installer: &Arc<Installer>, status: WorkerStatus) -> Queue {
        let (sender, receiver) = mpsc::unbounded_channel();
        let worker = Self {
            dialer: Arc::clone(dialer),
            installer: Arc::clone(installer),
            session: Session::new(Arc::clone(dialer), status.session),
            is_busy: status.is_busy,
            extensions: VecDeque::new(),
            others: VecDeque::new(),
            next_sweep: Instant::now(),
        };
        dialer.tasks.spawn(worker.run(receiver));
        sender
    }

    async fn run(mut self, mut queue: mpsc::UnboundedReceiver<Request>) {
        let mut previous_turn = Turn::Others;
        loop {
            if self.extensions.is_empty() && self.others.is_empty() {
                let Some(request) = queue.recv().await else { return };
                self.push(request);
            }

            // Connect before choosing the jobs, so that a job that is cancelled during the connect is not sent.
            let connected = self.session.connect().await;
            while let Ok(request) = queue.try_recv() {
                self.push(request);
            }
            if let Err(error) = connected {
                for request in self.extensions.drain(..).chain(self.others.drain(..)) {
                    request.job.fail(error.clone());
                }
                continue;
            }

            let turn = self.turn_after(previous_turn);
            // Jobs that have waited for a batch of extensions get a batch of twice the size. Otherwise the extensions
            // of a few held locks could take every second round trip, and halve the throughput of a client with a high
            // latency.
            let has_waited = previous_turn == Turn::Extensions && turn == Turn::Others;
            let max_batch = if has_waited { 2 * MAX_BATCH } else { MAX_BATCH };
            self.set_busy(turn == Turn::Others);
            self.send_next(turn, max_batch).await;
            self.set_busy(false);
            previous_turn = turn;
        }
    }

    /// Extensions and other jobs take turns, so that neither can starve.
    fn turn_after(&self, previous: Turn) -> Turn {
        if self.others.is_empty() {
            return Turn::Extensions;
        }
        if self.extensions.is_empty() {
            return Turn::Others;
        }
        match previous {
            Turn::Extensions => Turn::Others,
            Turn::Others => Turn::Extensions,
        }
    }

    /// Updates `is_busy`, and notifies its receivers only if the value changes. The receivers are the overdue
    /// extensions, of which there can be thousands.
    fn set_busy(&self, is_busy: bool) {
        self.is_busy.send_if_modified(|current| {
            let has_changed = *current != is_busy;
            *current = is_busy;
            has_changed
        });
    }

    fn push(&mut self, request: Request) {
        let is_extension = matches!(&request.job, Job::Operation(operation, _) if operation.is_extension());
        if is_extension { self.extensions.push_back(request) } else { self.others.push_back(request) }
    }

    /// Sends one request. The job at the front of this turn's queue decides what the request contains.
    ///
    /// A query is sent alone. An operation is batched with the other operations up to the next query. A watermark read
    /// is batched with the other watermark reads, and a watermark write with the other writes.
    async fn send_next(&mut self, turn: Turn, max_batch: usize) {
        let jobs = match turn {
            Turn::Extensions => &mut self.extensions,
            Turn::Others => &mut self.others,
        };
        if let Some(Request { job: Job::Watermark(first, _), .. }) = jobs.front() {
            let is_read = first.is_read();
            return self.send_watermarks(is_read).await;
        }

        let mut batch = Vec::new();
        // Operations may overtake watermark jobs. The watermark jobs are set aside here, and are put back at the front
        // of the queue afterwards.
        let mut watermarks = Vec::new();
        while batch.len() < max_batch
            && let Some(Request { job, scope }) = jobs.pop_front()
        {
            match job {
                job if job.is_cancelled() => {}
                Job::Operation(operation, reply) => batch.push(Member { operation, reply, scope }),
                job @ Job::Watermark(..) => watermarks.push(Request { job, scope }),
                Job::Query(statement, reply) if batch.is_empty() && watermarks.is_empty() => {
                    let result = scope.run(self.query(&statement)).await;
                    respond(reply, result);
                    return;
                }
                // A query that is not the first job ends the batch.
                job @ Job::Query(..) => {
                    jobs.push_front(Request { job, scope });
                    break;
                }
            }
        }
        for request in watermarks.into_iter().rev() {
            jobs.push_front(request);
        }

        if !batch.is_empty() {
            self.send_batch(batch).await;
        }
    }

    /// Sends a batch of the queued watermark reads if `is_read` is `true`, and otherwise a batch of the queued writes.
    /// All other jobs stay in the queue.
    async fn send_watermarks(&mut self, is_read: bool) {
        let mut raises = Vec::new();
        let mut replies = Vec::new();
        let mut scopes = Vec::new();
        for Request { job, scope } in std::mem::take(&mut self.others) {
            match job {
                job if job.is_cancelled() => {}
                Job::Watermark(raise, reply) if raise.is_read() == is_read && raises.len() < MAX_BATCH => {
                    raises.push(raise);
                    replies.push(reply);
                    scopes.push(scope);
                }
                job => self.others.push_back(Request { job, scope }),
            }
        }
        if raises.is_empty() {
            return;
        }

        let statement = watermark_batch::statement(&self.dialer, &raises);
        let rows = CallScope::from_iter(&scopes).run(self.session.execute(&statement)).await;
        match rows.and_then(|rows| watermark_batch::values(&rows, &raises)) {
            Ok(values) => {
                for (reply, value) in replies.into_iter().zip(values) {
                    respond(reply, Ok(value));
                }
            }
            Err(error) => fail_all(replies, &error),
        }
    }

    async fn query(&mut self, statement: &Statement) -> Result<Vec<Row>> {
        if statement.creates_schema {
            self.installer.write_watermark(&mut self.session, statement).await
        } else {
            self.session.execute(statement).await
        }
    }

    async fn send_batch(&mut self, mut batch: Vec<Member>) {
        batch.sort_by_key(|member| member.operation.stripe);
        let scope = CallScope::from_iter(batch.iter().map(|member| &member.scope));
        let (operations, replies): (Vec<_>, Vec<_>) =
            batch.into_iter().map(|member| (member.operation, member.reply)).unzip();
        let outcomes = match scope.clone().run(self.execute(&operations)).await {
            Ok(outcomes) => outcomes,
            Err(error) => {
                fail_all(replies, &error);
                return;
            }
        };

        for ((operation, reply), outcome) in operations.into_iter().zip(replies).zip(outcomes) {
            // The server always waits for the commit of a grant or an extension.
            if outcome.status == Status::Succeeded && (operation.is_acquire() || operation.is_extension()) {
                self.session.record_commit();
            }
            // The procedure skips an extension whose row is locked. Queue such an extension again.
            if outcome.status == Status::RowIsLocked {
                self.extensions.push_back(Request { job: Job::Operation(operation, reply), scope: scope.clone() });
            } else {
                respond(reply, Ok(outcome));
            }
        }
    }

    async fn execute(&mut self, operations: &[Operation]) -> Result<Vec<Outcome>> {
        let should_sweep = Instant::now() >= self.next_sweep && operations.iter().any(Operation::is_acquire);
        if should_sweep {
            self.next_sweep = Instant::now() + SWEEP_INTERVAL;
        }

        let resends_before = self.session.resends();
        let statement = call(operations, should_sweep, self.dialer.timeouts.request());
        let response = self.installer.call(&mut self.session, statement).await;
        let was_resent = self.session.resends() != resends_before;

        let result = match response {
            Ok(Some(rows)) => outcomes(&rows, operations.len(), was_resent),
            // The schema does not exist, and none of the operations creates it.
            Ok(None) => Ok(operations.iter().map(Operation::outcome_without_schema).collect()),
            Err(error) => Err(error),
        };
        if was_resent { result.map_err(Error::with_possible_effect) } else { result }
    }
}

/// Sends the result of a job, unless its caller was cancelled.
fn respond<T>(reply: Reply<T>, result: Result<T>) {
    let _ = reply.send(result);
}

fn fail_all<T>(replies: Vec<Reply<T>>, error: &Error) {
    for reply in replies {
        respond(reply, Err(error.clone()));
    }
}
