//! Signals the worker processes of a server that forks a worker for each connection.
use std::fs;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open};

/// How long a killed process may take to exit.
const EXIT_TIMEOUT: Timespec = Timespec { tv_sec: 10, tv_nsec: 0 };

/// Sends `signal` to each child process of `server`. If the signal is SIGKILL, waits until the children have exited.
///
/// The server must be stopped, so that it neither forks nor reaps a child during this call.
pub(crate) fn signal(server: Pid, signal: Signal) {
    let children = children(server);
    for child in &children {
        let _ = kill_process(*child, signal);
    }
    if signal == Signal::KILL {
        for pidfd in children.into_iter().filter_map(|child| pidfd_open(child, PidfdFlags::empty()).ok()) {
            // A pidfd becomes readable when its process exits.
            let _ = poll(&mut [PollFd::new(&pidfd, PollFlags::IN)], Some(&EXIT_TIMEOUT));
        }
    }
}

fn children(server: Pid) -> Vec<Pid> {
    let Ok(entries) = fs::read_dir("/proc") else { return Vec::new() };
    let processes = entries.flatten().filter_map(|entry| parse_pid(entry.file_name().to_str()?));
    processes.filter(|process| parent(*process) == Some(server)).collect()
}

fn parent(process: Pid) -> Option<Pid> {
    let status = fs::read_to_string(format!("/proc/{}/stat", process.as_raw_nonzero())).ok()?;
    // The format is `PID (NAME) STATE PARENT ...`, and the name may contain spaces and parentheses.
    let (_, after_name) = status.rsplit_once(')')?;
    parse_pid(after_name.split_whitespace().nth(1)?)
}

fn parse_pid(text: &str) -> Option<Pid> {
    Pid::from_raw(text.parse().ok()?)
}
