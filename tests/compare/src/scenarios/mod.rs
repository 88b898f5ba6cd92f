//! What happens to the locks: one file for each scenario. None knows which service keeps them.
use std::io;
use std::time::Duration;

use futures_util::future::BoxFuture;
use lock_core::Clock;

use crate::Order;
use crate::error::Played;
use crate::testbed::Stage;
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
    pub play: for<'a> fn(&'a Stage) -> BoxFuture<'a, Played>,
}

pub(crate) fn scenario(id: &str) -> Option<&'static Scenario> {
    SCENARIOS.iter().find(|scenario| scenario.id == id)
}

/// What happens in a scenario, in a few words.
pub(crate) fn title(id: &str) -> &str {
    scenario(id).map_or(id, |scenario| scenario.title)
}

/// Lets each of the two reach only a bare majority of the servers, so that they share one server. Returns the number of
/// that one.
async fn hang_on_one_server(s: &Stage, holder: &Worker, next: &Worker) -> Played<usize> {
    let (servers, between) = (s.server_count(), s.server_count() / 2);
    if servers > 1 {
        holder.network().reaches_only(0..between + 1)?;
        next.network().reaches_only(between..servers)?;
        // They may have been connected to the others.
        holder.does(Order::WarmUp).await?;
        next.does(Order::WarmUp).await?;
    }
    // It has had the lock before, so its token is not the first one.
    holder.acquires().await?;
    holder.releases().await?;
    Ok(between)
}

/// Requests the lock, and continues without it if the service cannot confirm a grant.
async fn acquires_if_confirmed(s: &Stage, worker: &Worker) -> Played {
    // Sentinel does not promote a replica that has been disconnected for much longer.
    let timeout = (s.ttl() / 4).max(Duration::from_secs(1));
    worker.begins_to_acquire().await?.is_done_within(timeout).await.map(drop)
}

/// Acquires the lock, increments the counter, and releases the lock.
async fn increment(worker: &Worker) -> Played {
    worker.acquires().await?;
    worker.reads().await?;
    worker.writes().await?;
    worker.releases().await
}

/// Fails if the lease of `holder` has expired during a recovery, since the trial could then show no second holder.
fn ensure_lease_remains(s: &Stage, holder: &Worker) -> Played {
    // A holder of a lock file cannot be partitioned, so it may have been notified.
    let is_partitioned = !s.servers().all().is_empty();
    if is_partitioned && s.last_hold(holder).is_some_and(|hold| hold.end <= Clock::system().now()) {
        return Err(io::Error::other("the recovery outlasted the holder's lease; run fewer jobs").into());
    }
    Ok(())
}

/// Another worker requests the lock, and both work for as long as they consider themselves the holder.
async fn another_one_asks(s: &Stage, holder: &Worker, next: &Worker) -> Played {
    let mut waits = next.begins_to_acquire().await?;
    // An earlier release would hide a delay that is too short. A worker without a lock has nothing to write.
    let is_granted = waits.is_done_within(s.ttl() * 5 / 4).await?;
    let checked = match s.last_hold(next) {
        Some(hold) if is_granted => hold.granted,
        _ => Clock::system().now(),
    };
    next.reads().await?;
    next.writes().await?;
    if s.last_hold(holder).is_some_and(|hold| hold.end > checked) {
        holder.writes().await?;
    }
    next.writes().await?;
    holder.releases().await?;

    waits.is_done().await?;
    next.reads().await?;
    next.writes().await?;
    next.releases().await
}
