//! The scripted failures. No scenario depends on a particular backend.
use std::io;
use std::time::Duration;

use futures_util::future::BoxFuture;
use lock_core::Clock;

use crate::WorkerCommand;
use crate::error::TrialResult;
use crate::testbed::Testbed;
use crate::worker_handle::Worker;

mod backup_restore;
mod client_clock_skew;
mod clock_jump;
mod delayed_acquire;
mod delayed_write;
mod failover;
mod full_restart;
mod holder_crash;
mod lost_response;
mod majority_outage;
mod no_fault;
mod partitioned_holder;
mod pause_during_acquire;
mod paused_holder;
mod paused_leader;
mod planned_failover;
mod recovery_time;
mod server_clock_skew;
mod server_crash;
mod stale_write_after_read;

/// All scenarios, in the order of the matrix rows.
pub const SCENARIOS: &[Scenario] = &[
    no_fault::SCENARIO,
    paused_holder::SCENARIO,
    pause_during_acquire::SCENARIO,
    delayed_write::SCENARIO,
    holder_crash::SCENARIO,
    partitioned_holder::SCENARIO,
    lost_response::SCENARIO,
    delayed_acquire::SCENARIO,
    server_crash::SCENARIO,
    failover::SCENARIO,
    planned_failover::SCENARIO,
    clock_jump::SCENARIO,
    paused_leader::SCENARIO,
    recovery_time::SCENARIO,
    majority_outage::SCENARIO,
    stale_write_after_read::SCENARIO,
    server_clock_skew::FAILOVER_BEHIND,
    server_clock_skew::FAILOVER_AHEAD,
    server_clock_skew::RESTART_BEHIND,
    client_clock_skew::SCENARIO,
    backup_restore::SCENARIO,
    full_restart::SCENARIO,
];

/// A production failure, scripted as a sequence of steps.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    /// The identifier used on the command line, such as `S1`.
    pub id: &'static str,
    /// A short name for the failure.
    pub title: &'static str,
    /// A description of the failure and its consequences, shown in the HTML report.
    pub story: &'static str,
    /// The URL of a published account of the failure.
    pub source: &'static str,
    /// The number of locks that a worker holds concurrently.
    pub locks: usize,
    /// Runs the scenario's steps.
    pub play: for<'a> fn(&'a Testbed) -> BoxFuture<'a, TrialResult>,
}

pub(crate) fn scenario(id: &str) -> Option<&'static Scenario> {
    SCENARIOS.iter().find(|scenario| scenario.id == id)
}

/// Returns the title of a scenario, or its ID if it is unknown.
pub(crate) fn title(id: &str) -> &str {
    scenario(id).map_or(id, |scenario| scenario.title)
}

/// Restricts each worker to a bare majority of the servers, so that the two majorities have exactly one server in
/// common. Returns the index of that shared server.
async fn split_into_overlapping_majorities(testbed: &Testbed, holder: &Worker, next: &Worker) -> TrialResult<usize> {
    let servers = testbed.server_count();
    let shared_server = servers / 2;
    if servers > 1 {
        holder.network().allow_only(0..shared_server + 1)?;
        next.network().allow_only(shared_server..servers)?;
        // The workers may have to reconnect, if they were using a server that is now blocked.
        holder.run(WorkerCommand::WarmUp).await?;
        next.run(WorkerCommand::WarmUp).await?;
    }
    // Use up one token, so that the holder's next token is not the service's first.
    holder.acquire().await?;
    holder.release().await?;
    Ok(shared_server)
}

/// Makes `worker` request the lock, and waits briefly for the grant. If the service cannot confirm a grant in that
/// time, the scenario continues while the acquire is still pending.
async fn acquire_if_confirmed(testbed: &Testbed, worker: &Worker) -> TrialResult {
    // Keep the wait short. Replication may be stopped during it, and Sentinel does not promote a replica that has been
    // disconnected for much longer than this timeout.
    let timeout = (testbed.ttl() / 4).max(Duration::from_secs(1));
    let mut acquiring = worker.start_acquire().await?;
    acquiring.completes_within(timeout).await?;
    Ok(())
}

/// Acquires the lock, increments the counter, and releases the lock.
async fn increment(worker: &Worker) -> TrialResult {
    worker.acquire().await?;
    worker.read().await?;
    worker.write().await?;
    worker.release().await
}

/// Fails if the lease of `holder` expired while the servers were recovering. After that expiry, the trial could no
/// longer show two concurrent holders.
fn ensure_lease_remains(testbed: &Testbed, holder: &Worker) -> TrialResult {
    // The check applies only to deployments with servers, where the holder is partitioned during the recovery. The
    // holder of a lock file cannot be partitioned, so its hold may have ended because it was notified of the loss.
    let has_servers = !testbed.servers().all().is_empty();
    if has_servers && testbed.last_hold(holder).is_some_and(|hold| hold.end <= Clock::system().now()) {
        return Err(io::Error::other("the recovery outlasted the holder's lease; run fewer jobs").into());
    }
    Ok(())
}

/// Makes `next` request the lock. Both workers then write for as long as they consider themselves the holder.
async fn contend_with_holder(testbed: &Testbed, holder: &Worker, next: &Worker) -> TrialResult {
    let mut acquiring = next.start_acquire().await?;
    // Wait for more than a TTL before the holder releases the lock. An earlier release would hide a lock delay or
    // takeover delay that is too short.
    let is_granted = acquiring.completes_within(testbed.ttl() * 5 / 4).await?;
    // The holder writes only if its lease was still valid when `next` was granted the lock. If `next` has not been
    // granted the lock, the lease must be valid now.
    let lease_checked_at = match testbed.last_hold(next) {
        Some(hold) if is_granted => hold.granted,
        _ => Clock::system().now(),
    };

    // Until `next` is granted the lock, its reads and writes do nothing.
    next.read().await?;
    next.write().await?;
    if testbed.last_hold(holder).is_some_and(|hold| hold.end > lease_checked_at) {
        holder.write().await?;
    }
    next.write().await?;
    holder.release().await?;

    acquiring.wait().await?;
    next.read().await?;
    next.write().await?;
    next.release().await
}
