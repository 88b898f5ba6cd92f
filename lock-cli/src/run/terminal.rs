//! Moves process groups into the foreground of the controlling terminal, and back.
use std::fs::File;
use std::io::{self, IsTerminal};
use std::time::Duration;

use nix::sys::signal::{SigSet, SigmaskHow, Signal};
use rustix::process::{self, Pid, kill_process_group};
use rustix::termios::{tcgetpgrp, tcsetpgrp};

use crate::platform::{current_process, read_process};
use crate::watchdog::pid1::is_init;

/// How often to check whether this process has come to the foreground. Polling is necessary because a shell sends no
/// signal when it moves a running job from the background to the foreground.
const FOREGROUND_POLL: Duration = Duration::from_millis(200);

/// The terminal that this process was started from, if any.
///
/// Only the terminal's foreground process group can read from the terminal and receives Ctrl-C. The command runs in its
/// own group, so lockctl has to move that group into the foreground and back.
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

    /// Returns whether the command should be in the foreground from its start.
    ///
    /// In a pipeline it should not, since the last program, such as a pager, is more likely to need the terminal. The
    /// command then gets the terminal when it first accesses it.
    pub(crate) fn is_for_the_command() -> bool {
        io::stdin().is_terminal() && io::stdout().is_terminal()
    }

    /// Waits until this process's group is in the foreground, and then puts `group` there instead.
    ///
    /// Cancel safe: the hand-over happens completely or not at all.
    pub(crate) async fn give_to(&mut self, group: Pid) {
        let Some(tty) = &self.tty else { return std::future::pending().await };
        while !tty.hand_over(tty.own_group, group) {
            tokio::time::sleep(FOREGROUND_POLL).await;
        }
        self.given = true;
        // Continue the group, since it may have been stopped for an earlier access to the terminal.
        let _ = kill_process_group(group, process::Signal::CONT);
    }

    /// If `group` is in the foreground, puts this process's group there instead. Returns whether it has done so.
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

    /// Stops this process's group, to match a command that Ctrl-Z has stopped. Returns when the shell continues the
    /// group.
    pub(crate) fn suspend(&self) {
        if let Some(tty) = &self.tty {
            let _ = kill_process_group(tty.own_group, process::Signal::STOP);
        }
    }

    /// Terminates this process with SIGINT if it is in the foreground. A shell aborts its script only if the child was
    /// killed by that signal, and not if the child merely exits with the corresponding status.
    pub(crate) fn exit_by_sigint(&self) {
        // Process 1 is exempt: the kernel would discard its SIGINT, and `emulate_default_handler` would then abort.
        if let Some(tty) = &self.tty
            && tty.is_foreground(tty.own_group)
            && !is_init()
        {
            // If this fails, the caller still exits with the status for SIGINT.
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
