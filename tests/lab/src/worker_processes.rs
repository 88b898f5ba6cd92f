//! The child processes of a server that forks one for each connection.
use std::fs;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open};

/// How long a killed process may take to exit.
const EXIT_TIMEOUT: Timespec = Timespec { tv_sec: 10, tv_nsec: 0 };

/// Sends a signal to each child of `server`, which has to be stopped so that it neither forks nor reaps one. For
/// SIGKILL, waits until they have exited.
pub(crate) fn signal(server: Pid, signal: Signal) {
    let children = children(server);
    for child in &children {
        let _ = kill_process(*child, signal);
    }
    if signal == Signal::KILL {
        for child in children.into_iter().filter_map(|child| pidfd_open(child, PidfdFlags::empty()).ok()) {
            let _ = poll(&mut [PollFd::new(&child, PollFlags::IN)], Some(&EXIT_TIMEOUT));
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
