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

/// As many files as the kernel passes in one message.
const MOST_FILES: usize = 253;

pub(super) struct Files {
    pub(super) deadlines: deadlines::Receiver,
    /// They keep a lock held while they are open, and the command inherits them.
    _life_files: Vec<OwnedFd>,
}

/// The socket before there is an async runtime, which would delay the start of the command.
pub(super) struct Socket(io::BufReader<UnixStream>);

impl Socket {
    /// Takes the socket that lockctl has passed as standard input.
    pub(super) fn from_stdin() -> io::Result<Self> {
        Ok(Self(io::BufReader::new(io::stdin().as_fd().try_clone_to_owned()?.into())))
    }

    /// Receives the open files. The first becomes the standard input of this process, and so of the command. Returns
    /// `None` if lockctl has no command to run.
    pub(super) fn receive_files(&self) -> io::Result<Option<Files>> {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MOST_FILES))];
        let mut message = RecvAncillaryBuffer::new(&mut space);
        recvmsg(self.0.get_ref(), &mut [IoSliceMut::new(&mut [0; FILES.len()])], &mut message, RecvFlags::empty())?;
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
        (&mut self.0).lines().next()?.ok()
    }

    pub(super) fn reports(&self) -> io::Result<Reports> {
        Ok(Reports(Rc::new(self.0.get_ref().try_clone()?)))
    }

    /// Registers the socket with the current runtime.
    pub(super) fn into_orders(self) -> io::Result<Orders> {
        let buffered = Cursor::new(self.0.buffer().to_vec());
        let socket = self.0.into_inner();
        socket.set_nonblocking(true)?;
        Ok(Orders(Some(BufReader::new(buffered.chain(tokio::net::UnixStream::from_std(socket)?)).lines())))
    }
}

/// The messages to lockctl.
#[derive(Clone, Debug)]
pub(super) struct Reports(Rc<UnixStream>);

impl Reports {
    /// Sends a report without blocking. Such a short line is sent completely or not at all.
    pub(super) fn send(&self, report: &FromWatchdog) {
        // This fails if lockctl is gone, or has left hundreds of reports unread.
        let _ = send(&self.0, report.to_line().as_bytes(), SendFlags::DONTWAIT);
    }
}

/// What was read before there was a runtime, and then what arrives on the socket.
type OrderLines = Lines<BufReader<Chain<Cursor<Vec<u8>>, tokio::net::UnixStream>>>;

/// The messages from lockctl. When they end, lockctl is gone: no other process has its end of the socket.
pub(super) struct Orders(Option<OrderLines>);

impl Orders {
    pub(super) fn are_open(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the next order, or `None` at the end. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<ToWatchdog> {
        let line = self.0.as_mut()?.next_line().await.ok().flatten();
        let order = line.and_then(|line| ToWatchdog::from_line(&line));
        if order.is_none() {
            self.0 = None;
        }
        order
    }
}
