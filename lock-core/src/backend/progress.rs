//! Progress reports from a backend call that sends many requests.
use std::sync::Arc;

use tokio::sync::Notify;

tokio::task_local! {
    /// A task-local reaches the backend through any wrapper around it.
    pub(crate) static PROGRESS: Arc<Notify>;
}

/// Restarts the client's timeout for the backend call that this task is running.
///
/// A backend calls this after each response in an operation that takes many requests, such as
/// [`list`](crate::Backend::list) or [`preflight`](crate::Backend::preflight). The operation then times out only if
/// the service stops responding. It has no effect in a spawned task, without a client, or in `try_acquire`, `extend`,
/// `release` and the watches.
pub fn report_progress() {
    // A backend can also be called without a client.
    let _ = PROGRESS.try_with(|progress| progress.notify_one());
}
