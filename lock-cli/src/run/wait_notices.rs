use std::convert::Infallible;
use std::fmt;
use std::io::{self, IsTerminal, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use lock_core::LockName;
use tokio::time::sleep;

use crate::exit::{is_quiet, say};
use crate::output::width_of;
use crate::run::target::Target;

/// After how long the first notice about waiting comes. A short wait needs no explanation.
pub(super) const FIRST_NOTICE: Duration = Duration::from_secs(2);

/// How often to check who has the lock, for a terminal. Each check is a request to the service.
const LOOK: Duration = Duration::from_secs(5);

/// How often trouble is reported without a terminal: often enough to see that it lasts, rarely enough for a log.
pub(super) const NEXT_NOTICE: Duration = Duration::from_secs(60);

/// Set by [`report_takeover`], after which the terminal's line would show an outdated holder.
static IS_TAKING_OVER: AtomicBool = AtomicBool::new(false);

/// Explains why the command has not started, although the lock is granted.
pub(super) fn report_takeover(name: &LockName, remaining: Duration) {
    IS_TAKING_OVER.store(true, Ordering::Relaxed);
    if Line::on_terminal().is_some() {
        replace_with("");
    }
    let seconds = remaining.as_secs_f64();
    say(format_args!(
        "takeover_delay: the previous holder of lock {name:?} did not release it; waiting {seconds:.1} s more for its \
         lease to expire"
    ));
}

/// Shows on a terminal who has the lock. If nobody has it and it is still not granted, says why, on a terminal or not.
///
/// Somebody else's lock is not worth a line in a log: a job that waits and then succeeds should send no mail.
pub(crate) async fn tell_of_waiting(target: &Target) -> Infallible {
    let mut line = Line::on_terminal();
    sleep(FIRST_NOTICE).await;
    loop {
        let trouble = match target.other_holder().await {
            // One free permit does not show that it is this waiter's turn.
            Ok(holder) if holder.is_some() || matches!(target, Target::Semaphore(_)) => {
                keep_up_to_date(&mut line, || target.waiting_notice(holder.as_ref())).await;
                continue;
            }
            Ok(_) => target.wait_error().map(|error| format!("still waiting, although the lock is free: {error}")),
            Err(error) => Some(format!("waiting for {}: {error}", target.describe())),
        };
        match trouble {
            None => sleep(FIRST_NOTICE).await,
            Some(trouble) => {
                if line.is_none() {
                    say(&trouble);
                }
                keep_up_to_date(&mut line, || trouble.clone()).await;
            }
        }
    }
}

/// Shows a notice until it is time to check again. Without a terminal there may be many waiters, and each check costs
/// the service something.
async fn keep_up_to_date(line: &mut Option<Line>, notice: impl Fn() -> String) {
    let Some(line) = line else { return sleep(NEXT_NOTICE).await };
    for _ in 0..LOOK.as_secs() {
        line.show(notice());
        sleep(Duration::from_secs(1)).await;
    }
}

/// The last line of a terminal. Dropping this clears it.
struct Line {
    is_shown: bool,
}

impl Line {
    /// None where there is no terminal, or nobody wants to hear anything.
    fn on_terminal() -> Option<Self> {
        (io::stderr().is_terminal() && !is_quiet()).then_some(Self { is_shown: false })
    }

    /// Replaces the text in the line.
    fn show(&mut self, notice: impl fmt::Display) {
        if IS_TAKING_OVER.load(Ordering::Relaxed) {
            return;
        }
        // Cut to one line: of a longer text only the end could be replaced.
        let width = width_of(io::stderr());
        let text: String = format!("lockctl: {notice}").chars().take(width - 1).collect();
        self.is_shown = true;
        replace_with(&text);
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        if self.is_shown {
            replace_with("");
        }
    }
}

/// Goes to the beginning of the line and deletes what follows.
fn replace_with(text: &str) {
    let _ = write!(io::stderr(), "\r\u{1b}[K{text}");
}
