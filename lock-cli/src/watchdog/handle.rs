//! lockctl's handle to its watchdog process.
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};

use lock_file::life_files;
use rustix::io::Errno;
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, sendmsg};
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, WaitOptions, kill_process, kill_process_group, wait, waitid,
};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};

use crate::platform::{
    self, ADOPTS_ORPHANS, SEND_FLAGS, group_exists_below, orphans_remain, own_program, read_process,
};
use crate::watchdog::deadlines;
use crate::watchdog::descendants::{Descendants, adopt_orphans};
use crate::watchdog::group::signal_group;
use crate::watchdog::messages::{Deadline, FILES, FromWatchdog, Job, ToWatchdog};
use crate::watchdog::pid1::{is_init, reap_orphans};

/// The `argv[0]` that makes this program run as a watchdog.
pub(crate) const NAME: &str = "lock-watchdog";

/// The maximum number of bytes to send in the same call as the file descriptors. The bytes and the descriptors must fit
/// into the socket's buffer together, and that has 8 KiB on macOS.
const BYTES_WITH_FILES: usize = 4096;

/// lockctl's handle to the watchdog process, through which it also controls the command once that has started.
#[derive(Debug)]
pub(crate) struct Watchdog {
    /// The watchdog process. It is `None` after [`kill_with_command`](Self::kill_with_command), which reaps the
    /// process, so that the kernel may reuse its ID.
    process: Option<Child>,
    requests: OwnedWriteHalf,
    deadlines: deadlines::Sender,
    reports: Lines<BufReader<OwnedReadHalf>>,
    /// Whether the command may have running processes that lockctl cannot kill, either because their group has not been
    /// reported yet or because they have survived SIGKILL.
    may_have_strays: bool,
}

impl Watchdog {
    /// Starts a watchdog, which initializes while this process acquires the lock.
    ///
    /// The watchdog gets its end of the socket as its standard input. That way, no other process that is started in the
    /// meantime inherits the socket.
    pub(crate) fn new() -> io::Result<Self> {
        // If the watchdog dies, this process has to terminate the command.
        adopt_orphans()?;
        let deadlines = deadlines::Sender::new()?;
        let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        // The watchdog gets its own process group, so that signals for the command's group or lockctl's do not reach
        // it.
        let process = Command::new(own_program()?).arg0(NAME).stdin(OwnedFd::from(theirs)).process_group(0).spawn()?;
        let (reports, requests) = UnixStream::from_std(ours)?.into_split();
        if is_init() {
            reap_orphans(Pid::from_child(&process))?;
        }
        let reports = BufReader::new(reports).lines();
        Ok(Self { process: Some(process), requests, deadlines, reports, may_have_strays: false })
    }

    /// Sends the job and its first deadline. They are one message, so that the watchdog wakes up only once.
    pub(crate) async fn start(&mut self, job: &Job, until: Deadline) {
        let message = [FILES, job.to_line().as_bytes(), until.to_line().as_bytes()].concat();
        // If sending fails, shut the socket down. The watchdog then exits, and the caller notices that when
        // `next_report` returns `None`.
        let sent = self.send_with_files(&message[..message.len().min(BYTES_WITH_FILES)]);
        self.may_have_strays = sent.is_ok();
        let _ = match sent {
            Ok(sent_bytes) => self.requests.write_all(&message[sent_bytes..]).await,
            Err(_) => self.requests.shutdown().await,
        };
    }

    /// Sends the beginning of a message, and returns the number of bytes sent.
    ///
    /// These file descriptors are attached: the standard input for the command, the queue of deadlines, and the life
    /// files. A life file keeps a lock on this host held for as long as any process has the file open.
    fn send_with_files(&self, message: &[u8]) -> io::Result<usize> {
        let input = io::stdin();
        let life_files = life_files()?;
        let files: Vec<_> = [input.as_fd(), self.deadlines.receiving_end()]
            .into_iter()
            .chain(life_files.iter().map(AsFd::as_fd))
            .collect();
        let attachment = SendAncillaryMessage::ScmRights(&files);
        let mut space = vec![MaybeUninit::uninit(); attachment.size()];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(attachment);
        Ok(sendmsg(self.requests.as_ref(), &[IoSlice::new(message)], &mut control, SEND_FLAGS)?)
    }

    /// Forwards an extension of the lease.
    pub(crate) fn extend(&self, deadline: Deadline) {
        self.deadlines.send(deadline);
    }

    /// Sends a request without blocking. If the watchdog is stopped and the socket is full, the request is dropped. A
    /// request is short enough to be written either completely or not at all.
    pub(crate) fn send(&mut self, request: ToWatchdog) {
        // The write also fails if the watchdog is gone. The caller notices that when `next_report` returns `None`.
        let _ = self.requests.try_write(request.to_line().as_bytes());
    }

    /// Returns the watchdog's next report, or `None` if there will be no more.
    ///
    /// Cancel safe, because `Lines::next_line` is.
    pub(crate) async fn next_report(&mut self) -> Option<FromWatchdog> {
        let Ok(Some(line)) = self.reports.next_line().await else { return None };
        let report = FromWatchdog::from_line(&line)?;
        self.may_have_strays = report == FromWatchdog::Survivors;
        if let FromWatchdog::Started(group) = report {
            platform::track(group);
        }
        Some(report)
    }

    /// Sends SIGKILL to the watchdog, without waiting for its exit.
    pub(crate) fn start_kill(&mut self) {
        if let Some(process) = &mut self.process {
            // This fails if it has already exited.
            let _ = process.kill();
        }
    }

    /// Kills a watchdog that has no command, and reaps it. If it were left to process 1 of a container, it might never
    /// be reaped.
    pub(crate) fn dismiss(mut self) {
        self.start_kill();
        if let Some(process) = &mut self.process {
            let _ = process.wait();
        }
    }

    /// Returns whether the watchdog has exited by itself. It is not reaped, so its ID stays valid.
    pub(crate) fn has_exited(&self) -> bool {
        let peek = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        self.id().is_some_and(|id| matches!(waitid(WaitId::Pid(id), peek), Ok(Some(status)) if status.exited()))
    }

    fn id(&self) -> Option<Pid> {
        self.process.as_ref().map(Pid::from_child)
    }

    /// Kills the command, which leads `group`, and its descendants.
    ///
    /// This asks the watchdog to kill them, but also kills them directly, since the watchdog may be stopped.
    pub(crate) async fn kill_command(&mut self, group: Option<Pid>) {
        self.send(ToWatchdog::Lost);
        // If the watchdog has exited, `group` may have ended long ago, so it is not safe to signal. The watchdog's last
        // report shows whether any process is left.
        if self.has_exited() {
            return;
        }
        let Some(watchdog) = self.id() else { return };
        Descendants::ALL.kill_tracked().await;
        let _ = match group {
            Some(group) if group_exists_below(watchdog, group) => kill_process_group(group, Signal::KILL),
            // The watchdog has reaped the command, so the kernel may reuse the group's ID.
            Some(_) => Ok(()),
            // The group is unknown, perhaps because the watchdog was stopped before its first report. Continue the
            // watchdog, since it alone can find the command without a scan.
            None => kill_process(watchdog, Signal::CONT),
        };
        // This process cannot reap the watchdog's descendants. The watchdog reaps them and then sends its last report,
        // so continue it afterwards in case it is stopped.
        let reap_nothing = || false;
        Descendants::ALL.below(watchdog).kill_all(reap_nothing).await;
        let _ = kill_process(watchdog, Signal::CONT);
    }

    /// Kills a watchdog that has failed, and the command's remaining processes. Returns whether no process is left.
    pub(crate) async fn kill_with_command(&mut self, group: Option<Pid>) -> bool {
        Descendants::ALL.kill_tracked().await;
        // Descendants that are older than the watchdog do not belong to the command.
        let watchdog = self.id().and_then(|id| read_process(id.as_raw_pid()).ok().flatten());
        let descendants = Descendants::ALL.since(watchdog.map_or(0, |watchdog| watchdog.started));
        // Kill the watchdog first, so that it cannot start a process in the meantime.
        self.start_kill();
        self.process = None;
        let kill_group_and_reap = || {
            if let Some(group) = group {
                signal_group(group, Signal::KILL);
            }
            reap_children() && !orphans_remain()
        };
        let is_gone = descendants.kill_all(kill_group_and_reap).await;
        self.may_have_strays |= !is_gone;
        is_gone && !self.must_keep_lock()
    }

    /// Returns whether the lease has to expire instead of being released, because the command may still be running.
    pub(crate) fn must_keep_lock(&self) -> bool {
        !ADOPTS_ORPHANS && self.process.is_none() && self.may_have_strays
    }
}

/// Reaps the children that have exited, and returns whether no child is left.
fn reap_children() -> bool {
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some(_)) => {}
            other => return matches!(other, Err(Errno::CHILD)),
        }
    }
}
