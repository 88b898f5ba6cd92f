use std::any::Any;
use std::fmt;
use std::panic::{Location, resume_unwind};

use lock_core::{ErrorKind, LossReason};

/// The result of running a case.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Outcome {
    /// The backend behaved as the case requires.
    Passed,
    /// The case was skipped because of an unmet [`Need`](crate::Need) or the suite version. Contains the reason.
    Skipped(String),
    /// The service could not be started. Contains the reason.
    Unavailable(String),
    /// The case failed.
    Failed(Failure),
}

/// The details of a failed case.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Failure {
    /// How the failure was detected.
    pub evidence: Evidence,
    /// A description of the call, the expected result and the actual result.
    pub message: String,
    /// The source location of the failed check, if known.
    pub at: Option<&'static Location<'static>>,
    /// The calls recorded before the failure, one per entry. At most the last 200 are kept.
    pub story: Vec<String>,
}

/// How a [`Failure`] was detected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Evidence {
    /// A call returned an incorrect result, or the suite is misconfigured.
    Answer,
    /// An expected response or event did not arrive in time.
    Silence,
    /// The backend, `lock-core` or the case itself panicked.
    Panic,
}

impl Failure {
    pub(crate) fn new(evidence: Evidence, message: String) -> Self {
        Self { evidence, message, at: None, story: Vec::new() }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        if let Some(at) = self.at {
            write!(f, "\n  at {at}")?;
        }
        if !self.story.is_empty() {
            write!(f, "\n  calls before the failure:\n    {}", self.story.join("\n    "))?;
        }
        Ok(())
    }
}

/// The line of the case at which a failure is reported.
pub(crate) type CallSite = &'static Location<'static>;

/// What unwinds through a case that ends early.
pub(crate) struct AttemptFailure {
    pub(crate) failure: Failure,
    /// The machine may have been too slow. This counts only if it also happens with longer times.
    pub(crate) is_retryable: bool,
}

/// Ends the case with a failure at the line `at`.
///
/// It unwinds as a failed assertion does, and past the panic hook: the suite prints it once, at the end.
pub(crate) fn fail(at: CallSite, evidence: Evidence, message: String) -> ! {
    resume_unwind(Box::new(AttemptFailure::from(Failure { at: Some(at), ..Failure::new(evidence, message) })))
}

/// Ends the case because a call failed with an error of this kind. `Unavailable` is retried with longer times, since
/// a slow machine causes it too.
pub(crate) fn fail_with_error(kind: ErrorKind, at: CallSite, message: String) -> ! {
    let failure = Failure { at: Some(at), ..Failure::new(Evidence::Answer, message) };
    resume_unwind(Box::new(AttemptFailure { failure, is_retryable: kind == ErrorKind::Unavailable }))
}

/// Returns whether an error reports an expired lease. It takes the parts, since a child process sends only those.
pub(crate) fn is_expiry(kind: ErrorKind, message: &str) -> bool {
    kind == ErrorKind::Lost && message.contains(&LossReason::Expired.to_string())
}

/// Ends this attempt, so that the case is retried with longer times. `missed` says what came too late.
///
/// A retry hides a fault that occurs only sometimes. So the caller must have seen that time has run out: a lease has
/// expired, or a measured duration is too long. It must first check every result that slowness cannot explain.
#[track_caller]
pub(crate) fn too_slow(missed: impl fmt::Display) -> ! {
    let message = format!("the machine or service is too slow for this case: {missed}");
    let failure = Failure { at: Some(Location::caller()), ..Failure::new(Evidence::Silence, message) };
    resume_unwind(Box::new(AttemptFailure { failure, is_retryable: true }))
}

impl From<Failure> for AttemptFailure {
    fn from(failure: Failure) -> Self {
        Self { failure, is_retryable: false }
    }
}

impl From<Box<dyn Any + Send>> for AttemptFailure {
    fn from(panic: Box<dyn Any + Send>) -> Self {
        match panic.downcast::<Self>() {
            Ok(raised) => *raised,
            Err(panic) => {
                let said = panic.downcast_ref::<&str>().copied();
                let said = said.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
                let message = format!("panicked: {}", said.unwrap_or("(no message)"));
                Failure::new(Evidence::Panic, message).into()
            }
        }
    }
}

/// Ends the case, which is refuted: the arguments say what was found, as for `format!`.
macro_rules! bail {
    ($($found:tt)+) => {
        $crate::suite::failure::fail(::std::panic::Location::caller(), $crate::Evidence::Answer, format!($($found)+))
    };
}
pub(crate) use bail;

/// Ends the case unless `condition` holds: the rest says what was found instead.
macro_rules! ensure {
    ($condition:expr, $($found:tt)+) => {
        if !$condition {
            $crate::suite::failure::bail!($($found)+);
        }
    };
}
pub(crate) use ensure;
