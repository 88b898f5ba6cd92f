//! Sends the requests of all tasks over one session. Operations that arrive during a request share the next one, and
//! so share its commit.
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use lock_core::{Error, ErrorKind, Result};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_postgres::Row;

use crate::dial::Dialer;
use crate::error::with_permission_hint;
use crate::install::execute_with_schema;
use crate::operation::{Operation, Outcome, call, outcomes};
use crate::session::{Session, SessionStatus};
use crate::statement::Statement;

/// The most operations in one transaction, which blocks other clients on their stripes until it commits.
const MAX_BATCH: usize = 256;

/// How often a client that acquires locks deletes expired rows.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) struct Dispatcher {
    dialer: Arc<Dialer>,
    status: SessionStatus,
    /// The queue of the worker, which the first request starts.
    queue: Mutex<Option<mpsc::UnboundedSender<Job>>>,
}

type Reply<T> = oneshot::Sender<Result<T>>;

enum Job {
    Operation(Operation, Reply<Outcome>),
    Query(Statement, Reply<Vec<Row>>),
}

struct Worker {
    dialer: Arc<Dialer>,
    session: Session,
    jobs: VecDeque<Job>,
    next_sweep: Instant,
}

impl Dispatcher {
    pub(crate) fn new(dialer: Arc<Dialer>) -> Self {
        Self { dialer, status: SessionStatus::default(), queue: Mutex::default() }
    }

    pub(crate) async fn execute(&self, operation: Operation) -> Result<Outcome> {
        self.submit(|reply| Job::Operation(operation, reply)).await
    }

    pub(crate) async fn query(&self, statement: Statement) -> Result<Vec<Row>> {
        self.submit(|reply| Job::Query(statement, reply)).await
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.status.is_connected()
    }

    /// Lets the worker finish its queue and close its connection. A later request starts another one.
    pub(crate) fn close(&self) {
        self.queue().take();
    }

    async fn submit<T>(&self, job: impl FnOnce(Reply<T>) -> Job) -> Result<T> {
        let (reply, response) = oneshot::channel();
        {
            let mut queue = self.queue();
            // The worker ends with its runtime.
            queue.take_if(|queue| queue.is_closed());
            let _ = queue.get_or_insert_with(|| self.start_worker()).send(job(reply));
        }
        let stopped = |_| Error::new(ErrorKind::Unavailable, "the runtime of the connection was shut down");
        response.await.map_err(stopped)?.map_err(with_permission_hint)
    }

    fn start_worker(&self) -> mpsc::UnboundedSender<Job> {
        let (sender, receiver) = mpsc::unbounded_channel();
        let dialer = Arc::clone(&self.dialer);
        let session = Session::new(Arc::clone(&dialer), self.status.clone());
        let worker = Worker { dialer, session, jobs: VecDeque::new(), next_sweep: Instant::now() };
        self.dialer.tasks.spawn(worker.run(receiver));
        sender
    }

    fn queue(&self) -> MutexGuard<'_, Option<mpsc::UnboundedSender<Job>>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Job {
    fn is_cancelled(&self) -> bool {
        match self {
            Self::Operation(_, reply) => reply.is_closed(),
            Self::Query(_, reply) => reply.is_closed(),
        }
    }

    fn fail(self, error: Error) {
        match self {
            Self::Operation(_, reply) => drop(reply.send(Err(error))),
            Self::Query(_, reply) => drop(reply.send(Err(error))),
        }
    }
}

impl Worker {
    async fn run(mut self, mut queue: mpsc::UnboundedReceiver<Job>) {
        loop {
            if self.jobs.is_empty() {
                let Some(job) = queue.recv().await else { return };
                self.jobs.push_back(job);
            }
            // Connecting comes first, so that a job that is cancelled meanwhile is not sent.
            let connected = self.session.connect().await;
            self.jobs.extend(std::iter::from_fn(|| queue.try_recv().ok()));
            match connected {
                Ok(()) => self.send_next().await,
                Err(error) => self.jobs.drain(..).for_each(|job| job.fail(error.clone())),
            }
        }
    }

    /// Sends the first query, or the operations up to the next query.
    async fn send_next(&mut self) {
        let mut batch = Vec::new();
        while batch.len() < MAX_BATCH {
            match self.jobs.pop_front() {
                None => break,
                Some(job) if job.is_cancelled() => {}
                Some(Job::Operation(operation, reply)) => batch.push((operation, reply)),
                Some(Job::Query(statement, reply)) if batch.is_empty() => {
                    let result = if statement.creates_schema {
                        execute_with_schema(&mut self.session, &self.dialer.config.schema, &statement).await
                    } else {
                        self.session.execute(&statement).await
                    };
                    return drop(reply.send(result));
                }
                Some(query) => {
                    self.jobs.push_front(query);
                    break;
                }
            }
        }
        if !batch.is_empty() {
            self.send_batch(batch).await;
        }
    }

    async fn send_batch(&mut self, mut batch: Vec<(Operation, Reply<Outcome>)>) {
        batch.sort_by_key(|(operation, _)| operation.stripe);
        let (operations, replies): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
        let sweep = Instant::now() >= self.next_sweep && operations.iter().any(Operation::is_acquire);
        if sweep {
            self.next_sweep = Instant::now() + SWEEP_INTERVAL;
        }
        let schema = &self.dialer.config.schema;
        let resends = self.session.resends();
        let call = call(schema, operations, sweep, self.dialer.timeouts.request());
        let result = execute_with_schema(&mut self.session, schema, &call).await;
        let was_resent = self.session.resends() != resends;
        match result.and_then(|rows| outcomes(&rows, replies.len(), was_resent)) {
            Ok(outcomes) => replies.into_iter().zip(outcomes).for_each(|(reply, it)| drop(reply.send(Ok(it)))),
            Err(error) => {
                let error = if was_resent { error.with_possible_effect() } else { error };
                replies.into_iter().for_each(|reply| drop(reply.send(Err(error.clone()))));
            }
        }
    }
}
