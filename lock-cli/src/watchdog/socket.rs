//! The watchdog's end of its socket to lockctl.
use std::io::{self, BufRead, Cursor, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::rc::Rc;

use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendFlags, recvmsg, send};
use rustix::stdio::dup2_stdin;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader, Chain, Lines};

use crate::watchdog::deadlines;
use crate::watchdog::messages::{Deadline, FILES, FromWatchdog, Job, ToWatchdog};

/// The maximum number of file descriptors that the kernel passes in one message.
const MAX_FILES: usize = 253;

pub(super) struct Files {
    pub(super) deadlines: deadlines::Receiver,
    /// Files that keep a lock held for as long as they are open. The command inherits them.
    _life_files: Vec<OwnedFd>,
}

/// The socket in blocking mode. The watchdog uses it until the command has started, since creating an async runtime
/// first would delay that start.
pub(super) struct Socket {
    reader: io::BufReader<UnixStream>,
}

impl Socket {
    /// Takes the socket that lockctl has passed as standard input.
    pub(super) fn from_stdin() -> io::Result<Self> {
        let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
        Ok(Self { reader: io::BufReader::new(socket) })
    }

    /// Receives the open files. The first one becomes the standard input of this process, which the command inherits.
    /// Returns `None` if lockctl has no command to run.
    pub(super) fn receive_files(&self) -> io::Result<Option<Files>> {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_FILES))];
        let mut message = RecvAncillaryBuffer::new(&mut space);
        let mut marker = [0; FILES.len()];
        recvmsg(self.reader.get_ref(), &mut [IoSliceMut::new(&mut marker)], &mut message, RecvFlags::empty())?;
        let mut files = Vec::new();
        for part in message.drain() {
            if let RecvAncillaryMessage::ScmRights(received) = part {
                files.extend(received);
            }
        }
        let mut files = files.into_iter();
        let (Some(input), Some(deadlines)) = (files.next(), files.next()) else { return Ok(None) };
        dup2_stdin(input)?;
        Ok(Some(Files { deadlines: deadlines::Receiver::new(deadlines)?, _life_files: files.collect() }))
    }

    pub(super) fn receive_job(&mut self) -> Option<Job> {
        Job::from_line(&self.line()?)
    }

    pub(super) fn receive_deadline(&mut self) -> Option<Deadline> {
        Deadline::from_line(&self.line()?)
    }

    fn line(&mut self) -> Option<String> {
        (&mut self.reader).lines().next()?.ok()
    }

    pub(super) fn reports(&self) -> io::Result<Reports> {
        Ok(Reports { socket: Rc::new(self.reader.get_ref().try_clone()?) })
    }

    /// Registers the socket with the current runtime.
    pub(super) fn into_requests(self) -> io::Result<Requests> {
        let buffered = Cursor::new(self.reader.buffer().to_vec());
        let socket = self.reader.into_inner();
        socket.set_nonblocking(true)?;
        let stream = buffered.chain(tokio::net::UnixStream::from_std(socket)?);
        Ok(Requests { lines: Some(BufReader::new(stream).lines()) })
    }
}

/// The messages to lockctl.
#[derive(Clone, Debug)]
pub(super) struct Reports {
    socket: Rc<UnixStream>,
}

impl Reports {
    /// Sends a report without blocking. A report is short enough to be sent either completely or not at all.
    pub(super) fn send(&self, report: &FromWatchdog) {
        // This fails if lockctl is gone, or has left hundreds of reports unread.
        let _ = send(&self.socket, report.to_line().as_bytes(), SendFlags::DONTWAIT);
    }
}

/// The lines from lockctl: first the bytes that `Socket` had already buffered, and then those that arrive on the
/// socket.
type RequestLines = Lines<BufReader<Chain<Cursor<Vec<u8>>, tokio::net::UnixStream>>>;

/// The messages from lockctl. The end of this stream means that lockctl is gone, since no other process has lockctl's
/// end of the socket.
pub(super) struct Requests {
    /// `None` once the stream has ended.
    lines: Option<RequestLines>,
}

impl Requests {
    pub(super) fn are_open(&self) -> bool {
        self.lines.is_some()
    }

    /// Returns the next request, or `None` at the end. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<ToWatchdog> {
        let line = self.lines.as_mut()?.next_line().await.ok().flatten();
        let request = line.and_then(|line| ToWatchdog::from_line(&line));
        if request.is_none() {
            self.lines = None;
        }
        request
    }
}
