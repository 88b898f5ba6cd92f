//! Records the connection phase as a part of the acquisition, in the same metrics that the client uses. Otherwise the
//! metrics would not show that a service is already down when the job starts.
use std::time::Duration;

use metrics::{counter, gauge, histogram};

use crate::exit::{Failure, Status};

/// A run that is connecting. If it is dropped without having connected, it records an unsuccessful acquisition.
pub(crate) struct Connecting {
    lock: String,
    /// The outcome to record, or `None` once the run has connected.
    outcome: Option<&'static str>,
}

impl Connecting {
    pub(crate) fn begin(lock: &str) -> Self {
        gauge!("lock_waiters", "lock" => lock.to_owned()).increment(1.0);
        Self { lock: lock.to_owned(), outcome: Some("cancelled") }
    }

    pub(crate) fn attempt_failed(&self, duration: Duration) {
        let labels = [("lock", self.lock.clone()), ("operation", "acquire".to_owned())];
        counter!("lock_backend_errors_total", &labels).increment(1);
        histogram!("lock_backend_request_duration_seconds", &labels).record(duration);
    }

    pub(crate) fn finish(mut self, failure: Option<&Failure>) {
        self.outcome = match failure {
            None => None,
            Some(failure) if failure.status == Status::UNAVAILABLE => Some("unavailable"),
            Some(_) => Some("error"),
        };
    }
}

impl Drop for Connecting {
    fn drop(&mut self) {
        gauge!("lock_waiters", "lock" => self.lock.clone()).decrement(1.0);
        if let Some(outcome) = self.outcome {
            counter!("lock_acquisitions_total", "lock" => self.lock.clone(), "outcome" => outcome).increment(1);
        }
    }
}
