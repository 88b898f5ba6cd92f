//! The process that starts the command, and terminates it before the lease expires, whatever happens to lockctl.
//!
//! While the lease is safe, it forwards signals and waits for the command and its [leftovers]. Once the lease is lost
//! or about to expire, or lockctl is gone, it terminates all descendants on the schedule of a [`Termination`].

mod deadlines;
mod descendants;
mod graceful_shutdown;
mod group;
pub(crate) mod handle;
mod leftovers;
pub(crate) mod messages;
pub(crate) mod pid1;
mod process_tree;
mod socket;
mod spawn;
pub(crate) mod termination;

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use lock_core::Clock;
use rustix::process::{Pid, Signal};
use tokio::runtime::Builder;

use crate::platform;
use crate::signals::{unblock, unignored};
use crate::watchdog::descendants::{Descendants, adopt_orphans};
use crate::watchdog::graceful_shutdown::Forwarded;
use crate::watchdog::group::{forward, signal_group};
use crate::watchdog::leftovers::wait_for_all;
use crate::watchdog::messages::{FromWatchdog, ToWatchdog};
use crate::watchdog::process_tree::ProcessTree;
use crate::watchdog::socket::{Reports, Requests, Socket};
use crate::watchdog::spawn::spawn;
use crate::watchdog::termination::{ORPHAN_GRACE, Termination, sleep_until_and_yield};

/// The signals that the watchdog catches, because they would otherwise terminate or stop it. It has to keep running
/// until the command's process tree is gone.
const SURVIVED: [Signal; 7] =
    [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2, Signal::TSTP];

/// Runs the watchdog of one command. The watchdog does not use the standard streams, which belong to the command.
///
/// # Errors
///
/// Returns an error if it was not started by lockctl, or a system call fails. The command is then killed.
pub(crate) fn watch_over() -> io::Result<()> {
    platform::name_watchdog()?;
    adopt_orphans()?;
    // Catch these signals with a handler. If they were ignored or blocked instead, the command would inherit that.
    for signal in unignored(&SURVIVED)? {
        signal_hook::flag::register(signal.as_raw(), Arc::default())?;
    }
    let mut socket = Socket::from_stdin()?;
    let reports = socket.reports()?;
    let Some(files) = socket.receive_files()? else { return Ok(()) };
    let Some(job) = socket.receive_job() else { return Ok(()) };
    let Some(first_deadline) = socket.receive_deadline() else { return Ok(()) };
    let deadline = files.deadlines.newest().unwrap_or(first_deadline);
    let termination = Termination::before(deadline.at, deadline.ttl);
    let last_report = if termination.term_at() <= Clock::system().now() {
        FromWatchdog::CutShort
    } else {
        match spawn(&job) {
            Ok(group) => {
                reports.send(&FromWatchdog::Started(group));
                platform::track(group);
                kill_on_failure(group, || {
                    // Unblock SIGCHLD only after the spawn, since the command has to inherit the original signal mask.
                    unblock([Signal::CHILD])?;
                    let runtime = Builder::new_current_thread().enable_all().build()?;
                    runtime.block_on(supervise(group, job.linger, termination, files.deadlines, socket, &reports))
                })?
            }
            Err(error) => FromWatchdog::NotStarted(error.raw_os_error().unwrap_or_default()),
        }
    };
    reports.send(&last_report);
    Ok(())
}

/// Kills the command if `supervise` fails or panics, since it must not keep running without a watchdog.
fn kill_on_failure<T>(group: Pid, supervise: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let result = catch_unwind(AssertUnwindSafe(supervise)).unwrap_or_else(|_| Err(io::Error::other("it panicked")));
    if result.is_err() {
        signal_group(group, Signal::KILL);
        Descendants::ALL.kill_blocking();
    }
    result
}

/// Supervises the command that leads `group`, and returns the last report.
async fn supervise(
    group: Pid,
    linger: Duration,
    termination: Termination,
    deadlines: deadlines::Receiver,
    socket: Socket,
    reports: &Reports,
) -> io::Result<FromWatchdog> {
    let mut tree = ProcessTree::new(group, reports.clone())?;
    let forwarded = Forwarded::default();
    let deadlines = deadlines.into_async()?;
    let mut lease = Lease { requests: socket.into_requests()?, deadlines, termination, group, forwarded: &forwarded };
    let exit = async {
        let is_gone = wait_for_all(&mut tree, linger, &forwarded, reports).await;
        let has_daemon = !tree.reap();
        if has_daemon {
            // A descendant in another session is still running. If the command ended because lockctl killed it, a
            // `Lost` request is waiting in the socket. Yield, so that the request is read and that descendant is killed
            // too.
            tokio::task::yield_now().await;
        }
        is_gone
    };
    let is_gone = tokio::select! {
        biased;
        () = lease.next_step() => {
            reports.send(&FromWatchdog::CutShort);
            let has_time_for_sigterm = lease.termination.begin(Clock::system().now());
            if has_time_for_sigterm {
                tokio::select! {
                    biased;
                    () = tree.terminate() => {}
                    () = lease.next_step() => {}
                }
            }
            tree.kill(Descendants::ALL).await
        }
        is_gone = exit => is_gone,
    };
    match tree.ended() {
        Some(ended) if is_gone => Ok(FromWatchdog::Ended(ended)),
        _ => Ok(FromWatchdog::Survivors),
    }
}

/// The lease, as lockctl's messages describe it.
struct Lease<'a> {
    requests: Requests,
    deadlines: deadlines::AsyncReceiver,
    termination: Termination,
    group: Pid,
    forwarded: &'a Forwarded,
}

impl Lease<'_> {
    /// Handles lockctl's messages until the next step of the termination is due. Cancel safe.
    async fn next_step(&mut self) {
        let clock = Clock::system();
        let mut jumps = std::pin::pin!(clock.notice_jumps());
        loop {
            tokio::select! {
                biased;
                request = self.requests.next(), if self.requests.are_open() => match request {
                    Some(ToWatchdog::Signal(signal)) => {
                        self.forwarded.add(signal);
                        forward(self.group, signal);
                    }
                    Some(ToWatchdog::Lost) => return self.termination.end_within(Duration::ZERO, clock.now()),
                    // lockctl is gone.
                    None => {
                        self.apply_queued_extensions();
                        self.termination.end_within(ORPHAN_GRACE, clock.now());
                    }
                },
                Ok(deadline) = self.deadlines.changed(), if self.requests.are_open() => {
                    self.termination.extend(deadline.at, deadline.ttl);
                }
                () = sleep_until_and_yield(self.termination.next_step_at(), &clock) => {
                    // If this process was stopped, the timer can fire before the runtime notices the queued deadlines.
                    // So read the queue directly before deciding that the step is due.
                    self.apply_queued_extensions();
                    if self.termination.next_step_at() <= clock.now() {
                        return;
                    }
                }
                () = &mut jumps => {}
            }
        }
    }

    fn apply_queued_extensions(&mut self) {
        if let Some(deadline) = self.deadlines.receiver.newest() {
            self.termination.extend(deadline.at, deadline.ttl);
        }
    }
}
