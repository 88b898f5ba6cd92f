//! The messages between a case and its processes: lines of JSON on the process's standard input and output.
use std::time::Duration;

use lock_core::{ErrorKind, FencingToken, LockName};
use serde::{Deserialize, Serialize};

use crate::Seed;
use crate::history::{Line, error_kind};
use crate::process::workloads::stress::StressWorkload;
use crate::process::workloads::{Bank, PeriodicJob, PermitCycles};

/// A line on a process's standard input.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) number: u64,
    pub(crate) command: Command,
}

/// An action for a child process. The process holds at most one lock at a time, not counting the locks that a workload
/// acquires.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    /// Acquire and release the lock, so that the process is connected.
    Connect { name: LockName, ttl: Duration },
    /// Acquire the lock without a timeout, and hold it.
    Acquire { name: LockName, ttl: Duration },
    /// Try to acquire the lock once, and hold it.
    TryAcquire { name: LockName, ttl: Duration },
    /// Report the state of the lease.
    CheckLease,
    /// Extend the lease by its current TTL.
    Extend,
    /// Release the lock.
    Release,
    /// Acquire and release the lock in a loop, as fast as possible. `process` identifies the process in the history.
    Churn { process: u32, name: LockName, ttl: Duration },
    /// Run a stress workload until `EndStress`.
    RunStress { process: u32, workload: StressWorkload },
    /// Keep acquiring and releasing a permit.
    CyclePermits(PermitCycles),
    /// Make `count` random transfers. `number` identifies the process, and selects its random sequence from `seed`.
    Transfer { bank: Bank, seed: Seed, number: usize, count: usize },
    /// Advance the clock to the Unix time `time`, then run the job unless it has already run in that period. If the job
    /// runs, it writes `period` and `host` to its log.
    RunOncePer { job: PeriodicJob, time: Duration, period: u32, host: usize },
    /// End the stress workload and close its client.
    EndStress,
    /// Exit as if `main` had returned, without releasing any lock.
    Exit,
}

/// A line on a process's standard output.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Output {
    /// A response to the request with this number.
    Response { number: u64, response: Response },
    /// An entry of the process's history.
    History(Line),
    /// A grant has arrived after its TTL. A waiting client discards such a grant, and retries.
    LateGrant,
    /// A report of the process's [`Monitor`](crate::trial::monitor::Monitor).
    Violation(String),
}

/// The progress or the result of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Response {
    /// The service has seen the claim, and the process is waiting for the lock. Another response follows.
    Waiting,
    Granted {
        token: FencingToken,
    },
    Refused,
    LeaseStatus {
        is_held: bool,
        is_lost: bool,
    },
    Extended,
    Done,
    Released {
        was_held: bool,
    },
    Failed {
        #[serde(with = "error_kind")]
        kind: ErrorKind,
        message: String,
        is_expiry: bool,
    },
    /// The stress workload has ended, with its first failure if it had one.
    StressEnded {
        failure: Option<String>,
        /// The locks that its client failed to release.
        unreleased: Vec<LockName>,
    },
}
