//! A plain connection to Redis, and what all tests need.
use std::os::fd::OwnedFd;
use std::time::Duration;

use lock_lab::{Program, Server};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};

pub(crate) const ROLE: &str = "LOCK_LAB_TEST_ROLE";

/// Longer than anything takes on a busy machine, unless it is broken.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// A program that every Debian has, and that listens nowhere.
pub(crate) const SH: Program = Program { name: "sh", package: "dash" };

pub(crate) fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

/// A plain connection to a Redis server.
pub(crate) struct Connection(pub(crate) TcpStream);

impl Connection {
    pub(crate) async fn to(server: &Server) -> Self {
        Self(TcpStream::connect(server.address()).await.unwrap())
    }

    pub(crate) async fn send(&mut self, command: &str) {
        self.0.write_all(format!("{command}\r\n").as_bytes()).await.unwrap();
    }

    pub(crate) async fn assert_receives(&mut self, expected: &str) {
        let mut received = vec![0; expected.len()];
        self.0.read_exact(&mut received).await.unwrap();
        assert_eq!(String::from_utf8(received).unwrap(), expected);
    }
}

/// Sends a command on a new connection, and asserts the response.
pub(crate) async fn assert_response(server: &Server, command: &str, expected: &str) {
    let mut connection = Connection::to(server).await;
    connection.send(command).await;
    connection.assert_receives(expected).await;
}

pub(crate) const NIL: &str = "$-1\r\n";

/// Detects the exit of a process, which need not be a child of this one.
pub(crate) struct ProcessWatcher(OwnedFd);

impl ProcessWatcher {
    pub(crate) fn new(process: u32) -> Self {
        let process = Pid::from_raw(process.cast_signed()).unwrap();
        Self(pidfd_open(process, PidfdFlags::empty()).unwrap())
    }

    pub(crate) fn assert_exits(&self) {
        assert!(self.exits_within(TIMEOUT), "it still lives");
    }

    pub(crate) fn exits_within(&self, timeout: Duration) -> bool {
        let limit = Timespec { tv_sec: timeout.as_secs().try_into().unwrap(), tv_nsec: 0 };
        poll(&mut [PollFd::new(&self.0, PollFlags::IN)], Some(&limit)).unwrap() > 0
    }
}
