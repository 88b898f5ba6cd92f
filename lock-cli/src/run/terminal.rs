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
    /// The terminal, and this process's group.
    found: Option<(File, Pid)>,
    /// Whether the command has been in the foreground.
    given: bool,
}

impl Terminal {
    pub(crate) fn open() -> Self {
        let found = File::open("/dev/tty").ok().and_then(|device| Some((device, own_group()?)));
        Self { found, given: false }
    }

    /// Whether a command should be in the foreground from its start. In a pipeline the terminal is more likely for the
    /// last program, such as a pager, and the command gets it when it asks.
    pub(crate) fn is_for_the_command() -> bool {
        io::stdin().is_terminal() && io::stdout().is_terminal()
    }

    /// Puts `group` into the foreground as soon as this process's group is there.
    ///
    /// Cancel safe: it is done at once or not at all.
    pub(crate) async fn give_to(&mut self, group: Pid) {
        let Some((device, own)) = &self.found else { return std::future::pending().await };
        while !hand_over(device, *own, group) {
            tokio::time::sleep(FOREGROUND_POLL).await;
        }
        self.given = true;
        // It may have been stopped because it has touched the terminal before.
        let _ = kill_process_group(group, process::Signal::CONT);
    }

    /// Puts this process's group into the foreground if `group` is there. If the command was `interrupted` by Ctrl-C,
    /// that was meant for the whole foreground, but this process's group did not get it. Returns whether `group` was
    /// there.
    pub(crate) fn take_from(&self, group: Pid, interrupted: bool) -> bool {
        let Some((device, own)) = &self.found else { return false };
        let was_there = self.given && hand_over(device, group, *own);
        if was_there && interrupted {
            let _ = kill_process_group(*own, process::Signal::INT);
        }
        was_there
    }

    /// Returns whether `group` is in the foreground.
    pub(crate) fn is_foreground(&self, group: Pid) -> bool {
        self.found.as_ref().is_some_and(|(device, _)| tcgetpgrp(device) == Ok(group))
    }

    /// Whether the command has been in the foreground.
    pub(crate) fn was_given(&self) -> bool {
        self.given
    }

    /// Stops this process's group, as Ctrl-Z has stopped the command, and returns when the shell continues it.
    pub(crate) fn suspend(&self) {
        if let Some((_, own)) = &self.found {
            let _ = kill_process_group(*own, process::Signal::STOP);
        }
    }

    /// If this process is in the foreground, ends it by SIGINT itself: a shell ends its script only if it sees that.
    pub(crate) fn end_by_interrupt(&self) {
        // The kernel discards that signal for process 1, which would then abort.
        if let Some((device, own)) = &self.found
            && tcgetpgrp(device) == Ok(*own)
            && !is_init()
        {
            // If it fails, there is still the exit status.
            let _ = signal_hook::low_level::emulate_default_handler(process::Signal::INT.as_raw());
        }
    }
}

/// Returns whether a shell with job control has started this process's group, and can continue it after a stop.
pub(crate) fn is_a_job() -> bool {
    let mut process = current_process().ok();
    while let Some(member) = process {
        process = read_process(member.parent).ok().flatten();
        if let Some(parent) = process.as_ref().filter(|parent| parent.group != member.group) {
            return parent.session == member.session;
        }
    }
    false
}

/// Returns this process's group, unless that is outside of this PID namespace.
fn own_group() -> Option<Pid> {
    Pid::from_raw(current_process().ok()?.group)
}

/// If the shell has put another group there meanwhile, that one stays.
fn hand_over(device: &File, from: Pid, to: Pid) -> bool {
    tcgetpgrp(device) == Ok(from) && unstopped(|| tcsetpgrp(device, to)).is_ok()
}

/// Runs `body` without being stopped for touching the terminal from the background.
fn unstopped(body: impl FnOnce() -> rustix::io::Result<()>) -> io::Result<()> {
    let touching = SigSet::from(Signal::SIGTTOU);
    let before = touching.thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
    let done = body();
    before.thread_set_mask()?;
    Ok(done?)
}
