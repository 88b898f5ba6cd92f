//! Decides whether a slow machine or service explains a failed attempt.
use std::fmt;
use std::time::Duration;

use tokio::time::Instant;

use crate::Trial;
use crate::suite::control::{Control, time_new_client};
use crate::suite::failure::AttemptFailure;

/// Something that was timed independently of the case's own calls.
struct Measurement {
    what: &'static str,
    took: Duration,
    /// The shortest duration that can make a case miss a deadline.
    limit: Duration,
}

/// Makes a retryable failure final unless there is evidence of slowness since `start`, and adds the measurements to its
/// message.
pub(super) async fn require_evidence(
    failed: &mut AttemptFailure,
    trial: &Trial,
    control: Option<&Control>,
    start: Instant,
) {
    let mut measurements = Vec::new();
    if let Some(control) = control {
        let took = control.slowest_since(start, trial.wait_limit()).await;
        measurements.push(Measurement { what: "the control lock", took, limit: trial.ttl() / 3 });
    }
    if let Some(took) = trial.restart_duration() {
        measurements.push(Measurement { what: "the restart", took, limit: trial.double_ttl() / 3 });
    }
    // The control lock is already connected, whereas each case opens new clients.
    let took = time_new_client(trial.service(), trial.steady_ttl(), trial.wait_limit()).await;
    measurements.push(Measurement { what: "a new client", took, limit: trial.ttl() / 2 });

    let slow = measurements.iter().find(|measurement| measurement.took >= measurement.limit);
    failed.is_retryable = slow.is_some();
    failed.failure.message += &match slow {
        Some(slow) => format!(" (the machine or service is slow: {slow})"),
        None => {
            let all = Vec::from_iter(measurements.iter().map(Measurement::to_string));
            format!(" (not retried, since the machine is not slow: {})", all.join(", "))
        }
    };
}

impl fmt::Display for Measurement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} took {:.1?}", self.what, self.took)
    }
}
