//! Sends the requests of all tasks over one session. Operations that arrive during a request share the next one, and
//! so share its commit.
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

/// The most operations in one transaction, which blocks other clients on their stripes until it commits. After a
/// turn of the extensions it is twice that, or a few held locks would cost a distant client half of its throughput.
const MAX_BATCH: usize = 256;

/// How often a client that acquires locks deletes expired rows.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) type Reply<T> = oneshot::Sender<Result<T>>;

/// The queue of a worker. Once it is dropped, the worker finishes its jobs and closes its connection.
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

/// What a worker reports about itself.
#[derive(Clone, Default)]
pub(crate) struct WorkerStatus {
    pub(crate) session: SessionStatus,
    /// Whether a request is in flight that is not for extensions. It may be waiting for other clients.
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
            Self::Operation(_, reply) => drop(reply.send(Err(error))),
            Self::Query(_, reply) => drop(reply.send(Err(error))),
            Self::Watermark(_, reply) => drop(reply.send(Err(error))),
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

    /// Extensions and other jobs take turns, so that neither can starve.
    async fn run(mut self, mut queue: mpsc::UnboundedReceiver<Request>) {
        let mut has_extended = false;
        loop {
            if self.extensions.is_empty() && self.others.is_empty() {
                let Some(request) = queue.recv().await else { return };
                self.push(request);
            }
            // Connecting comes first, so that a job that is cancelled meanwhile is not sent.
            let connected = self.session.connect().await;
            while let Ok(request) = queue.try_recv() {
                self.push(request);
            }
            if let Err(error) = connected {
                self.extensions.drain(..).chain(self.others.drain(..)).for_each(|it| it.job.fail(error.clone()));
                continue;
            }
            let max_batch = if has_extended && !self.others.is_empty() { 2 * MAX_BATCH } else { MAX_BATCH };
            has_extended = self.others.is_empty() || !(has_extended || self.extensions.is_empty());
            self.set_busy(!has_extended);
            self.send_next(has_extended, max_batch).await;
            self.set_busy(false);
        }
    }

    /// Only a change wakes the overdue extensions, of which there can be thousands.
    fn set_busy(&self, is_busy: bool) {
        self.is_busy.send_if_modified(|current| std::mem::replace(current, is_busy) != is_busy);
    }

    fn push(&mut self, request: Request) {
        let is_extension = matches!(&request.job, Job::Operation(operation, _) if operation.is_extension());
        if is_extension { self.extensions.push_back(request) } else { self.others.push_back(request) }
    }

    /// Sends the first query, the operations up to the next query, or all reads or all writes of watermarks.
    async fn send_next(&mut self, extends: bool, max_batch: usize) {
        let jobs = if extends { &mut self.extensions } else { &mut self.others };
        if let Some(Request { job: Job::Watermark(first, _), .. }) = jobs.front() {
            let is_read = first.to == 0;
            return self.send_watermarks(is_read).await;
        }
        let mut batch = Vec::new();
        let mut watermarks = Vec::new();
        while batch.len() < max_batch
            && let Some(Request { job, scope }) = jobs.pop_front()
        {
            match job {
                job if job.is_cancelled() => {}
                Job::Operation(operation, reply) => batch.push(Member { operation, reply, scope }),
                job @ Job::Watermark(..) => watermarks.push(Request { job, scope }),
                Job::Query(statement, reply) if batch.is_empty() && watermarks.is_empty() => {
                    return drop(reply.send(scope.run(self.query(&statement)).await));
                }
                job => {
                    jobs.push_front(Request { job, scope });
                    break;
                }
            }
        }
        watermarks.into_iter().rev().for_each(|request| jobs.push_front(request));
        if !batch.is_empty() {
            self.send_batch(batch).await;
        }
    }

    async fn send_watermarks(&mut self, is_read: bool) {
        let mut raises = Vec::new();
        let mut replies = Vec::new();
        let mut scopes = Vec::new();
        for Request { job, scope } in std::mem::take(&mut self.others) {
            match job {
                job if job.is_cancelled() => {}
                Job::Watermark(raise, reply) if (raise.to == 0) == is_read && raises.len() < MAX_BATCH => {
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
            Ok(values) => replies.into_iter().zip(values).for_each(|(reply, value)| drop(reply.send(Ok(value)))),
            Err(error) => replies.into_iter().for_each(|reply| drop(reply.send(Err(error.clone())))),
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
        let (operations, replies): (Vec<_>, Vec<_>) = batch.into_iter().map(|it| (it.operation, it.reply)).unzip();
        let outcomes = match scope.clone().run(self.execute(&operations)).await {
            Ok(outcomes) => outcomes,
            Err(error) => return replies.into_iter().for_each(|reply| drop(reply.send(Err(error.clone())))),
        };
        for ((operation, reply), outcome) in operations.into_iter().zip(replies).zip(outcomes) {
            if outcome.status == Status::Succeeded && (operation.is_acquire() || operation.is_extension()) {
                self.session.record_commit();
            }
            match outcome.status {
                Status::RowIsLocked => {
                    self.extensions.push_back(Request { job: Job::Operation(operation, reply), scope: scope.clone() });
                }
                _ => drop(reply.send(Ok(outcome))),
            }
        }
    }

    async fn execute(&mut self, operations: &[Operation]) -> Result<Vec<Outcome>> {
        let sweep = Instant::now() >= self.next_sweep && operations.iter().any(Operation::is_acquire);
        if sweep {
            self.next_sweep = Instant::now() + SWEEP_INTERVAL;
        }
        let resends = self.session.resends();
        let result =
            self.installer.call(&mut self.session, call(operations, sweep, self.dialer.timeouts.request())).await;
        let was_resent = self.session.resends() != resends;
        let result = result.and_then(|rows| match rows {
            Some(rows) => outcomes(&rows, operations.len(), was_resent),
            None => Ok(operations.iter().map(Operation::outcome_without_schema).collect()),
        });
        result.map_err(|error| if was_resent { error.with_possible_effect() } else { error })
    }
}
