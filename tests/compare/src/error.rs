use lock_lab::ServerError;

/// The reason that a trial did not complete.
#[derive(Debug, thiserror::Error)]
pub enum TrialError {
    /// The scenario does not apply to this deployment, for the given reason.
    #[error("{0}")]
    NotApplicable(&'static str),
    /// A server could not be started, stopped or otherwise controlled.
    #[error(transparent)]
    Server(#[from] ServerError),
    /// An operating system call failed.
    #[error(transparent)]
    System(#[from] std::io::Error),
    /// A command sent to a Redis server failed.
    #[error("Redis command failed: {0}")]
    Redis(#[from] redis::RedisError),
    /// A worker failed to run a [`WorkerCommand`](crate::WorkerCommand).
    #[error("worker {worker} failed to run {order}: {message}")]
    Worker {
        /// The worker's number.
        worker: u32,
        /// The command that failed.
        order: String,
        /// The cause of the failure.
        message: String,
    },
    /// The trial exceeded the given time limit.
    #[error("trial timed out after {0:?}")]
    Endless(std::time::Duration),
}

impl TrialError {
    pub(crate) fn timed_out(limit: std::time::Duration) -> Self {
        Self::Endless(limit)
    }
}

/// The result of a scenario step.
pub type TrialResult<T = ()> = Result<T, TrialError>;
