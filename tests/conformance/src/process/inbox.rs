//! Reads a child process's output, and routes each response to its request.
use std::collections::HashMap;
use std::io::{BufRead, BufReader};
use std::process::ChildStdout;
use std::sync::{Mutex, OnceLock};

use lock_core::internal::lock;
use lock_core::{BootTime, Clock};
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use tokio::sync::mpsc::UnboundedSender;

use crate::history::Line;
use crate::process::protocol::{Output, Response};

/// The requests to one child process that may still get a response.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    /// The channel of each request, by the request's number.
    pub(super) pending: HashMap<u64, UnboundedSender<Response>>,
    /// Why there will be no more responses, or `None` while the child's output is still being read.
    pub(super) close_reason: Option<String>,
    /// When the child last reported a grant that arrived after its TTL.
    pub(super) last_late_grant: Option<BootTime>,
}

/// Forwards the child's responses to `inbox`, its history to `record` and its first violation to `violation`, until
/// the child exits.
pub(super) fn read_output(
    pid: Pid,
    stdout: ChildStdout,
    inbox: &Mutex<Inbox>,
    violation: &OnceLock<String>,
    mut record: impl FnMut(Line),
) {
    let mut stdout = BufReader::new(stdout);
    let mut line = String::new();
    let reason = loop {
        line.clear();
        match stdout.read_line(&mut line) {
            // The output has ended. If the process was killed, there may be an incomplete last line, which is ignored.
            Ok(_) if !line.ends_with('\n') => break describe_exit(pid),
            Ok(_) => {}
            Err(error) => break format!("cannot read its output: {error}"),
        }
        match serde_json::from_str(&line) {
            Ok(Output::History(entry)) => record(entry),
            Ok(Output::Violation(message)) => _ = violation.set(message),
            Ok(Output::LateGrant) => lock(inbox).last_late_grant = Some(Clock::system().now()),
            Ok(Output::Response { number, response }) => {
                let sender = lock(inbox).pending.get(&number).cloned();
                if let Some(sender) = sender {
                    // The receiver may be gone, since a case does not have to wait for every response.
                    let _ = sender.send(response);
                }
            }
            Err(_) => break format!("unexpected output {line:?}: main must not print before Suite::run"),
        }
    };
    let mut inbox = lock(inbox);
    inbox.pending.clear();
    inbox.close_reason = Some(reason);
}

/// Waits for the child to exit after it has closed its output, and describes how it exited. Does not reap the child.
fn describe_exit(pid: Pid) -> String {
    // This fails if the case has already reaped the child.
    let waited = waitid(WaitId::Pid(pid), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT);
    if let Ok(Some(status)) = waited {
        if let Some(code) = status.exit_status() {
            return format!("the process exited with status {code}");
        }
        if let Some(signal) = status.terminating_signal() {
            return format!("the process was killed by signal {signal}");
        }
    }
    "the process exited".to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exit_is_described_and_left_to_be_reaped() {
        for (script, expected) in
            [("exit 3", "the process exited with status 3"), ("kill -9 $$", "the process was killed by signal 9")]
        {
            let mut child = std::process::Command::new("sh").args(["-c", script]).spawn().unwrap();
            assert_eq!(describe_exit(Pid::from_child(&child)), expected);
            assert!(!child.wait().unwrap().success());
        }
    }
}
