//! The primitives, under a paused clock. Their invariants are in the conformance suite.

mod blocking;
mod elections;
mod gates;
mod observers;
mod periodic;
mod periodic_jobs;
mod semaphores;
mod sets;

use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

/// Lets all other tasks run, for less than any polling interval.
async fn settle() {
    tokio::time::sleep(Duration::from_millis(1)).await;
}
