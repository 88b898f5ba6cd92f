use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions, WaitStatus, getpid, kill_process_group, set_child_subreaper, wait};

use crate::watchdog::descendants::{Process, Reach, descendants};
use crate::watchdog::messages::{Ended, Job};
use crate::watchdog::termination::GIVE_UP_AFTER;

/// How often to check whether a process tree is gone, if no signal tells.
pub(crate) const POLL: Duration = Duration::from_millis(10);

/// How often to kill the processes that are still there. Together this takes at least as long as a watchdog waits.
const KILLS: u128 = GIVE_UP_AFTER.as_millis() / POLL.as_millis();

/// A command and everything that it has started. Once the command has ended by itself, processes that have left its
/// session no longer belong to it.
///
/// The command leads a process group of its own. `timeout`, a shell with job control and another lockctl put what they
/// start into further groups, so the tree is found by following parents to their children. Orphans become children of
/// this process, so none gets lost.
#[derive(Debug)]
pub(crate) struct ProcessTree {
    command: Child,
    ended: Option<Ended>,
    childless: bool,
    reach: Reach,
}

/// Makes orphans below this process its own children, and not those of init, which may take long to reap them or never
/// do.
pub(crate) fn adopt_orphans() -> io::Result<()> {
    Ok(set_child_subreaper(Some(getpid()))?)
}

impl ProcessTree {
    /// Starts a command with the standard output, the environment and the working directory of this process, but for its variables.
    pub(crate) fn start(job: &Job, input: OwnedFd) -> io::Result<Self> {
        let mut command = Command::new(&job.command[0]);
        for (name, value) in &job.variables {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        let command = command.args(&job.command[1..]).stdin(input).process_group(0).spawn()?;
        Ok(Self { command, ended: None, childless: false, reach: Reach::Session })
    }

    /// The command's process group.
    pub(crate) fn group(&self) -> Pid {
        Pid::from_child(&self.command)
    }

    /// How the command itself ended, if it has.
    pub(crate) fn ended(&self) -> Option<Ended> {
        self.ended
    }

    /// From now on, processes that have left the session count as well. The lock is lost, and they may be the ones that
    /// do the work, as under `su`.
    pub(crate) fn has_no_lock(&mut self) {
        self.reach = Reach::Everywhere;
    }

    /// Sends a signal to the command's process group.
    pub(crate) fn hand_on(&self, signal: Signal) {
        // Once the command has ended, the kernel may give the group's number to others.
        if self.ended.is_none() {
            // It fails when the group is another user's, which is fine.
            let _ = kill_process_group(self.group(), signal);
        }
    }

    /// Sends a signal to the whole tree, once: for many programs a second SIGTERM means something else than the first.
    /// Returns the processes outside of the command's group that it has reached.
    pub(crate) fn send(&self, signal: Signal) -> Vec<Process> {
        self.hand_on(signal);
        let reached = Some(self.group()).filter(|_| self.ended.is_none());
        send(signal, reached, self.reach, 0)
    }

    /// Like [`send`](Self::send) with SIGTERM, followed by SIGCONT so that stopped processes handle it. Both share one
    /// scan of `/proc`, which is slow on a busy host and delays reaping and SIGKILL.
    pub(crate) fn terminate(&self) -> Vec<Process> {
        let reached = self.send(Signal::TERM);
        self.hand_on(Signal::CONT);
        for process in &reached {
            process.signal(Signal::CONT);
        }
        reached
    }

    /// Reaps all children that have ended: the command, and orphans. If the command was stopped, returns the signal.
    pub(crate) fn reap(&mut self) -> Option<Signal> {
        let mut stopped = None;
        while let Some((child, status)) = self.next_news() {
            if child != self.group() {
                continue;
            }
            stopped = status.stopping_signal().and_then(Signal::from_named_raw);
            let killed = || status.terminating_signal().map(Ended::Killed);
            self.ended = status.exit_status().map(Ended::Exited).or_else(killed);
        }
        stopped
    }

    fn next_news(&mut self) -> Option<(Pid, WaitStatus)> {
        let news = wait(WaitOptions::NOHANG | WaitOptions::UNTRACED);
        self.childless = matches!(news, Err(Errno::CHILD));
        news.ok().flatten()
    }

    /// Whether nobody is left. To be asked after [`reap`](Self::reap).
    pub(crate) fn is_gone(&self) -> bool {
        // Without children there are no descendants, and /proc need not be searched.
        self.ended.is_some() && (self.childless || is_gone(self.reach, 0))
    }
}

/// If anything ends the watchdog early, the command must not go on without it.
impl Drop for ProcessTree {
    fn drop(&mut self) {
        if !self.is_gone() {
            self.has_no_lock();
            self.send(Signal::KILL);
        }
    }
}

/// Kills whatever is below this process and was started at `since` or later: a watchdog, and the tree that it may leave.
/// False when somebody is still there after many tries.
///
/// It counts tries and not time, since this process may be paused between a check and a kill for longer than any limit.
pub(crate) async fn kill_all(since: u64) -> bool {
    for _ in 0..KILLS {
        while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
        if is_gone(Reach::Everywhere, since) {
            return true;
        }
        send(Signal::KILL, None, Reach::Everywhere, since);
        tokio::time::sleep(POLL).await;
    }
    false
}

/// Sends a signal to every descendant outside of the process group that it has reached already.
fn send(signal: Signal, reached: Option<Pid>, reach: Reach, since: u64) -> Vec<Process> {
    let mut members = descendants(reach, since).unwrap_or_default();
    members.retain(|member| reached.is_none() || member.group() != reached);
    // It fails when the member has ended meanwhile or is another user's; `is_gone` will tell.
    members.retain(|member| member.signal(signal));
    members
}

fn is_gone(reach: Reach, since: u64) -> bool {
    descendants(reach, since).is_ok_and(|left| left.is_empty())
}
