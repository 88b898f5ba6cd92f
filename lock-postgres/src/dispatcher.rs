//! Hands requests to a [`Worker`], and returns their results.
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};

use lock_core::internal::{CallScope, lock};
use lock_core::{Error, ErrorKind, Result};
use tokio::sync::oneshot;
use tokio::time::sleep;
use tokio_postgres::Row;

use crate::dial::Dialer;
use crate::error::{is_undefined, with_permission_hint};
use crate::install::Installer;
use crate::operation::{Operation, Outcome};
use crate::schema_layout::Layout;
use crate::session::SessionStatus;
use crate::statement::Statement;
use crate::watermark_batch::Raise;
use crate::worker::{Job, Queue, Reply, Request, Worker, WorkerStatus};

pub(crate) struct Dispatcher {
    dialer: Arc<Dialer>,
    pub(crate) installer: Arc<Installer>,
    status: WorkerStatus,
    /// The main worker, which the first request starts.
    main: Mutex<Option<Arc<Queue>>>,
    /// A second worker, for extensions that the main worker has kept waiting. It stops when the last of those
    /// extensions has finished.
    spare: Mutex<Weak<Queue>>,
    watermark_calls: AtomicU64,
}

impl Dispatcher {
    pub(crate) fn new(dialer: Arc<Dialer>) -> Self {
        let installer = Arc::new(Installer::new(&dialer.config));
        let status = WorkerStatus { session: SessionStatus::logged(), ..WorkerStatus::default() };
        Self {
            dialer,
            installer,
            status,
            main: Mutex::default(),
            spare: Mutex::default(),
            watermark_calls: AtomicU64::new(0),
        }
    }

    pub(crate) async fn execute(&self, operation: Operation) -> Result<Outcome> {
        submit(self.main(), |reply| Job::Operation(operation, reply)).await
    }

    /// Executes an extension. If its response is overdue while the main worker is busy with another kind of request,
    /// also sends the extension over a spare connection. An error on the spare connection is ignored.
    pub(crate) async fn extend(&self, operation: Operation) -> Result<Outcome> {
        let on_spare = async {
            sleep(operation.resend_after()).await;
            let _ = self.status.is_busy.subscribe().wait_for(|is_busy| *is_busy).await;
            submit(self.spare(), |reply| Job::Operation(operation.clone(), reply)).await
        };
        tokio::select! {
            biased;
            result = self.execute(operation.clone()) => result,
            Ok(outcome) = on_spare => Ok(outcome),
        }
    }

    /// Reads or raises a watermark in a batch.
    pub(crate) async fn raise(&self, raise: Raise) -> Result<u64> {
        submit(self.main(), |reply| Job::Watermark(raise, reply)).await
    }

    /// Counts a watermark call. Returns the number of such calls so far, including this one.
    pub(crate) fn count_watermark_call(&self) -> u64 {
        self.watermark_calls.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(crate) async fn query(&self, statement: Statement) -> Result<Vec<Row>> {
        submit(self.main(), |reply| Job::Query(statement, reply)).await
    }

    /// Executes a statement without creating the database objects that it needs, and returns no rows if those objects
    /// are missing. `exists` checks whether a schema layout contains the objects.
    pub(crate) async fn query_if(
        &self,
        exists: fn(Layout) -> bool,
        statement: impl Fn() -> Statement,
    ) -> Result<Vec<Row>> {
        match self.query(statement()).await {
            Err(error) if is_undefined(&error) => {}
            result => return result,
        }
        // The server has reported a missing object, but the object may exist nevertheless: the error may have come from
        // a standby, or another client may have just created the schema. So check the layout, and retry if it has the
        // objects.
        let schema = &self.dialer.config.schema;
        let layout = Layout::parse(&self.query(Layout::query(schema)).await?)?;
        if !exists(layout) {
            return Ok(Vec::new());
        }
        match self.query(statement()).await {
            Err(error) if is_undefined(&error) => {
                let message = format!("{error}; the schema {schema} is incomplete, or requires a newer client");
                Err(Error::new(ErrorKind::Unsupported, message))
            }
            result => result,
        }
    }

    /// Returns the server of the main connection, if that is open.
    pub(crate) fn server(&self) -> Option<Arc<str>> {
        self.status.session.server()
    }

    /// Lets the main worker finish its queue and close its connection. A later request starts a new worker.
    pub(crate) fn close(&self) {
        lock(&self.main).take();
    }

    fn main(&self) -> Arc<Queue> {
        let mut main = lock(&self.main);
        // A worker stops when its tokio runtime shuts down. Discard the queue of such a worker, so that a new worker is
        // started.
        main.take_if(|queue| queue.is_closed());
        Arc::clone(main.get_or_insert_with(|| self.start_worker(self.status.clone())))
    }

    fn spare(&self) -> Arc<Queue> {
        let mut spare = lock(&self.spare);
        let queue = spare.upgrade().unwrap_or_else(|| self.start_worker(WorkerStatus::default()));
        *spare = Arc::downgrade(&queue);
        queue
    }

    fn start_worker(&self, status: WorkerStatus) -> Arc<Queue> {
        Arc::new(Worker::start(&self.dialer, &self.installer, status))
    }
}

/// Queues a job, and waits for its result. `make_job` builds the job around the channel for that result.
async fn submit<T>(queue: Arc<Queue>, make_job: impl FnOnce(Reply<T>) -> Job) -> Result<T> {
    let (reply, response) = oneshot::channel();
    let _ = queue.send(Request { job: make_job(reply), scope: CallScope::current() });
    let stopped = |_| Error::new(ErrorKind::Unavailable, "the runtime of the connection was shut down");
    let result = response.await.map_err(stopped)?;
    result.map_err(with_permission_hint)
}
