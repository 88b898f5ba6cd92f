//! The processes that are still in the command's session after its exit. The lock stays held while they run.
use std::time::Duration;

use tokio::time::{Instant, timeout};

use crate::process::Process;
use crate::watchdog::descendants::{Descendants, POLL};
use crate::watchdog::graceful_shutdown::{Forwarded, Shutdown};
use crate::watchdog::messages::FromWatchdog;
use crate::watchdog::process_tree::ProcessTree;
use crate::watchdog::socket::Reports;

/// The maximum linger time after a graceful shutdown has finished. It only has to be long enough for a log filter to
/// finish.
const AFTER_SHUTDOWN: Duration = Duration::from_secs(1);

/// The shortest time between SIGTERM and SIGKILL.
const MIN_GRACE: Duration = Duration::from_secs(1);

/// The longest interval between checks. Polling is necessary because no event reports that a process has left the
/// session.
const MAX_POLL: Duration = Duration::from_millis(500);

/// Waits for the command to exit. Its leftover processes then have the time `linger` to exit or to leave the session,
/// after which the rest are terminated. Returns whether no process is left.
pub(super) async fn wait_for_all(
    tree: &mut ProcessTree,
    linger: Duration,
    forwarded: &Forwarded,
    reports: &Reports,
) -> bool {
    let ended = tree.command_exit().await;
    let mut shutdown = Shutdown::new(tree.group(), ended, forwarded);
    let has_leftovers = !tree.reap();
    if has_leftovers && shutdown.signal().is_none() {
        reports.send(&FromWatchdog::Lingering);
    }
    let mut linger_start = Instant::now();
    let has_lingered = |left: &[Process]| {
        if shutdown.is_in_progress(left) {
            linger_start = Instant::now();
            return false;
        }
        let limit = if shutdown.signal().is_some() { linger.min(AFTER_SHUTDOWN) } else { linger };
        linger_start.elapsed() >= limit
    };
    let is_gone = wait_for_session(tree, has_lingered).await;
    if is_gone {
        return true;
    }
    let terminated = Descendants::IN_SESSION.terminate().await;
    if !terminated.is_empty() {
        reports.send(&FromWatchdog::TerminatedLeftovers(summarize(&terminated)));
    }
    let terminated_at = Instant::now();
    let grace = linger.max(MIN_GRACE);
    let is_gone = wait_for_session(tree, |_| terminated_at.elapsed() >= grace).await;
    if is_gone {
        return true;
    }
    tree.kill(Descendants::IN_SESSION).await
}

/// Waits until no descendant is left in the session, and returns `true`. After each check, it passes the remaining
/// descendants to `should_stop`, and gives up with `false` if `should_stop` returns `true`.
async fn wait_for_session(tree: &mut ProcessTree, mut should_stop: impl FnMut(&[Process]) -> bool) -> bool {
    let start = Instant::now();
    while !tree.reap() {
        let left = Descendants::IN_SESSION.list().await;
        if left.as_ref().is_ok_and(Vec::is_empty) {
            break;
        }
        if should_stop(&left.unwrap_or_default()) {
            return false;
        }
        let poll_interval = (start.elapsed() / 20).clamp(POLL, MAX_POLL);
        let _ = timeout(poll_interval, tree.changed()).await;
    }
    true
}

/// Names the first few processes and only counts the others, so that the report fits into the socket's buffer.
fn summarize(processes: &[Process]) -> String {
    const NAMED: usize = 5;
    let first: Vec<_> = processes.iter().take(NAMED).map(ToString::to_string).collect();
    let more = processes.len() - first.len();
    let names = first.join(", ");
    if more == 0 { names } else { format!("{names} and {more} more") }
}
