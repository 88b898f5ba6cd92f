use std::cell::Cell;
use std::fmt;
use std::future::Future;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use tokio::runtime::{Builder, Handle};
use tokio::sync::{oneshot, watch};

use super::context::ClientContext;
use super::exit;
use super::observable::Observable;
use crate::base::{Task, lock};
use crate::telemetry::{QueuedEvents, use_log_thread};
use crate::{Error, ErrorKind, Result};

thread_local! {
    static IS_CLIENT_THREAD: Cell<bool> = const { Cell::new(false) };
}

/// Returns whether this is the dedicated thread of any client, or a blocking thread of its runtime. A backend or a
/// credentials provider runs there.
pub(crate) fn is_client_thread() -> bool {
    IS_CLIENT_THREAD.get()
}

/// Where the keepers of a client and the connections of its backend run.
///
/// By default they run on a dedicated thread, which the client's first call starts. A blocking call of the application
/// then cannot delay extensions. The thread also lets guards be dropped outside of any runtime, and lets programs
/// without a runtime use locks.
pub(crate) struct Background {
    pub(crate) context: Arc<ClientContext>,
    runtime: Mutex<Runtime>,
    /// Set when the last client and lock are gone, or the client was closed.
    stopping: Arc<Observable<bool>>,
    /// Set when the supervisor has ended.
    stopped: Arc<Observable<bool>>,
    /// Has a receiver for each waiting call of `stop`. The thread runs until they are gone, since they need its timers.
    waiting_stops: watch::Sender<()>,
}

enum Runtime {
    /// The thread has not been needed yet.
    NotStarted,
    /// The caller's runtime. The supervisor has not been started there yet.
    External(Handle),
    /// The runtime on which the supervisor runs.
    Running(Handle),
}

impl Background {
    pub(crate) fn new(context: Arc<ClientContext>, external: Option<Handle>) -> Self {
        let runtime = Mutex::new(external.map_or(Runtime::NotStarted, Runtime::External));
        let waiting_stops = watch::Sender::new(());
        let background = Self { context, runtime, stopping: Arc::default(), stopped: Arc::default(), waiting_stops };
        background.flush_at_exit();
        background
    }

    /// Makes the process wait for pending releases and log events when it exits. This has an effect only if it is
    /// called on the main thread.
    pub(crate) fn flush_at_exit(&self) {
        exit::install_hook(self.context.process.id);
    }

    /// Runs a task on the client's runtime.
    pub(crate) fn spawn(&self, task: Task) -> Result<()> {
        let Err(task) = self.context.inbox.spawn(task) else { return Ok(()) };
        let runtime = self.runtime()?;
        // Starting the runtime may have opened the inbox, so try the inbox again. If this task bypassed an open inbox,
        // the next task could overtake it through the inbox.
        if let Err(task) = self.context.inbox.spawn(task) {
            runtime.spawn(task);
        }
        Ok(())
    }

    /// Returns the client's runtime, and starts it or its supervisor if necessary.
    fn runtime(&self) -> Result<Handle> {
        let mut runtime = lock(&self.runtime);
        let handle = match &*runtime {
            Runtime::Running(handle) => return Ok(handle.clone()),
            Runtime::External(handle) => {
                self.context.runtime.get_or_init(|| handle.clone());
                handle.spawn(self.supervisor());
                handle.clone()
            }
            Runtime::NotStarted => self.start()?,
        };
        *runtime = Runtime::Running(handle.clone());
        Ok(handle)
    }

    fn start(&self) -> Result<Handle> {
        fn failed(error: std::io::Error) -> Error {
            Error::new(ErrorKind::Unexpected, format!("cannot start the client's thread: {error}")).with_source(error)
        }
        let supervisor = self.supervisor();
        let (handle_sender, handle_receiver) = mpsc::channel();
        let context = Arc::clone(&self.context);
        let waiting_stops = self.waiting_stops.clone();
        let builder = std::thread::Builder::new().name("lock-client".to_owned());
        let thread = builder.spawn(move || {
            let set_up_thread = || {
                IS_CLIENT_THREAD.set(true);
                use_log_thread();
            };
            set_up_thread();
            // Build the runtime on the new thread. If the caller built it and the thread failed to start, the caller
            // would have to drop the unused runtime, which is not allowed inside another runtime.
            let runtime = match Builder::new_current_thread().enable_all().on_thread_start(set_up_thread).build() {
                Ok(runtime) => runtime,
                Err(error) => {
                    // This cannot fail, since the receiver is waiting.
                    let _ = handle_sender.send(Err(error));
                    return;
                }
            };
            context.runtime.get_or_init(|| runtime.handle().clone());
            runtime.spawn(context.inbox.open());
            let registration = exit::register(context, runtime.handle().clone());
            let _ = handle_sender.send(Ok(runtime.handle().clone()));
            runtime.block_on(supervisor);
            runtime.block_on(waiting_stops.closed());
            drop(registration);
            // Do not wait for blocking calls: one that hangs in a backend must not keep this thread alive.
            runtime.shutdown_background();
        });
        // The thread is not joined: it exits when the supervisor does.
        thread.map_err(failed)?;
        let handle =
            handle_receiver.recv().unwrap_or_else(|_| Err(std::io::Error::other("the thread exited during startup")));
        handle.map_err(failed)
    }

    /// Returns the supervisor, a task that runs for as long as the client exists. While locks are held, it detects
    /// clock jumps. When the client stops, the supervisor waits until every keeper is done, and then closes the
    /// backend.
    ///
    /// It does not detect clock jumps for waiters. They read the clock every 2 s anyway, and hundreds of waiting
    /// processes must not wake up needlessly.
    fn supervisor(&self) -> impl Future<Output = ()> + Send + 'static {
        let context = Arc::clone(&self.context);
        let stopped = SetOnDrop(Arc::clone(&self.stopped));
        let stopping = Arc::clone(&self.stopping);
        async move {
            let check_while_holding = async {
                loop {
                    context.keepers.wait_until_holding().await;
                    // Poll for the end of the holds. Most holds are short, so waking this task at the end of each would
                    // be wasteful.
                    while context.keepers.is_holding() {
                        check_clock(&context).await;
                    }
                }
            };
            tokio::select! {
                biased;
                () = stopping.wait_until_set() => {}
                () = check_while_holding => {}
            }
            let check_while_stopping = async {
                loop {
                    check_clock(&context).await;
                }
            };
            tokio::select! {
                biased;
                () = context.keepers.wait_until_empty() => {}
                () = check_while_stopping => {}
            }
            // A backend that cannot close in time is abandoned. Its connections end with the runtime.
            let _ = tokio::time::timeout(context.settings.op_timeout, context.service.backend.close()).await;
            drop(stopped);
        }
    }

    /// Resolves when the client is closed.
    pub(crate) async fn closed(&self) {
        self.stopping.wait_until_set().await;
    }

    /// Makes the thread stop once all keepers are done. The returned receiver is notified when the supervisor has
    /// ended and the thread's events are logged, or after `timeout`. Returns `None` if the client has never run a task.
    pub(crate) fn stop(&self, timeout: Duration) -> Option<oneshot::Receiver<()>> {
        let waiting = self.waiting_stops.subscribe();
        self.stopping.set();
        let stopped = Arc::clone(&self.stopped);
        let (reply, ended) = oneshot::channel();
        let stop = async move {
            stopped.wait_until_set().await;
            // On the caller's runtime, no events are queued.
            if is_client_thread() {
                QueuedEvents::current().written().await;
            }
        };
        let wait = async move {
            // The timeout runs on the client's runtime, since the caller may have no runtime with timers.
            let _ = tokio::time::timeout(timeout, stop).await;
            let _ = reply.send(());
            drop(waiting);
        };
        let runtime = lock(&self.runtime);
        match &*runtime {
            Runtime::NotStarted | Runtime::External(_) => None,
            Runtime::Running(handle) => {
                handle.spawn(wait);
                Some(ended)
            }
        }
    }
}

/// Waits for one check interval. If the clock has run ahead of tokio's timers meanwhile, wakes all keepers so that they
/// read the clock. Also refreshes the metrics.
async fn check_clock(context: &ClientContext) {
    if context.clock.check_for_jump().await {
        context.keepers.wake_all();
    }
    context.metrics.refresh();
}

/// Sets its flag when it is dropped. That records the end of the supervisor, no matter how the supervisor ends.
struct SetOnDrop(Arc<Observable<bool>>);

impl Drop for SetOnDrop {
    fn drop(&mut self) {
        self.0.set();
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        // Do nothing in a forked child. It has no supervisor, and the mutexes that `set` needs may have been locked at
        // the time of the fork.
        if self.context.is_same_process() {
            self.stopping.set();
        }
    }
}

impl fmt::Debug for Background {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Background").field("process", &self.context.process.id).finish_non_exhaustive()
    }
}
