//! Finds and signals the descendants of this process.
//!
//! Signaling the command's process group is not enough, because some programs start their children in new groups: for
//! example `timeout`, a shell with job control, or another lockctl.
//!
//! A scan for descendants can be slow, so it runs on a dedicated thread while the caller's timers keep running.
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use rustix::process::{Pid, Signal, getpid};
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::platform::{self, candidates, current_process, orphans_remain, signal_process, tracked_groups};
use crate::process::Process;

/// The polling interval for processes whose exit sends no SIGCHLD to this process.
pub(super) const POLL: Duration = Duration::from_millis(10);

/// How many times SIGKILL is sent before giving up. A process can survive it if it belongs to another user or is stuck
/// in the kernel.
///
/// This is a count rather than a timeout, because this process may be paused between a check and a kill for longer than
/// any timeout.
const KILL_ATTEMPTS: u32 = 100;

/// Makes this process adopt its orphaned descendants, if the platform supports that. Also ensures that a child that
/// exits remains a zombie until this process reaps it.
pub(super) fn adopt_orphans() -> io::Result<()> {
    // Install a handler for SIGCHLD. If that signal was inherited as ignored, the kernel would reap the children
    // itself.
    signal_hook::flag::register(Signal::CHILD.as_raw(), Arc::default())?;
    platform::adopt_orphans()
}

/// A selection of this process's descendants. It never includes descendants in this process's own process group.
#[derive(Clone, Copy, Debug)]
pub(super) struct Descendants {
    includes_other_sessions: bool,
    /// Processes that started before this time are excluded. The unit is that of `Process::started`.
    since: u64,
    excluded_group: Option<Pid>,
    /// The descendant to start from, instead of this process.
    root: Option<Pid>,
}

impl Descendants {
    pub(super) const ALL: Self = Self { includes_other_sessions: true, since: 0, excluded_group: None, root: None };
    pub(super) const IN_SESSION: Self = Self { includes_other_sessions: false, ..Self::ALL };

    /// Excludes the children that started before `since`, and their descendants. Such children exist if a process that
    /// already had children has replaced itself with lockctl through exec.
    pub(super) fn since(self, since: u64) -> Self {
        Self { since, ..self }
    }

    pub(super) fn below(self, root: Pid) -> Self {
        Self { root: Some(root), ..self }
    }

    pub(super) fn outside_of(self, excluded_group: Option<Pid>) -> Self {
        Self { excluded_group, ..self }
    }

    /// Lists the processes.
    ///
    /// A zombie is listed if it is a child of this process, since it may have forked during the scan, and the scan may
    /// have missed its new child. An empty list therefore proves that no process is left only if the caller reaps
    /// nothing during the scan.
    pub(super) async fn list(self) -> io::Result<Vec<Process>> {
        on_thread(move || self.scan()).await
    }

    /// Sends SIGTERM to each process, followed by SIGCONT so that a stopped process can handle it. Returns the
    /// processes that have received SIGTERM.
    pub(super) async fn terminate(self) -> Vec<Process> {
        on_thread(move || {
            let mut terminated = Vec::new();
            for process in self.scan().unwrap_or_default() {
                let is_sent = !process.is_zombie && signal_process(&process, Signal::TERM);
                signal_process(&process, Signal::CONT);
                if is_sent {
                    terminated.push(process);
                }
            }
            terminated
        })
        .await
    }

    /// Kills the tracked process groups. Only a platform that cannot adopt orphans tracks any.
    ///
    /// Such a platform can find descendants in other groups only while their parents are alive, so this scans for them
    /// before the kill. The groups are stopped during the scan, so that they do no more work, no matter how long it
    /// takes.
    pub(super) async fn kill_tracked(self) {
        if orphans_remain() {
            self.signal_tracked(Signal::STOP);
            let _ = self.list().await;
            self.signal_tracked(Signal::KILL);
        }
    }

    fn signal_tracked(self, signal: Signal) {
        let Ok(own) = current_process() else { return };
        for group in self.select(&own, tracked_groups(self.root.unwrap_or_else(getpid))) {
            signal_process(&group, signal);
        }
    }

    /// Scans on the calling thread, and sends SIGKILL once to each process. Returns `true` if the scan found no
    /// process.
    pub(super) fn kill_blocking(self) -> bool {
        let Ok(found) = self.scan() else { return false };
        for process in &found {
            signal_process(process, Signal::KILL);
        }
        found.is_empty()
    }

    /// Sends SIGKILL until no process is left, and returns whether that has succeeded.
    ///
    /// `reap` has to reap this process's children, and return whether no descendant is left.
    pub(super) async fn kill_all(self, mut reap: impl FnMut() -> bool) -> bool {
        for _ in 0..KILL_ATTEMPTS {
            let is_all_reaped = reap();
            if is_all_reaped {
                return true;
            }
            let found_no_process = on_thread(move || self.kill_blocking()).await;
            if found_no_process {
                return true;
            }
            sleep(POLL).await;
        }
        false
    }

    fn scan(self) -> io::Result<Vec<Process>> {
        Ok(self.select(&current_process()?, candidates(self.root.unwrap_or_else(getpid))?))
    }

    fn select(self, own: &Process, candidates: Vec<Process>) -> Vec<Process> {
        let mut children = HashMap::<i32, Vec<Process>>::new();
        for process in candidates.into_iter().filter(|process| process.started >= self.since) {
            children.entry(process.parent).or_default().push(process);
        }
        let mut found = Vec::new();
        let mut unvisited = children.remove(&self.root.map_or(own.id, Pid::as_raw_pid)).unwrap_or_default();
        while let Some(process) = unvisited.pop() {
            unvisited.extend(children.remove(&process.id).unwrap_or_default());
            if self.includes(own, &process) {
                found.push(process);
            }
        }
        found.sort_by_key(|process| process.id);
        found
    }

    /// Returns whether the descendant `process` belongs to the selection. `own` is the current process.
    fn includes(self, own: &Process, process: &Process) -> bool {
        if process.is_zombie && process.parent != own.id {
            return false;
        }
        if !self.includes_other_sessions && process.session != own.session {
            return false;
        }
        let is_excluded = self.excluded_group.is_some_and(|group| group.as_raw_pid() == process.group);
        process.group != own.group && !is_excluded
    }
}

/// Runs `work` on a new thread. If no thread can be started, because the command has used up the limit on tasks, runs
/// `work` on the calling thread.
async fn on_thread<T: Send + 'static>(work: impl FnOnce() -> T + Copy + Send + 'static) -> T {
    let (sender, result) = oneshot::channel();
    let _ = thread::Builder::new().spawn(move || {
        let _ = sender.send(work());
    });
    result.await.unwrap_or_else(|_| work())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(id: i32, parent: i32, group: i32, session: i32) -> Process {
        Process { id, parent, group, session, started: 7, ..Process::default() }
    }

    fn zombie(process: Process) -> Process {
        Process { is_zombie: true, ..process }
    }

    #[test]
    fn descendants_are_found_through_their_parents() {
        let own = process(10, 1, 10, 5);
        let mut others = vec![
            process(14, 13, 13, 5),
            process(13, 12, 13, 5),
            process(12, 10, 12, 5),
            process(20, 1, 20, 5),
            own.clone(),
            process(16, 15, 15, 15),
            process(15, 10, 15, 15),
            process(17, 15, 12, 5),
            process(18, 10, 10, 5),
            zombie(process(19, 12, 12, 5)),
            zombie(process(21, 10, 12, 5)),
        ];
        let found = |others: &[Process], descendants: Descendants| {
            Vec::from_iter(descendants.select(&own, others.to_vec()).iter().map(|process| process.id))
        };
        assert_eq!(found(&others, Descendants::IN_SESSION), [12, 13, 14, 17, 21]);
        assert_eq!(found(&others, Descendants::ALL), [12, 13, 14, 15, 16, 17, 21]);
        assert_eq!(found(&others, Descendants::ALL.outside_of(Pid::from_raw(12))), [13, 14, 15, 16]);
        assert_eq!(found(&others, Descendants::ALL.below(Pid::from_raw(12).unwrap())), [13, 14]);
        others[2].started = 6;
        assert_eq!(found(&others, Descendants::ALL.since(7)), [15, 16, 17, 21]);
    }
}
