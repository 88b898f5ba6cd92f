//! Shell job control for the command: when it gets the terminal, and what happens on Ctrl-Z.
use std::future::pending;

use lock_core::{Clock, LockGuard};
use rustix::process::{Pid, Signal};

use crate::exit::log_message;
use crate::run::terminal::{Terminal, is_shell_job};
use crate::watchdog::handle::Watchdog;
use crate::watchdog::messages::ToWatchdog;
use crate::watchdog::termination::Termination;

pub(super) struct JobControl<'a> {
    terminal: &'a mut Terminal,
    /// The command's process group, once the watchdog has reported it.
    group: Option<Pid>,
    /// Whether to put the command into the foreground as soon as possible.
    wants_terminal: bool,
    /// Whether the command is stopped until it gets the terminal.
    awaits_terminal: bool,
    /// Whether SIGTSTP was forwarded, and the resulting stop has not been reported yet.
    stop_was_sent: bool,
}

impl<'a> JobControl<'a> {
    pub(super) fn new(terminal: &'a mut Terminal) -> Self {
        Self { terminal, group: None, wants_terminal: false, awaits_terminal: false, stop_was_sent: false }
    }

    pub(super) fn group(&self) -> Option<Pid> {
        self.group
    }

    pub(super) fn on_started(&mut self, group: Pid) {
        self.group = Some(group);
        self.wants_terminal = Terminal::is_for_the_command();
    }

    /// Handles the report that `signal` has stopped the command.
    pub(super) fn on_stopped(&mut self, signal: Signal, watchdog: &mut Watchdog, guard: &LockGuard) {
        let is_terminal_access = matches!(signal, Signal::TTIN | Signal::TTOU);
        if is_terminal_access && !self.stop_was_sent {
            self.on_terminal_access(watchdog);
            return;
        }

        // Decide whether the stop is meant for the whole shell job. If the command is in the foreground, Ctrl-Z reaches
        // it directly. In a pipeline, Ctrl-Z reaches this process, which forwards it. Any other stop is aimed at the
        // command alone.
        let was_foreground = self.reclaim_terminal();
        let stops_whole_job = was_foreground || self.stop_was_sent;
        self.stop_was_sent = false;
        let was_suspended = stops_whole_job && self.suspend(guard);
        // After SIGSTOP, the command stays stopped, unless the shell has just resumed the whole job. After any other
        // signal it is continued below, because without a shell nothing else would continue it after Ctrl-Z.
        if signal == Signal::STOP && !was_suspended {
            return;
        }

        let uses_terminal = self.terminal.was_given() || signal != Signal::TSTP;
        // If the command was stopped for accessing the terminal, do not hand the terminal over yet. The SIGTSTP that
        // this process forwarded may still be queued in the watchdog, and must not arrive after a hand-over. Once
        // continued, the command accesses the terminal again, which triggers the hand-over.
        self.wants_terminal = uses_terminal && !is_terminal_access;
        watchdog.send(ToWatchdog::Signal(Signal::CONT));
    }

    /// Handles a command that was stopped because it read from or wrote to the terminal while in the background.
    fn on_terminal_access(&mut self, watchdog: &mut Watchdog) {
        if self.group.is_some_and(|group| self.terminal.is_foreground(group)) {
            // The command has received the terminal since it was stopped, so it only needs to be continued.
            watchdog.send(ToWatchdog::Signal(Signal::CONT));
        } else {
            self.wants_terminal = true;
            self.awaits_terminal = true;
        }
    }

    /// Handles the report that the command has exited and left processes behind.
    ///
    /// Reclaims the terminal, so that Ctrl-C reaches this process. If a leftover process accesses the terminal later,
    /// it is stopped, and then gets the terminal back.
    pub(super) fn on_lingering(&mut self) {
        if !self.awaits_terminal {
            self.wants_terminal = false;
        }
        self.reclaim_terminal();
    }

    /// Handles a signal that this process has received.
    pub(super) fn on_signal(&mut self, signal: Signal, watchdog: &mut Watchdog, guard: &LockGuard) {
        if signal == Signal::TSTP {
            if self.awaits_terminal {
                // The command is already stopped, waiting for the terminal. Forwarding the signal would be useless,
                // since the hand-over continues the command and would undo that second stop. So only suspend this
                // process.
                self.suspend(guard);
                return;
            }
            self.stop_was_sent = true;
        }
        watchdog.send(ToWatchdog::Signal(signal));
    }

    /// Waits until this process is in the foreground, and then gives the terminal to the command. Stays pending if no
    /// hand-over is due. Cancel safe.
    pub(super) async fn hand_over_terminal(&mut self) {
        let Some(group) = self.group else { return pending().await };
        // A hand-over continues the command, which would undo a stop that is in flight.
        if !self.wants_terminal || self.stop_was_sent {
            return pending().await;
        }
        self.terminal.give_to(group).await;
        self.wants_terminal = false;
        self.awaits_terminal = false;
    }

    /// If the command is in the foreground, puts this process there instead. Returns whether the command was in the
    /// foreground.
    pub(super) fn reclaim_terminal(&self) -> bool {
        self.group.is_some_and(|group| self.terminal.reclaim_from(group))
    }

    /// Stops this process along with its command, until the shell continues both. Returns false without stopping if
    /// there is no shell with job control.
    fn suspend(&self, guard: &LockGuard) -> bool {
        if !is_shell_job() {
            return false;
        }
        report_suspension(guard);
        self.terminal.suspend();
        true
    }
}

/// Warns that the lease is not extended while this process is stopped.
fn report_suspension(guard: &LockGuard) {
    let lease = guard.lease();
    let remaining = Termination::before(lease.deadline(), lease.ttl()).term_at().since(Clock::system().now());
    log_message(format_args!(
        "suspended: lock {:?} stays held for {} s; the command will be terminated unless it is resumed by then",
        lease.name(),
        remaining.as_secs()
    ));
}
