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

/// How many bytes are sent together with the files. Both must fit into the socket, which has 8 KiB on macOS.
const BYTES_WITH_FILES: usize = 4096;

/// The watchdog as lockctl sees it, and later the command that the watchdog runs.
#[derive(Debug)]
pub(crate) struct Watchdog {
    /// None after [`kill_with_command`](Self::kill_with_command), which reaps the process. Its ID may then be reused.
    process: Option<Child>,
    requests: OwnedWriteHalf,
    deadlines: deadlines::Sender,
    reports: Lines<BufReader<OwnedReadHalf>>,
    /// Whether processes of the command may be running that this one cannot kill: their group has not been reported
    /// yet, or they have survived SIGKILL.
    may_have_strays: bool,
}

impl Watchdog {
    /// Starts a watchdog, which initializes while this process acquires the lock.
    ///
    /// The socket takes the place of its standard input, and so nothing else that is started meanwhile inherits it.
    pub(crate) fn new() -> io::Result<Self> {
        // If the watchdog dies, this process has to terminate the command.
        adopt_orphans()?;
        let deadlines = deadlines::Sender::new()?;
        let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        // In a group of its own: signals for the command's group, or for lockctl's, must not reach it.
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
        // If this fails, the end of the reports will show it: a watchdog exits when its socket is shut down.
        let sent = self.send_with_files(&message[..message.len().min(BYTES_WITH_FILES)]);
        self.may_have_strays = sent.is_ok();
        let _ = match sent {
            Ok(sent) => self.requests.write_all(&message[sent..]).await,
            Err(_) => self.requests.shutdown().await,
        };
    }

    /// Sends the beginning of a message, together with the standard input for the command, the queue of deadlines,
    /// and the files that keep locks of this host held while any process works under them.
    fn send_with_files(&self, message: &[u8]) -> io::Result<usize> {
        let input = io::stdin();
        let life_files = life_files()?;
        let files: Vec<_> = [input.as_fd(), self.deadlines.receiving_end()]
            .into_iter()
            .chain(life_files.iter().map(AsFd::as_fd))
            .collect();
        let files = SendAncillaryMessage::ScmRights(&files);
        let mut space = vec![MaybeUninit::uninit(); files.size()];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(files);
        Ok(sendmsg(self.requests.as_ref(), &[IoSlice::new(message)], &mut control, SEND_FLAGS)?)
    }

    /// Forwards an extension of the lease.
    pub(crate) fn extend(&self, deadline: Deadline) {
        self.deadlines.send(deadline);
    }

    /// Sends a request without blocking. It is dropped if the watchdog is stopped and the socket is full. Such a short
    /// line is written completely or not at all.
    pub(crate) fn send(&mut self, request: ToWatchdog) {
        // It also fails if the watchdog is gone, which the end of the reports shows.
        let _ = self.requests.try_write(request.to_line().as_bytes());
    }

    /// Returns the watchdog's next report, or `None` if there will be no more.
    ///
    /// Cancel safe, as reading lines is.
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

    /// Kills a watchdog that has no command, and reaps it. Process 1 of a container may never do that.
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

    /// Kills the command, which leads `group`, and its descendants. The watchdog does so too, but it may be stopped.
    pub(crate) async fn kill_command(&mut self, group: Option<Pid>) {
        self.send(ToWatchdog::Lost);
        // If the watchdog has exited, `group` may have ended long ago. The last report shows whether anything is left.
        if self.has_exited() {
            return;
        }
        let Some(watchdog) = self.id() else { return };
        Descendants::ALL.kill_tracked().await;
        let _ = match group {
            Some(group) if group_exists_below(watchdog, group) => kill_process_group(group, Signal::KILL),
            // The watchdog has reaped the command, so the kernel may reuse the group's ID.
            Some(_) => Ok(()),
            // It may have been stopped before its first report. Only the watchdog can find the command without a scan.
            None => kill_process(watchdog, Signal::CONT),
        };
        // This process cannot reap them. The watchdog does, and then reports, so it has to be running.
        let reap_nothing = || false;
        Descendants::ALL.below(watchdog).kill_all(reap_nothing).await;
        let _ = kill_process(watchdog, Signal::CONT);
    }

    /// Kills a watchdog that has failed, and what it leaves of the command. Returns whether no process is left.
    pub(crate) async fn kill_with_command(&mut self, group: Option<Pid>) -> bool {
        Descendants::ALL.kill_tracked().await;
        // Older descendants of this process do not belong to the command.
        let watchdog = self.id().and_then(|id| read_process(id.as_raw_pid()).ok().flatten());
        let descendants = Descendants::ALL.since(watchdog.map_or(0, |watchdog| watchdog.started));
        // First, so that it cannot start anything in the meantime.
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

/// Reaps the children that have exited, and returns whether there are no others.
fn reap_children() -> bool {
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some(_)) => {}
            other => return matches!(other, Err(Errno::CHILD)),
        }
    }
}
