use std::ffi::OsString;
use std::fmt::Display;
use std::future::{pending, ready};
use std::io;
use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use lock_core::internal::{quoted, show_path};
use lock_core::{Clock, Error, LockGuard, LockName, LossReason};
use rustix::process::{Pid, Signal};
use tokio::time::timeout;

use crate::exit::{Failure, Status, say};
use crate::run::held_locks::Held;
use crate::run::terminal::{Terminal, is_a_job};
use crate::signals::Signals;
use crate::watchdog::handle::Watchdog;
use crate::watchdog::messages::{Deadline, Ended, FromWatchdog, Job, ToWatchdog};
use crate::watchdog::termination::{Termination, has_come};

/// How long the watchdog may take for its last report, once the command has been killed.
const LAST_REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// How a command under a lock has ended.
#[derive(Debug, Default)]
pub(crate) struct CommandRun {
    not_started: Option<io::Error>,
    has_no_watchdog: bool,
    lost: Option<LossReason>,
    /// The lock that was lost, or was not extended in time.
    pub(crate) lost_lock: Option<LockName>,
    cut_short: bool,
    /// Why the extensions of that lock have failed.
    last_failure: Option<Error>,
    /// The processes that the command had left behind and the watchdog has ended.
    rest: Option<String>,
    ended: Option<Ended>,
    left: bool,
}

impl CommandRun {
    /// Starts the command under its lock and follows it to its end.
    pub(crate) async fn follow(
        (command, job): (&mut Watchdog, &Job),
        held: &Held,
        signals: &mut Signals,
        terminal: &mut Terminal,
    ) -> Self {
        let mut run = Self::default();
        let mut loss = pin!(held.lost());
        let (mut lease, mut deadline) = held.first_to_expire();
        let clock = Clock::system();
        let mut group = None;
        let mut wants_terminal = None;
        let mut awaits_terminal = false;
        let mut stop_was_sent = false;
        // While this process waited for the lock, this signal stopped it. If it can't be caught now, that does no harm.
        let _ = signals.catch_too(Signal::TSTP);
        command.start(job, Deadline { at: deadline, ttl: lease.ttl() }).await;
        let must_kill = loop {
            tokio::select! {
                biased;
                report = command.report() => match report {
                    Some(FromWatchdog::Started(started)) => {
                        group = Some(started);
                        wants_terminal = group.filter(|_| Terminal::is_for_the_command());
                    }
                    // It wants to read from the terminal, or to write there.
                    Some(FromWatchdog::Stopped(Signal::TTIN | Signal::TTOU)) if !stop_was_sent => {
                        if group.is_some_and(|group| terminal.is_foreground(group)) {
                            // The report crossed the hand-over, so there is nothing to wait for.
                            command.tell(ToWatchdog::Signal(Signal::CONT));
                        } else {
                            (wants_terminal, awaits_terminal) = (group, true);
                        }
                    }
                    Some(FromWatchdog::Stopped(signal)) => {
                        // In a pipeline Ctrl-Z reaches this process too. Whoever stops only the command does not mean
                        // the others.
                        let is_meant = group.is_some_and(|group| terminal.take_from(group, false));
                        let is_meant = std::mem::take(&mut stop_was_sent) || is_meant;
                        // Without a shell nobody would continue it after Ctrl-Z.
                        if is_meant && suspend(terminal, lease) || signal != Signal::STOP {
                            let has_use = terminal.was_given() || signal != Signal::TSTP;
                            // If the command stopped for the terminal, our SIGTSTP may still be queued in the watchdog,
                            // and must not arrive after a hand-over. The command requests the terminal again.
                            let may_have_stop_queued = matches!(signal, Signal::TTIN | Signal::TTOU);
                            wants_terminal = group.filter(|_| has_use && !may_have_stop_queued);
                            command.tell(ToWatchdog::Signal(Signal::CONT));
                        }
                    }
                    // So that Ctrl-C reaches this process. A leftover process that needs the terminal requests it.
                    Some(FromWatchdog::Lingering) => {
                        wants_terminal = wants_terminal.filter(|_| awaits_terminal);
                        if let Some(group) = group {
                            terminal.take_from(group, false);
                        }
                    }
                    Some(FromWatchdog::Ended(ended)) => {
                        run.ended = Some(ended);
                        break false;
                    }
                    Some(FromWatchdog::CutShort) => {
                        run.cut_short = true;
                        // An extension may still succeed while the command exits.
                        run.last_failure = lease.last_failure();
                    }
                    Some(report) => run.note(report),
                    None => break false,
                },
                loss = &mut loss => {
                    run.record(loss);
                    break true;
                }
                () = lease.deadline_moved(deadline) => {
                    (lease, deadline) = held.first_to_expire();
                    command.extend(Deadline { at: deadline, ttl: lease.ttl() });
                }
                // The command is stopped already, and giving it the terminal would undo a second stop.
                signal = signals.next() => if signal == Signal::TSTP && awaits_terminal {
                    suspend(terminal, lease);
                } else {
                    stop_was_sent |= signal == Signal::TSTP;
                    command.tell(ToWatchdog::Signal(signal));
                },
                // Giving it the terminal continues the command, which would undo a stop that is on its way.
                () = give(terminal, wants_terminal), if !stop_was_sent => (wants_terminal, awaits_terminal) = (None, false),
                () = has_come(Termination::before(deadline, lease.ttl()).kill_at(), &clock) => {
                    run.cut_short = true;
                    break true;
                }
            }
        };
        if must_kill {
            command.kill_command(group).await;
            while let Ok(Some(report)) = timeout(LAST_REPORT_TIMEOUT, command.report()).await {
                run.note(report);
            }
        }
        // If this process was stopped meanwhile, it hears of everything at once, and the loss is what counts.
        tokio::select! {
            biased;
            loss = &mut loss, if run.lost.is_none() => run.record(loss),
            () = ready(()) => {}
        }
        if run.ended.is_none() && run.not_started.is_none() {
            // The watchdog has said why on standard error. If it ends by itself, it has not started a command.
            run.has_no_watchdog = group.is_none() && command.has_exited();
            run.left = !run.has_no_watchdog && !command.kill(group).await;
        } else {
            // The watchdog has nothing more to report, and can end while the lock is given back.
            command.end();
        }
        if run.cut_short && run.lost.is_none() {
            run.lost_lock = Some(lease.name().clone());
        }
        let lost_guard = held.guards().iter().find(|guard| Some(guard.name()) == run.lost_lock.as_ref());
        run.last_failure = lost_guard.and_then(|guard| guard.last_failure()).or(run.last_failure);
        if let Some(group) = group {
            terminal.take_from(group, run.ended == Some(Ended::Killed(Signal::INT.as_raw())));
        }
        run
    }

    /// Notes what a report says about the outcome.
    fn note(&mut self, report: FromWatchdog) {
        match report {
            FromWatchdog::NotStarted(errno) => self.not_started = Some(io::Error::from_raw_os_error(errno)),
            FromWatchdog::CutShort => self.cut_short = true,
            FromWatchdog::EndsRest(processes) => self.rest = Some(processes),
            FromWatchdog::Ended(ended) => self.ended = Some(ended),
            FromWatchdog::Left => self.left = true,
            FromWatchdog::Started(_) | FromWatchdog::Stopped(_) | FromWatchdog::Lingering => {}
        }
    }

    fn record(&mut self, (name, reason): (LockName, LossReason)) {
        self.lost = Some(reason);
        self.lost_lock = Some(name);
    }

    /// Says what was ended although the command had ended by itself.
    pub(crate) fn tell_of_the_rest(&self) {
        if let Some(rest) = &self.rest {
            say(format_args!(
                "terminated processes that the command left behind: {rest}; raise --linger to wait for them, or \
                 start them with setsid to keep them running without the lock"
            ));
        }
    }

    /// Returns the reason to record if the run counts as a loss while its lease is still valid.
    pub(crate) fn loss_reason(&self) -> LossReason {
        if self.cut_short { LossReason::Expired } else { LossReason::Abandoned }
    }

    /// The exit status of the command, or the reason why it can't be used.
    pub(crate) fn verdict(self, command: &[OsString], lock: &str) -> Result<Status, Failure> {
        if let Some(error) = self.not_started {
            return Err(not_started(command, &error));
        }
        if self.left {
            let message = "cannot terminate some of the command's processes; they may keep running without the lock";
            return Err(Failure::new(Status::LOST, message));
        }
        let why = self.last_failure.map(|error| format!("; the last extension failed: {error}")).unwrap_or_default();
        match (self.lost, self.ended) {
            (Some(reason), _) => Err(lost(lock, format_args!("{reason}{why}"))),
            (None, _) if self.cut_short => {
                let message =
                    format!("the command was terminated because lock {} was not extended in time{why}", quoted(lock));
                Err(Failure::new(Status::LOST, message))
            }
            (None, Some(ended)) => Ok(ended.into()),
            (None, None) if self.has_no_watchdog => {
                let message = "the watchdog exited unexpectedly; the command was not started";
                Err(Failure::new(Status::SYSTEM, message))
            }
            (None, None) => Err(Failure::new(Status::LOST, "the command was killed because its watchdog died")),
        }
    }
}

/// Stops this process with its command, until a shell continues both. False where there is no shell that could.
fn suspend(terminal: &Terminal, guard: &LockGuard) -> bool {
    let is_job = is_a_job();
    if is_job {
        tell_of_suspension(guard);
        terminal.suspend();
    }
    is_job
}

/// Nobody extends the lock while this process stands still.
fn tell_of_suspension(guard: &LockGuard) {
    let lease = guard.lease();
    let left = Termination::before(lease.deadline(), lease.ttl()).term_at().since(Clock::system().now());
    say(format_args!(
        "suspended: lock {:?} stays held for {} s; the command will be terminated unless it is resumed by then",
        lease.name(),
        left.as_secs()
    ));
}

/// Gives the terminal to the group that wants it, once this process has it.
async fn give(terminal: &mut Terminal, to: Option<Pid>) {
    match to {
        Some(group) => terminal.give_to(group).await,
        None => pending().await,
    }
}

/// The failure if the lock was lost before the command had ended.
pub(crate) fn lost(lock: &str, why: impl Display) -> Failure {
    Failure::new(Status::LOST, format!("lock {} was lost while the command ran: {why}", quoted(lock)))
}

fn not_started(command: &[OsString], error: &io::Error) -> Failure {
    let path = Path::new(&command[0]);
    let text = path.to_string_lossy();
    let message = match text.split_once(' ').filter(|_| !path.exists()) {
        None => format!("cannot run {}: {error}", show_path(path)),
        Some((program, rest)) => {
            // The arguments in a shell command may include a password.
            let is_one_path = path.is_absolute() && !Path::new(program).is_file();
            let shown = if is_one_path || rest.chars().all(char::is_lowercase) {
                show_path(path)
            } else {
                format!("{} and its arguments as one program", show_path(program.as_ref()))
            };
            format!("cannot run {shown}: {error}; for a shell command, use -c")
        }
    };
    Failure::new(Status::of_start(error), message)
}

impl From<Ended> for Status {
    fn from(ended: Ended) -> Self {
        match ended {
            // The kernel keeps eight bits.
            Ended::Exited(status) => Self::wanted(status.to_le_bytes()[0]),
            Ended::Killed(signal) => Self::of_signal(signal),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_gives_its_own_status() {
        assert_eq!(Status::from(Ended::Exited(0)), Status::wanted(0));
        assert_eq!(Status::from(Ended::Exited(255)), Status::wanted(255));
        assert_eq!(Status::from(Ended::Killed(15)), Status::wanted(143));
        assert_eq!(Status::from(Ended::Killed(34)), Status::wanted(162));
    }

    fn verdict(run: CommandRun) -> Status {
        run.verdict(&["true".into()], "a").unwrap_or_else(|failure| failure.status)
    }

    #[test]
    fn without_a_watchdog_nothing_was_lost() {
        assert_eq!(verdict(CommandRun { has_no_watchdog: true, ..CommandRun::default() }), Status::SYSTEM);
        assert_eq!(verdict(CommandRun::default()), Status::LOST);
        let lost = Some(LossReason::Closed);
        assert_eq!(verdict(CommandRun { has_no_watchdog: true, lost, ..CommandRun::default() }), Status::LOST);
    }
}
