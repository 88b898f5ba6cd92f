//! Moves process groups into the foreground of the controlling terminal, and back.
use std::fs::File;
use std::io::{self, IsTerminal};
use std::time::Duration;

use nix::sys::signal::{SigSet, SigmaskHow, Signal};
use rustix::process::{self, Pid, kill_process_group};
use rustix::termios::{tcgetpgrp, tcsetpgrp};

use crate::platform::{current_process, read_process};
use crate::watchdog::pid1::is_init;

/// How often to check whether this process has come to the foreground. Shells send no signal for that to a job that was
/// running in the background.
const FOREGROUND_POLL: Duration = Duration::from_millis(200);

/// The terminal that this process was started from, if any.
///
/// Its foreground group reads from it and gets its Ctrl-C. The command has a group of its own, which is put into the
/// foreground and back.
#[derive(Debug)]
pub(crate) struct Terminal {
    tty: Option<Tty>,
    /// Whether the command has been in the foreground.
    given: bool,
}

#[derive(Debug)]
struct Tty {
    device: File,
    /// This process's group.
    own_group: Pid,
}

impl Terminal {
    pub(crate) fn open() -> Self {
        Self { tty: Tty::open(), given: false }
    }

    /// Returns whether a command should be in the foreground from its start. In a pipeline the terminal is more likely
    /// for the last program, such as a pager, and the command gets it on its first access.
    pub(crate) fn is_for_the_command() -> bool {
        io::stdin().is_terminal() && io::stdout().is_terminal()
    }

    /// Puts `group` into the foreground as soon as this process's group is there.
    ///
    /// Cancel safe: the hand-over happens completely or not at all.
    pub(crate) async fn give_to(&mut self, group: Pid) {
        let Some(tty) = &self.tty else { return std::future::pending().await };
        while !tty.hand_over(tty.own_group, group) {
            tokio::time::sleep(FOREGROUND_POLL).await;
        }
        self.given = true;
        // It may have been stopped for an earlier access to the terminal.
        let _ = kill_process_group(group, process::Signal::CONT);
    }

    /// Puts this process's group into the foreground if `group` is there, and returns whether it was.
    pub(crate) fn reclaim_from(&self, group: Pid) -> bool {
        let Some(tty) = &self.tty else { return false };
        self.given && tty.hand_over(group, tty.own_group)
    }

    /// Sends SIGINT to this process's group, as Ctrl-C would.
    pub(crate) fn interrupt_own_group(&self) {
        if let Some(tty) = &self.tty {
            let _ = kill_process_group(tty.own_group, process::Signal::INT);
        }
    }

    /// Returns whether `group` is in the foreground.
    pub(crate) fn is_foreground(&self, group: Pid) -> bool {
        self.tty.as_ref().is_some_and(|tty| tty.is_foreground(group))
    }

    /// Returns whether the command has been in the foreground.
    pub(crate) fn was_given(&self) -> bool {
        self.given
    }

    /// Stops this process's group, as Ctrl-Z has stopped the command, and returns when the shell continues it.
    pub(crate) fn suspend(&self) {
        if let Some(tty) = &self.tty {
            let _ = kill_process_group(tty.own_group, process::Signal::STOP);
        }
    }

    /// If this process is in the foreground, terminates it by SIGINT: only then does a shell abort its script.
    pub(crate) fn exit_by_sigint(&self) {
        // The kernel discards that signal for process 1, which would then abort.
        if let Some(tty) = &self.tty
            && tty.is_foreground(tty.own_group)
            && !is_init()
        {
            // If it fails, there is still the exit status.
            let _ = signal_hook::low_level::emulate_default_handler(process::Signal::INT.as_raw());
        }
    }
}

impl Tty {
    /// Returns `None` without a controlling terminal, or if this process's group is outside of this PID namespace.
    fn open() -> Option<Self> {
        let device = File::open("/dev/tty").ok()?;
        let own_group = Pid::from_raw(current_process().ok()?.group)?;
        Some(Self { device, own_group })
    }

    fn is_foreground(&self, group: Pid) -> bool {
        tcgetpgrp(&self.device) == Ok(group)
    }

    /// Replaces `from` with `to` in the foreground, and returns whether that has succeeded. If the shell has put
    /// another group there in the meantime, that one stays.
    fn hand_over(&self, from: Pid, to: Pid) -> bool {
        self.is_foreground(from) && with_sigttou_blocked(|| tcsetpgrp(&self.device, to)).is_ok()
    }
}

/// Returns whether a shell with job control has started this process's group, and can continue it after a stop.
///
/// That is the case if the nearest ancestor in another group is in the same session.
pub(crate) fn is_shell_job() -> bool {
    let Ok(mut member) = current_process() else { return false };
    while let Ok(Some(parent)) = read_process(member.parent) {
        if parent.group != member.group {
            return parent.session == member.session;
        }
        member = parent;
    }
    false
}

/// Runs `body` without being stopped for accessing the terminal from the background.
fn with_sigttou_blocked(body: impl FnOnce() -> rustix::io::Result<()>) -> io::Result<()> {
    let previous_mask = SigSet::from(Signal::SIGTTOU).thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
    let result = body();
    previous_mask.thread_set_mask()?;
    Ok(result?)
}
