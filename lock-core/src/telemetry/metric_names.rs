//! The names of the metrics, and their help texts.
use metrics::{Recorder, Unit};

pub(super) const ACQUISITIONS: &str = "lock_acquisitions_total";
pub(super) const EXTENSIONS: &str = "lock_extensions_total";
pub(super) const RELEASES: &str = "lock_releases_total";
pub(super) const LOSSES: &str = "lock_losses_total";
pub(super) const BACKEND_ERRORS: &str = "lock_backend_errors_total";
pub(super) const SHED: &str = "lock_requests_shed_total";
pub(super) const WAIT_DURATION: &str = "lock_wait_duration_seconds";
pub(super) const HOLD_DURATION: &str = "lock_hold_duration_seconds";
pub(super) const BACKEND_DURATION: &str = "lock_backend_request_duration_seconds";
pub(super) const HELD: &str = "lock_held";
pub(super) const WAITERS: &str = "lock_waiters";
pub(super) const OLDEST_AGE: &str = "lock_oldest_held_age_seconds";
pub(super) const PERMITS_HELD: &str = "lock_permits_held";
pub(super) const LEADING: &str = "lock_leading";
pub(super) const SET_ACQUISITIONS: &str = "lock_set_acquisitions_total";
pub(super) const SKIPS: &str = "lock_periods_skipped_total";
pub(super) const JOB_FAILURES: &str = "lock_job_failures_total";

pub(super) fn describe(recorder: &dyn Recorder) {
    for (metric, help) in [
        (ACQUISITIONS, "Calls that acquire a lock, by outcome."),
        (EXTENSIONS, "Attempts to extend a lease, by outcome."),
        (RELEASES, "Locks that their holder released or dropped, by outcome of the first request."),
        (LOSSES, "Leases that ended before their holder released them, by reason."),
        (BACKEND_ERRORS, "Requests to the lock service that failed or timed out."),
        (SHED, "Requests that were not sent, because of overload or an outage."),
        (SET_ACQUISITIONS, "Calls that acquire a set of locks, by outcome."),
        (SKIPS, "Runs of periodic jobs that were skipped, by reason."),
        (JOB_FAILURES, "Failed attempts in the loops of periodic jobs, by cause."),
    ] {
        recorder.describe_counter(metric.into(), None, help.into());
    }
    for (metric, help) in [
        (WAIT_DURATION, "Duration of calls that acquire a lock, with any outcome."),
        (HOLD_DURATION, "Time from an acquisition to its release or loss."),
        (BACKEND_DURATION, "Duration of requests to the lock service."),
    ] {
        recorder.describe_histogram(metric.into(), Some(Unit::Seconds), help.into());
    }
    for (metric, unit, help) in [
        (HELD, None, "Locks that are held."),
        (PERMITS_HELD, None, "Semaphore permits that are held."),
        (LEADING, None, "Elections in which this process is the leader."),
        (WAITERS, None, "Calls that are acquiring a lock."),
        (OLDEST_AGE, Some(Unit::Seconds), "Age of the oldest held lock, or 0 if none is held."),
    ] {
        recorder.describe_gauge(metric.into(), unit, help.into());
    }
}
