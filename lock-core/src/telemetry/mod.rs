//! Log events and metrics. `docs/reference/monitoring.md` lists them for users.
mod connections;
mod failures;
mod log_thread;
#[cfg(feature = "metrics")]
mod metric_names;
#[cfg(feature = "metrics")]
mod metrics;
#[cfg(not(feature = "metrics"))]
#[path = "no_metrics.rs"]
mod metrics;
#[cfg(feature = "metrics")]
mod oldest_hold;
mod rate_limit;

pub use self::connections::ConnectionLog;
pub(crate) use self::failures::FailureLog;
pub(crate) use self::log_thread::{QueuedEvents, emit_event, must_queue, queue_event, use_log_thread};
pub(crate) use self::metrics::{ClientMetrics, Hold, Metrics, SetMetrics};
use crate::{ErrorKind, Result};

/// How a call that acquires locks has ended.
#[derive(Clone, Copy)]
pub(crate) enum Acquisition {
    Acquired,
    Contended,
    Timeout,
    Cancelled,
    Unavailable,
    Error,
}

impl Acquisition {
    #[cfg(feature = "metrics")]
    const ALL: [Self; 6] =
        [Self::Acquired, Self::Contended, Self::Timeout, Self::Cancelled, Self::Unavailable, Self::Error];

    pub(crate) fn of<T>(result: &Result<Option<T>>) -> Self {
        match result.as_ref().map_err(|error| error.kind()) {
            Ok(Some(_)) => Self::Acquired,
            Ok(None) => Self::Contended,
            Err(ErrorKind::Timeout) => Self::Timeout,
            Err(ErrorKind::Closed) => Self::Cancelled,
            Err(ErrorKind::Unavailable) => Self::Unavailable,
            Err(_) => Self::Error,
        }
    }

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Acquired => "acquired",
            Self::Contended => "contended",
            Self::Timeout => "timeout",
            Self::Cancelled => "cancelled",
            Self::Unavailable => "unavailable",
            Self::Error => "error",
        }
    }
}

/// A kind of request for a claim.
#[derive(Clone, Copy)]
pub(crate) enum Operation {
    Acquire,
    Extend,
    Release,
}

impl Operation {
    /// The name of each operation, in the order of the variants.
    const NAMES: [&str; 3] = ["acquire", "extend", "release"];
}

/// What a held lock represents in a semaphore or an election.
#[derive(Clone, Copy)]
pub(crate) enum Role {
    Permit,
    Leader,
}

/// Why a periodic job was skipped.
#[derive(Clone, Copy)]
pub(crate) enum Skip {
    /// The period's run has already been recorded.
    Recorded,
    /// The job's lock is held.
    Held,
    /// The recorded run belongs to a period of a different length.
    OtherPeriod,
    /// The period ended during the requests that precede the run.
    Ended,
}

impl Skip {
    #[cfg(feature = "metrics")]
    const ALL: [Self; 4] = [Self::Recorded, Self::Held, Self::OtherPeriod, Self::Ended];

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Recorded => "recorded",
            Self::Held => "held",
            Self::OtherPeriod => "other_period",
            Self::Ended => "ended",
        }
    }
}

/// What has failed in the loop of a periodic job.
#[derive(Clone, Copy)]
pub(crate) enum JobFailure {
    Job,
    /// A request for the job's lock, or for the record of the period.
    Lock,
}

impl JobFailure {
    #[cfg(feature = "metrics")]
    const ALL: [Self; 2] = [Self::Job, Self::Lock];

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Job => "job",
            Self::Lock => "lock",
        }
    }
}

/// Logs a named event, through the [log thread](log_thread) if this is a client's thread. The fields have the syntax of
/// `tracing::event!`, and a value without `%` has to implement `ToOwned`.
macro_rules! log_event {
    ($level:ident, $name:literal, $($fields:tt)+) => {
        if $crate::telemetry::must_queue(tracing::Level::$level) {
            $crate::telemetry::copy_event!([$level, $name,] $($fields)+)
        } else {
            $crate::telemetry::emit_event!($level, $name, $($fields)+)
        }
    };
}
pub(crate) use log_event;

/// Copies one field after another to a local variable, and then queues the event. The brackets collect the arguments of
/// `emit_event!`.
macro_rules! copy_event {
    ([$($done:tt)+] $key:ident = %$value:expr, $($rest:tt)+) => {{
        let $key = $value.to_string();
        $crate::telemetry::copy_event!([$($done)+ %$key,] $($rest)+)
    }};
    ([$($done:tt)+] $key:ident = $value:expr, $($rest:tt)+) => {{
        let $key = $value.to_owned();
        $crate::telemetry::copy_event!([$($done)+ $key,] $($rest)+)
    }};
    ($done:tt %$key:ident, $($rest:tt)+) => { $crate::telemetry::copy_event!($done $key = %$key, $($rest)+) };
    ($done:tt $key:ident, $($rest:tt)+) => { $crate::telemetry::copy_event!($done $key = $key, $($rest)+) };
    ([$($done:tt)+] $message:literal) => {
        $crate::telemetry::queue_event(Box::new(move || $crate::telemetry::emit_event!($($done)+ $message)))
    };
}
pub(crate) use copy_event;
