//! Stopped processes, and C helpers that change what lockctl finds on its host.
use std::fs;
use std::os::fd::OwnedFd;
use std::path::PathBuf;

use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use tokio::process::Command;

use crate::support::{Locks, send};

/// A stopped process, which is continued when this is dropped. Otherwise nothing could end the command of a stopped
/// watchdog.
pub(crate) struct Stopped(OwnedFd);

impl Stopped {
    pub(crate) fn new(pid: Pid) -> Self {
        send(Signal::STOP, pid);
        Self(pidfd_open(pid, PidfdFlags::empty()).unwrap())
    }
}

impl Drop for Stopped {
    fn drop(&mut self) {
        let _ = pidfd_send_signal(&self.0, Signal::CONT);
    }
}

/// Compiles C code, and returns the path of the result.
pub(crate) async fn compile(locks: &Locks, code: &str, options: &[&str]) -> PathBuf {
    let source = locks.path("source.c");
    let output = locks.path("compiled");
    fs::write(&source, code).unwrap();
    let mut cc = Command::new("cc");
    cc.args(["-Wall", "-Werror"]).args(options).arg("-o").args([&output, &source]);
    assert!(cc.status().await.unwrap().success());
    output
}

/// Returns a library for `LD_PRELOAD` that makes lockctl read all of `/proc`, after a delay of `seconds`.
pub(crate) async fn slow_proc(locks: &Locks, seconds: u32) -> PathBuf {
    compile(locks, include_str!("slow_proc.c"), &["-shared", "-fPIC", &format!("-DDELAY={seconds}")]).await
}
