//! The queue in which lockctl passes each new deadline of the lease to its watchdog.
//!
//! A watchdog that was stopped has to find the newest deadline when it resumes, even if the queue has filled up in the
//! meantime. So lockctl keeps a copy of the receiving end, through which it discards the oldest deadlines to make room.
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixDatagram;

use rustix::io::{FdFlags, fcntl_setfd};
use tokio::io::Interest;

use crate::watchdog::messages::Deadline;

/// Longer than any message.
const BUFFER_BYTES: usize = 128;

/// lockctl's side.
#[derive(Debug)]
pub(super) struct Sender {
    socket: UnixDatagram,
    receiver: Receiver,
}

impl Sender {
    pub(super) fn new() -> io::Result<Self> {
        let (socket, receiver) = UnixDatagram::pair()?;
        socket.set_nonblocking(true)?;
        Ok(Self { socket, receiver: Receiver::new(receiver.into())? })
    }

    /// Returns the socket for the watchdog's [`Receiver`].
    pub(super) fn receiving_end(&self) -> BorrowedFd<'_> {
        self.receiver.socket.as_fd()
    }

    /// Queues a deadline, and discards the oldest ones if the queue is full. If sending still fails, the watchdog keeps
    /// an earlier deadline, which is safe.
    pub(super) fn send(&self, deadline: Deadline) {
        let line = deadline.to_line();
        while self.socket.send(line.as_bytes()).is_err() {
            let discarded = self.receiver.next();
            if discarded.is_none() {
                // There is nothing to discard, so the watchdog has just emptied the queue. Try one last time.
                let _ = self.socket.send(line.as_bytes());
                return;
            }
        }
    }
}

/// The watchdog's side. It never blocks.
#[derive(Debug)]
pub(super) struct Receiver {
    socket: UnixDatagram,
}

impl Receiver {
    pub(super) fn new(socket: OwnedFd) -> io::Result<Self> {
        // The command must not inherit the socket.
        fcntl_setfd(&socket, FdFlags::CLOEXEC)?;
        let socket = UnixDatagram::from(socket);
        socket.set_nonblocking(true)?;
        Ok(Self { socket })
    }

    pub(super) fn into_async(self) -> io::Result<AsyncReceiver> {
        Ok(AsyncReceiver { readiness: tokio::net::UnixDatagram::from_std(self.socket.try_clone()?)?, receiver: self })
    }

    /// Empties the queue, and returns its last deadline.
    pub(super) fn newest(&self) -> Option<Deadline> {
        std::iter::from_fn(|| self.next()).last()
    }

    fn next(&self) -> Option<Deadline> {
        let mut buffer = [0; BUFFER_BYTES];
        let length = self.socket.recv(&mut buffer).ok()?;
        Deadline::from_line(str::from_utf8(&buffer[..length]).ok()?.trim_end())
    }
}

/// A [`Receiver`] that can be awaited. The watchdog has to notice each deadline as it arrives, because a new deadline
/// can be earlier than the previous one if the service grants a shorter TTL.
pub(super) struct AsyncReceiver {
    pub(super) receiver: Receiver,
    readiness: tokio::net::UnixDatagram,
}

impl AsyncReceiver {
    /// Waits for a deadline, and returns the newest.
    pub(super) async fn changed(&self) -> io::Result<Deadline> {
        let newest = || self.receiver.newest().ok_or_else(|| io::ErrorKind::WouldBlock.into());
        self.readiness.async_io(Interest::READABLE, newest).await
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use lock_core::BootTime;

    use super::*;

    #[test]
    fn a_full_queue_keeps_the_newest_deadline() {
        let sender = Sender::new().unwrap();
        let receiver = Receiver::new(sender.receiving_end().try_clone_to_owned().unwrap()).unwrap();
        let deadline =
            |seconds| Deadline { at: BootTime::from_boot(Duration::from_secs(seconds)), ttl: Duration::from_secs(30) };
        (1..=20_000).for_each(|seconds| sender.send(deadline(seconds)));
        assert_eq!(receiver.newest(), Some(deadline(20_000)));
        assert_eq!(receiver.newest(), None);
    }
}
