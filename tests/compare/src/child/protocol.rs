//! The JSON messages between the parent process and its children. Parent and children run the same executable, so the
//! format needs no version.
use std::io::Write;
use std::net::SocketAddr;
use std::time::Duration;

use lock_core::LockName;
use serde::{Deserialize, Serialize};

use crate::trial_log::Line;

/// The environment variable that holds the [`Role`] of a child process.
pub(crate) const ROLE_VARIABLE: &str = "LOCK_COMPARE_ROLE";

/// What a child process runs.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Role {
    /// The protected resource.
    Resource,
    /// A worker that runs the commands of a scenario.
    Worker { number: u32, url: String, resource: SocketAddr, ttl: Duration },
    /// A worker that runs the random workload of an exploration.
    Workload { number: u32, url: String, resource: SocketAddr, ttl: Duration, seed: u64 },
}

/// A command for a worker, sent as one line on its standard input.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkerCommand {
    /// Acquire and release a private lock, so that connections are established as in a long-running program.
    WarmUp,
    /// Acquire these locks, waiting indefinitely, and hold them.
    Acquire(Vec<LockName>),
    /// Acquire this lock, waiting for at most the given duration.
    AskFor(LockName, Duration),
    /// Read the counters protected by the locks that the worker has acquired, even if it has since lost them.
    Read,
    /// Set each counter to one more than the value that was read, without checking that the lock is still held.
    Write,
    /// Release all locks.
    Release,
    /// Release all locks, and wait until the service keeps no state for this worker.
    Close,
    /// Block the worker's only runtime thread for this long, simulating CPU-bound work.
    Compute(Duration),
}

/// A message from a child to the parent, sent as one line on the child's standard output.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    /// The resource accepts connections at this address.
    Listening(SocketAddr),
    /// An event for the trial's log.
    Log(Line),
    /// A command has completed or failed.
    Completed { command_id: u64, result: CommandResult },
}

/// The result of a [`WorkerCommand`], with the error as text.
pub(crate) type CommandResult = Result<(), String>;

/// Blocks until `message` is in the pipe, so that the parent receives it even if this process is killed next.
pub(super) fn send_to_parent(message: &Message) {
    let line = serde_json::to_string(message).expect("a message is always serializable") + "\n";
    let mut output = std::io::stdout().lock();
    let sent = output.write_all(line.as_bytes()).and_then(|()| output.flush());
    if sent.is_err() {
        // The parent has closed the pipe.
        std::process::exit(1);
    }
}
