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
use crate::watchdog::pid1::{is_init, reap_orphans};
use crate::watchdog::messages::{Deadline, FILES, FromWatchdog, Job, ToWatchdog};

/// The name by which a watchdog knows what it is.
pub(crate) const NAME: &str = "lock-watchdog";

/// How many bytes are sent together with the files. Both must fit into the socket, which has 8 KiB on macOS.
const WITH_FILES: usize = 4096;

/// The watchdog as lockctl sees it, and later the command that the watchdog runs.
#[derive(Debug)]
pub(crate) struct Watchdog {
    /// None after [`kill`](Self::kill), which reaps the process. Its ID may then belong to another process.
    process: Option<Child>,
    orders: OwnedWriteHalf,
    deadlines: deadlines::Sender,
    reports: Lines<BufReader<OwnedReadHalf>>,
    /// Whether processes of the command may be running that this one cannot end: their group has not been reported
    /// yet, or they have survived SIGKILL.
    may_have_strays: bool,
}

impl Watchdog {
    /// Starts a watchdog, which gets ready while this process gets the lock.
    ///
    /// The socket takes the place of its standard input, and so nothing else that is started meanwhile inherits it.
    pub(crate) fn new() -> io::Result<Self> {
        // If the watchdog dies, this process has to end the command.
        adopt_orphans()?;
        let deadlines = deadlines::Sender::new()?;
        let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        // In a group of its own: signals for the command's group, or for lockctl's, must not reach it.
        let process = Command::new(own_program()?).arg0(NAME).stdin(OwnedFd::from(theirs)).process_group(0).spawn()?;
        let (reports, orders) = UnixStream::from_std(ours)?.into_split();
        if is_init() {
            reap_orphans(Pid::from_child(&process))?;
        }
        let reports = BufReader::new(reports).lines();
        Ok(Self { process: Some(process), orders, deadlines, reports, may_have_strays: false })
    }

    /// Tells the watchdog what to run under the lock, and until when. All in one message, or it would fall asleep in
    /// between.
    pub(crate) async fn start(&mut self, job: &Job, until: Deadline) {
        let message = [FILES, job.to_line().as_bytes(), until.to_line().as_bytes()].concat();
        // If this fails, the end of the reports will show it: a watchdog that hears nothing more ends.
        let sent = self.send_with_files(&message[..message.len().min(WITH_FILES)]);
        self.may_have_strays = sent.is_ok();
        let _ = match sent {
            Ok(sent) => self.orders.write_all(&message[sent..]).await,
            Err(_) => self.orders.shutdown().await,
        };
    }

    /// Sends the beginning of a message, together with the standard input for the command, the queue of deadlines,
    /// and the files that keep locks of this host held while anybody works under them.
    fn send_with_files(&self, message: &[u8]) -> io::Result<usize> {
        let (input, life_files) = (io::stdin(), life_files()?);
        let files: Vec<_> = [input.as_fd(), self.deadlines.receiving_end()]
            .into_iter()
            .chain(life_files.iter().map(AsFd::as_fd))
            .collect();
        let files = SendAncillaryMessage::ScmRights(&files);
        let mut space = vec![MaybeUninit::uninit(); files.size()];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(files);
        Ok(sendmsg(self.orders.as_ref(), &[IoSlice::new(message)], &mut control, SEND_FLAGS)?)
    }

    /// Passes on an extension of the lease.
    pub(crate) fn extend(&self, deadline: Deadline) {
        self.deadlines.send(deadline);
    }

    /// Tells the watchdog something. If the watchdog is stopped and the socket is full, the message is dropped. Such a
    /// short line is written completely or not at all.
    pub(crate) fn tell(&mut self, order: ToWatchdog) {
        // It also fails if the watchdog is gone, which the end of the reports shows.
        let _ = self.orders.try_write(order.to_line().as_bytes());
    }

    /// The watchdog's next report; None when there will be no more.
    ///
    /// Cancel safe, as reading lines is.
    pub(crate) async fn report(&mut self) -> Option<FromWatchdog> {
        let report = FromWatchdog::from_line(&self.reports.next_line().await.ok()??)?;
        self.may_have_strays = report == FromWatchdog::Left;
        if let FromWatchdog::Started(group) = report {
            platform::track(group);
        }
        Some(report)
    }

    /// Starts to end a watchdog whose command has ended.
    pub(crate) fn end(&mut self) {
        if let Some(process) = &mut self.process {
            // It fails when it has ended by itself.
            let _ = process.kill();
        }
    }

    /// Ends a watchdog that has no command, and reaps it. Process 1 of a container may never do that.
    pub(crate) fn dismiss(mut self) {
        self.end();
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
        self.tell(ToWatchdog::Lost);
        // After its exit, `group` may long have ended. Its last report shows whether anything is left.
        let Some(watchdog) = self.id().filter(|_| !self.has_exited()) else { return };
        Descendants::ALL.kill_tracked().await;
        let _ = match group {
            Some(group) if group_exists_below(watchdog, group) => kill_process_group(group, Signal::KILL),
            // The watchdog has reaped the command, so the kernel may reuse the group's ID.
            Some(_) => Ok(()),
            // It may have been stopped before its first report. Only the watchdog can find the command without a scan.
            None => kill_process(watchdog, Signal::CONT),
        };
        Descendants::ALL.below(watchdog).kill_all(|| false).await;
        // So that it reaps them, and reports.
        let _ = kill_process(watchdog, Signal::CONT);
    }

    /// Kills a watchdog that has failed, and what it leaves of the command. Returns whether no process is left.
    pub(crate) async fn kill(&mut self, group: Option<Pid>) -> bool {
        Descendants::ALL.kill_tracked().await;
        // Older descendants of this process do not belong to the command.
        let watchdog = self.id().and_then(|id| read_process(id.as_raw_pid()).ok().flatten());
        let descendants = Descendants::ALL.since(watchdog.map_or(0, |watchdog| watchdog.started));
        // First, so that it cannot start anything in the meantime.
        self.end();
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
