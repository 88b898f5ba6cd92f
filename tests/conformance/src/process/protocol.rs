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
pub(crate) struct Order {
    pub(crate) number: u64,
    pub(crate) task: Command,
}

/// What a process is told to do. It has one lock at most, beside those of its crowd.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    /// Wait for the lock as long as it takes, and hold it.
    Acquire { name: LockName, ttl: Duration },
    /// Ask for the lock once, and hold it.
    TryAcquire { name: LockName, ttl: Duration },
    /// Say how it stands with the lock.
    Stand,
    /// Extend the lease by the ttl that it has.
    Extend,
    /// Give the lock back.
    Release,
    /// Keep taking the lock and giving it back, as fast as possible. `process` is who does it in the history.
    Churn { process: u32, name: LockName, ttl: Duration },
    /// Be a crowd, until told to end.
    RunStress { process: u32, workload: StressWorkload },
    /// Keep acquiring and releasing a permit.
    CyclePermits(PermitCycles),
    /// Make `count` transfers, with the randomness of process `number`.
    Transfer { bank: Bank, seed: Seed, number: usize, count: usize },
    /// Advance the clock to this Unix `time`, and run or skip the job. The log gets `period` and `host`.
    RunOncePer { job: PeriodicJob, time: Duration, period: u32, host: usize },
    /// End the crowd and close its client.
    EndStress,
    /// End like a program that returns from `main`, and give nothing back.
    Exit,
}

/// A line on a process's standard output.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Said {
    /// Of an order.
    Response { number: u64, answer: Response },
    /// Of the history.
    History(Line),
}

/// How an order goes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Response {
    /// The service knows of the claim, which waits. Another answer follows.
    Waits,
    Granted {
        token: FencingToken,
    },
    Refused,
    Stands {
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
    },
    /// The crowd has ended, and this went wrong in it.
    StressEnded {
        failure: Option<String>,
    },
}
