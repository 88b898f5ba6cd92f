//! The notices that explain a long wait. On a terminal they appear in a status line. Without a terminal, only errors
//! are reported.
use std::convert::Infallible;
use std::fmt;
use std::io::{self, IsTerminal, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use lock_core::LockName;
use tokio::time::sleep;

use crate::exit::{is_quiet, log_message};
use crate::output::width_of;
use crate::run::target::Target;

/// The delay before the first notice. A short wait needs no explanation.
pub(super) const FIRST_NOTICE: Duration = Duration::from_secs(2);

/// How often to check who holds the lock while the status line is shown. Each check is a request to the service.
const HOLDER_POLL: Duration = Duration::from_secs(5);

/// How often an error is reported without a terminal: often enough to show that it persists, but not so often that it
/// floods a log.
pub(super) const NEXT_NOTICE: Duration = Duration::from_secs(60);

/// Set by [`report_takeover`]. From then on the status line is not updated, since it would show an outdated holder.
static IS_TAKING_OVER: AtomicBool = AtomicBool::new(false);

/// Explains why the command has not started, although the lock is granted.
pub(super) fn report_takeover(name: &LockName, remaining: Duration) {
    IS_TAKING_OVER.store(true, Ordering::Relaxed);
    if StatusLine::on_terminal().is_some() {
        overwrite_line("");
    }
    let seconds = remaining.as_secs_f64();
    log_message(format_args!(
        "takeover_delay: the previous holder of lock {name:?} did not release it; waiting {seconds:.1} s more for its \
         lease to expire"
    ));
}

/// Reports on a long wait. On a terminal, it shows the lock's holder. If the lock is free but an error prevents the
/// grant, it reports that error, with or without a terminal.
///
/// Ordinary contention is not logged: a job that waits and then succeeds should not make cron send mail.
pub(crate) async fn report_long_wait(target: &Target) -> Infallible {
    let mut line = StatusLine::on_terminal();
    sleep(FIRST_NOTICE).await;
    loop {
        let problem = match target.other_holder().await {
            // A semaphore is reported as contended even if no holder was found, since one free permit does not mean
            // that it is this waiter's turn.
            Ok(holder) if holder.is_some() || matches!(target, Target::Semaphore(_)) => {
                show_until_next_check(&mut line, || target.waiting_notice(holder.as_ref())).await;
                continue;
            }
            Ok(_) => target.wait_error().map(|error| format!("still waiting, although the lock is free: {error}")),
            Err(error) => Some(format!("waiting for {}: {error}", target.describe())),
        };
        match problem {
            None => sleep(FIRST_NOTICE).await,
            Some(problem) => {
                if line.is_none() {
                    log_message(&problem);
                }
                show_until_next_check(&mut line, || problem.clone()).await;
            }
        }
    }
}

/// Shows a notice in the status line until the next check is due.
///
/// Without a terminal, this only sleeps, and for longer: unattended jobs may wait in large numbers, and each check adds
/// load to the service.
async fn show_until_next_check(line: &mut Option<StatusLine>, notice: impl Fn() -> String) {
    let Some(line) = line else { return sleep(NEXT_NOTICE).await };
    for _ in 0..HOLDER_POLL.as_secs() {
        line.show(notice());
        sleep(Duration::from_secs(1)).await;
    }
}

/// The last line of a terminal. Dropping this clears it.
struct StatusLine {
    is_shown: bool,
}

impl StatusLine {
    /// Returns `None` without a terminal, or with `-q`.
    fn on_terminal() -> Option<Self> {
        if io::stderr().is_terminal() && !is_quiet() { Some(Self { is_shown: false }) } else { None }
    }

    /// Replaces the text in the line.
    fn show(&mut self, notice: impl fmt::Display) {
        if IS_TAKING_OVER.load(Ordering::Relaxed) {
            return;
        }
        // Truncate the text to one line. If it wrapped, only its last line could be overwritten later.
        let width = width_of(io::stderr());
        let text: String = format!("lockctl: {notice}").chars().take(width - 1).collect();
        self.is_shown = true;
        overwrite_line(&text);
    }
}

impl Drop for StatusLine {
    fn drop(&mut self) {
        if self.is_shown {
            overwrite_line("");
        }
    }
}

/// Clears the terminal's current line, and writes `text` there.
fn overwrite_line(text: &str) {
    let _ = write!(io::stderr(), "\r\u{1b}[K{text}");
}
