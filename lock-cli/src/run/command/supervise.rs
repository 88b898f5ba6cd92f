//! lockctl's event loop while the command runs: the watchdog's reports, the lease, signals and the terminal.
use std::future::ready;
use std::pin::pin;
use std::time::Duration;

use lock_core::Clock;
use rustix::process::Signal;
use tokio::time::timeout;

use crate::run::command::CommandOutcome;
use crate::run::command::job_control::JobControl;
use crate::run::held_locks::Held;
use crate::run::terminal::Terminal;
use crate::signals::Signals;
use crate::watchdog::handle::Watchdog;
use crate::watchdog::messages::{Deadline, Ended, FromWatchdog, Job};
use crate::watchdog::termination::{Termination, sleep_until_and_yield};

/// How long the watchdog may take for its last report, once the command has been killed.
const LAST_REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Starts the command under its locks, and supervises it until it has ended.
pub(crate) async fn supervise(
    watchdog: &mut Watchdog,
    job: &Job,
    held: &Held,
    signals: &mut Signals,
    terminal: &mut Terminal,
) -> CommandOutcome {
    let mut outcome = CommandOutcome::default();
    let mut loss = pin!(held.lost());
    let mut expiry = held.first_to_expire();
    let clock = Clock::system();
    let mut job_control = JobControl::new(terminal);
    // Until now, SIGTSTP has stopped this process by its default action. From now on it is caught and forwarded to the
    // command. A failure to catch it is harmless.
    let _ = signals.also_catch(Signal::TSTP);
    watchdog.start(job, Deadline { at: expiry.deadline, ttl: expiry.guard.ttl() }).await;

    let must_kill = loop {
        tokio::select! {
            biased;
            report = watchdog.next_report() => match report {
                Some(FromWatchdog::Started(group)) => job_control.on_started(group),
                Some(FromWatchdog::Stopped(signal)) => job_control.on_stopped(signal, watchdog, expiry.guard),
                Some(FromWatchdog::Lingering) => job_control.on_lingering(),
                Some(FromWatchdog::Ended(ended)) => {
                    outcome.ended = Some(ended);
                    break false;
                }
                Some(FromWatchdog::CutShort) => {
                    outcome.cut_short = true;
                    // Save the error now, since an extension may still succeed while the command exits, and would clear
                    // it.
                    outcome.last_failure = expiry.guard.last_failure();
                }
                Some(report) => outcome.record_report(report),
                None => break false,
            },
            (name, reason) = &mut loss => {
                outcome.record_loss(name, reason);
                break true;
            }
            () = expiry.guard.deadline_moved(expiry.deadline) => {
                expiry = held.first_to_expire();
                watchdog.extend(Deadline { at: expiry.deadline, ttl: expiry.guard.ttl() });
            }
            signal = signals.next() => job_control.on_signal(signal, watchdog, expiry.guard),
            () = job_control.hand_over_terminal() => {}
            () = sleep_until_and_yield(Termination::before(expiry.deadline, expiry.guard.ttl()).kill_at(), &clock) => {
                outcome.cut_short = true;
                break true;
            }
        }
    };

    let group = job_control.group();
    if must_kill {
        watchdog.kill_command(group).await;
        while let Some(report) = timeout(LAST_REPORT_TIMEOUT, watchdog.next_report()).await.unwrap_or(None) {
            outcome.record_report(report);
        }
    }
    // Check for a loss once more, without waiting. If this process was stopped for a while, the loss and the command's
    // exit arrive together, and the loss has to take precedence.
    tokio::select! {
        biased;
        (name, reason) = &mut loss, if outcome.lost.is_none() => outcome.record_loss(name, reason),
        () = ready(()) => {}
    }

    if outcome.ended.is_none() && outcome.not_started.is_none() {
        // The watchdog has sent no final report. If it has exited by itself without reporting a group, it never started
        // the command, and has logged the reason on standard error. Otherwise the command may still be running.
        outcome.has_no_watchdog = group.is_none() && watchdog.has_exited();
        if outcome.has_no_watchdog {
            outcome.has_survivors = false;
        } else {
            let is_gone = watchdog.kill_with_command(group).await;
            outcome.has_survivors = !is_gone;
        }
    } else {
        // The watchdog has nothing more to report. Kill it now, so that it exits while the lock is being released.
        watchdog.start_kill();
    }

    if outcome.cut_short && outcome.lost.is_none() {
        outcome.lost_lock = Some(expiry.guard.name().clone());
    }
    let lost_guard = held.guards().iter().find(|guard| Some(guard.name()) == outcome.lost_lock.as_ref());
    if let Some(failure) = lost_guard.and_then(|guard| guard.last_failure()) {
        outcome.last_failure = Some(failure);
    }

    let was_foreground = job_control.reclaim_terminal();
    if was_foreground && outcome.ended == Some(Ended::Killed(Signal::INT.as_raw())) {
        // Ctrl-C was meant for the whole job, but has reached only the command's group.
        terminal.interrupt_own_group();
    }
    outcome
}
