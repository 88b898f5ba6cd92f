//! The `--job` option, which selects one of the periodic jobs that share a lock.
use lock_core::Lock;
use lock_core::internal::quoted;

pub(crate) fn with_job(lock: Lock, job: Option<&str>) -> Lock {
    match job {
        Some(job) => lock.job(job),
        None => lock,
    }
}

/// Returns the job's name for messages, such as `job "full" of "backup"`.
pub(crate) fn describe(name: &str, job: Option<&str>) -> String {
    match job {
        Some(job) => format!("job {} of {}", quoted(job), quoted(name)),
        None => quoted(name),
    }
}
