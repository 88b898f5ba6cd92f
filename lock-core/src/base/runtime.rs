//! The state of the current tokio runtime.
use futures_util::FutureExt;
use tokio::runtime::Handle;
use tokio::task::coop::unconstrained;

/// Returns whether this thread has a runtime that is shutting down.
///
/// tokio has no API that reports this. But a shutdown first closes the task list, which cancels each new task
/// immediately, and only then cancels the existing ones.
pub(crate) fn is_runtime_shutting_down() -> bool {
    let Ok(runtime) = Handle::try_current() else { return false };
    // A task that has used up its budget would otherwise see no result.
    let probe = unconstrained(runtime.spawn(async {}));
    matches!(probe.now_or_never(), Some(Err(_)))
}
