use std::fmt;
use std::future::Future;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::time::Duration;

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use super::{Observable, Shared, busy_poll, exit};
use crate::{Error, ErrorKind, Result};

/// Where the keepers of a client and the connections of its backend run.
///
/// By default that is a thread of the client's own, started by the first call. There, a blocking call of the
/// application can't hold up extensions. Guards can be dropped outside of any runtime, and programs without a runtime
/// can use locks.
pub(crate) struct Background {
    pub(crate) shared: Arc<Shared>,
    runtime: Mutex<Runtime>,
    /// Set when the last client and lock are gone, or the client was closed.
    leaving: Arc<Observable<bool>>,
    /// Set when everything has ended.
    left: Arc<Observable<bool>>,
}

enum Runtime {
    /// The thread has not been needed yet.
    NotStarted,
    /// The caller's runtime. The attendant has not been started there yet.
    Given(Handle),
    /// The attendant runs there.
    Running(Handle),
}

impl Background {
    pub(crate) fn new(shared: Arc<Shared>, given: Option<Handle>) -> Self {
        let runtime = Mutex::new(given.map_or(Runtime::NotStarted, Runtime::Given));
        let background = Self { shared, runtime, leaving: Arc::default(), left: Arc::default() };
        background.flush_at_exit();
        background
    }

    /// Makes the process wait for pending releases when it exits, if this is its main thread.
    pub(crate) fn flush_at_exit(&self) {
        exit::install_hook(self.shared.process);
    }

    /// Runs a task there.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> Result<()> {
        let mut runtime = self.runtime.lock().unwrap_or_else(PoisonError::into_inner);
        let handle = match &*runtime {
            Runtime::Running(handle) => handle.clone(),
            Runtime::Given(handle) => {
                let handle = handle.clone();
                handle.spawn(self.attendant());
                *runtime = Runtime::Running(handle.clone());
                handle
            }
            Runtime::NotStarted => {
                let handle = self.start()?;
                *runtime = Runtime::Running(handle.clone());
                handle
            }
        };
        drop(runtime);
        handle.spawn(task);
        Ok(())
    }

    fn start(&self) -> Result<Handle> {
        fn failed(error: std::io::Error) -> Error {
            Error::new(ErrorKind::Unexpected, format!("cannot start the client's thread: {error}")).with_source(error)
        }
        let (attendant, (started, start)) = (self.attendant(), mpsc::channel());
        let shared = Arc::clone(&self.shared);
        let thread = std::thread::Builder::new().name("lock-client".to_owned());
        let thread = thread.spawn(move || {
            let mut runtime = Builder::new_current_thread();
            // Tasks from other threads take turns with those that run here already. By default they would get one turn
            // in 31, and the backend's connection would send each command separately although more are about to come.
            runtime.global_queue_interval(2);
            let busy_poll = busy_poll::install(&mut runtime);
            // Made on this thread: a runtime that turns out not to be needed can't be dropped inside another one.
            let runtime = match runtime.enable_all().build() {
                Ok(runtime) => runtime,
                Err(error) => {
                    // The receiver is still there: it waits for this.
                    let _ = started.send(Err(error));
                    return;
                }
            };
            let registration = exit::register(shared, runtime.handle().clone());
            let _ = started.send(Ok(runtime.handle().clone()));
            runtime.spawn(busy_poll);
            runtime.block_on(attendant);
            drop(registration);
            // A blocking call that hangs in a backend must not keep this thread.
            runtime.shutdown_background();
        });
        // Nobody joins the thread: it ends by itself when everything that runs on it has ended.
        thread.map_err(failed)?;
        let handle = start.recv().unwrap_or_else(|_| Err(std::io::Error::other("the thread exited during startup")));
        handle.map_err(failed)
    }

    /// Runs for as long as the client. While locks are held, it notices when the clock jumps. At the end, it closes the
    /// backend once every keeper is done. It does nothing for mere waiters: these look at the clock every other second
    /// anyway, and hundreds of waiting processes must not wake up for nothing.
    fn attendant(&self) -> impl Future<Output = ()> + Send + 'static {
        let (shared, left) = (Arc::clone(&self.shared), SetOnDrop(Arc::clone(&self.left)));
        let leaving = Arc::clone(&self.leaving);
        async move {
            let stay = async {
                loop {
                    shared.first_hold().await;
                    // It checks that again after each look at the clock, and not at the end of each hold, since most
                    // are short.
                    while shared.is_holding() {
                        shared.notice_jump().await;
                        shared.metrics.refresh();
                    }
                }
            };
            tokio::select! {
                biased;
                () = leaving.wait_until_set() => {}
                () = stay => {}
            }
            let stay = async {
                loop {
                    shared.notice_jump().await;
                    shared.metrics.refresh();
                }
            };
            tokio::select! {
                biased;
                () = shared.nothing_kept() => {}
                () = stay => {}
            }
            // A backend that can't close in time is abandoned. Its connections end with the runtime.
            let _ = tokio::time::timeout(shared.op_timeout, shared.backend.close()).await;
            drop(left);
        }
    }

    /// Resolves when the client is closed.
    pub(crate) async fn closed(&self) {
        self.leaving.wait_until_set().await;
    }

    /// Lets the thread end when all keepers are done. The receiver hears of that, or of the end of `deadline`. `None`
    /// if nothing has ever run.
    pub(crate) fn leave(&self, deadline: Duration) -> Option<oneshot::Receiver<()>> {
        self.leaving.set();
        let left = Arc::clone(&self.left);
        let (reply, ended) = oneshot::channel();
        let wait = async move {
            // The timer runs in the background, since the caller may have none.
            let _ = tokio::time::timeout(deadline, left.wait_until_set()).await;
            let _ = reply.send(());
        };
        let runtime = self.runtime.lock().unwrap_or_else(PoisonError::into_inner);
        match &*runtime {
            Runtime::NotStarted | Runtime::Given(_) => None,
            Runtime::Running(handle) => {
                handle.spawn(wait);
                Some(ended)
            }
        }
    }
}

/// Says that the attendant has ended, whatever ended it.
struct SetOnDrop(Arc<Observable<bool>>);

impl Drop for SetOnDrop {
    fn drop(&mut self) {
        self.0.set();
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        self.leaving.set();
    }
}

impl fmt::Debug for Background {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Background").field("process", &self.shared.process).finish_non_exhaustive()
    }
}
