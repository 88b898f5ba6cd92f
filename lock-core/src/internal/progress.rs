//! Progress reports from a backend call that sends many requests.
use std::sync::Arc;

use tokio::sync::Notify;

tokio::task_local! {
    /// A task-local reaches the backend through any wrapper around it.
    pub(crate) static PROGRESS: Arc<Notify>;
}

/// Restarts the client's timeout for the `list` or `preflight` call that this task is running.
pub fn report_progress() {
    // A backend can also be called without a client.
    let _ = PROGRESS.try_with(|progress| progress.notify_one());
}
