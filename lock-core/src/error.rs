use std::any::TypeId;
use std::error::Error as _;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io, iter};

use crate::LossReason;
use crate::base::{is_invisible, one_line, truncate, with_causes};

/// The maximum length of a message, which may include a response of any size.
const MAX_MESSAGE_CHARS: usize = 16_384;

/// A result with this crate's [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The error type of lock operations: a one-line message that contains no secrets, and a [kind](ErrorKind) to match on.
///
/// Contention is not always an error: [`Lock::try_acquire`](crate::Lock::try_acquire) returns `None` if the lock is
/// held. See `docs/reference/errors.md` for how to handle each kind.
#[derive(Clone, thiserror::Error)]
#[error(transparent)]
pub struct Error(Box<Details>);

/// The contents of an `Error`. They are boxed, so that a `Result` is cheap to move.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
struct Details {
    kind: ErrorKind,
    message: String,
    retry_after: Option<Duration>,
    /// Whether a retry may also succeed before `retry_after`.
    may_recover_earlier: bool,
    without_effect: bool,
    /// Whether the error is marked as not short-lived: a retry within seconds is unlikely to help.
    is_lasting: bool,
    loss_reason: Option<LossReason>,
    body_completed: bool,
    markers: Vec<TypeId>,
    #[source]
    source: Option<Source>,
}

/// The cause of an error, shared by its clones.
///
/// This wrapper, unlike a bare `Arc`, does not implement `std::error::Error`. As a result, `source()` returns the cause
/// itself rather than the `Arc` around it, and callers can downcast the cause.
#[derive(Clone, Debug)]
struct Source(Arc<dyn std::error::Error + Send + Sync>);

impl Deref for Source {
    type Target = dyn std::error::Error + Send + Sync;

    fn deref(&self) -> &Self::Target {
        &*self.0
    }
}

/// The category of an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The wait timed out while another owner held the lock.
    Timeout,
    /// The lease ended before its holder released it. See [`Error::loss_reason`] and [`Error::body_completed`].
    Lost,
    /// The service did not respond, or reported that it is temporarily unavailable. The call may have taken effect,
    /// unless [`had_no_effect`](Error::had_no_effect) returns `true`.
    Unavailable,
    /// Authentication, TLS or a permission check failed, a limit was reached, or other data is stored at the lock's
    /// location. A retry will not help.
    Denied,
    /// The operation is not supported by this backend or in this forked process, or a blocking method was called from
    /// async code.
    Unsupported,
    /// The lock name is invalid.
    InvalidName,
    /// A setting, URL, option or duration is invalid.
    InvalidConfig,
    /// The client was closed or is draining, its runtime was shut down, or this process is a fork of the one that
    /// created it.
    Closed,
    /// The service granted a fencing token that is not greater than a token that the client has already seen. The
    /// service may have lost data or been restored from a backup. The client releases that grant.
    TokenRegression,
    /// The service sent a response that violates its protocol, or an internal error occurred.
    Unexpected,
}

impl ErrorKind {
    /// Returns whether the service has rejected the call, so that a retry will not help.
    #[doc(hidden)]
    pub fn is_rejection(self) -> bool {
        matches!(self, Self::Denied | Self::Unsupported | Self::InvalidName | Self::InvalidConfig)
    }

    /// Returns whether a retry may help.
    pub(crate) fn is_transient(self) -> bool {
        self == Self::Unavailable
    }
}

impl Error {
    /// Creates an error. The message should be one line that says what is wrong, with which value, and what to do.
    /// Control characters are replaced with spaces, other invisible ones are escaped, and a message is truncated after
    /// 16,384 characters.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        let mut message = message.into();
        // Text from a service's response must not split a log entry, or reorder the text on a terminal.
        if message.len() > MAX_MESSAGE_CHARS || message.contains(is_invisible) {
            message = one_line(&truncate(&message, MAX_MESSAGE_CHARS));
        }
        let without_effect = kind.is_rejection();
        Self(Box::new(Details {
            kind,
            message,
            retry_after: None,
            may_recover_earlier: false,
            without_effect,
            is_lasting: false,
            loss_reason: None,
            body_completed: false,
            markers: Vec::new(),
            source: None,
        }))
    }

    /// Returns a `Lost` error. `reason` is `None` if the holder has released the lease itself.
    pub(crate) fn lost(reason: Option<LossReason>, message: String) -> Self {
        let mut error = Self::new(ErrorKind::Lost, message);
        error.0.loss_reason = reason;
        error
    }

    /// Records that the body under the lock had returned before this error.
    #[must_use]
    pub(crate) fn after_body(mut self) -> Self {
        self.0.body_completed = true;
        self.0.without_effect = false;
        self.followed_by("; ", "the work had completed")
    }

    /// Returns an `Unavailable` error that summarizes `causes`, the errors of several servers. The summary is
    /// short-lived if any of the causes is short-lived, and has the markers of all of them.
    #[doc(hidden)]
    pub fn summary<'a>(message: impl Into<String>, causes: impl IntoIterator<Item = &'a Self>) -> Self {
        let mut error = Self::new(ErrorKind::Unavailable, message).lasting();
        for cause in causes {
            error.0.is_lasting &= !cause.is_short_lived();
            error = error.with_markers_of(cause);
        }
        error
    }

    /// Adds the cause. [`source`](std::error::Error::source) returns it, and it can be downcast to its type.
    #[must_use]
    pub fn with_source(mut self, source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        self.0.source = Some(Source(Arc::from(source.into())));
        self
    }

    /// Sets the delay before a retry. The client waits that long, unless a lease or a queue entry would expire first.
    #[must_use]
    pub fn with_retry_after(mut self, retry_after: Duration) -> Self {
        self.0.retry_after = Some(retry_after);
        self.0.may_recover_earlier = false;
        self
    }

    /// Like [`with_retry_after`](Self::with_retry_after), for a service that may also recover earlier. The client
    /// retries after `limit` or after its own backoff, whichever is shorter.
    #[must_use]
    pub fn with_retry_within(mut self, limit: Duration) -> Self {
        self.0.retry_after = Some(limit);
        self.0.may_recover_earlier = true;
        self
    }

    /// Marks the call as having had no effect at the service, so that it can be retried without cleanup. Use it if the
    /// request was never sent, for example because the connection was refused, or if the service reported that it did
    /// not apply the request.
    ///
    /// Without this mark, the client assumes that an [`Unavailable`](ErrorKind::Unavailable) call may have taken effect
    /// or may take effect later, and cleans up after it.
    #[must_use]
    pub fn without_effect(mut self) -> Self {
        self.0.without_effect = true;
        self
    }

    /// Reports that the call may have changed the lock, so that the client cleans up after it. Use it when one request
    /// of a call is rejected after another may have succeeded. It overrides [`without_effect`](Self::without_effect),
    /// and also overrides the default for kinds such as [`Denied`](ErrorKind::Denied), which are assumed to have had no
    /// effect.
    #[must_use]
    pub fn with_possible_effect(mut self) -> Self {
        self.0.without_effect = false;
        self
    }

    /// Marks an `Unavailable` error as not [short-lived](Self::is_short_lived).
    #[doc(hidden)]
    #[must_use]
    pub fn lasting(mut self) -> Self {
        self.0.is_lasting = true;
        self
    }

    /// Records the fact that the type `M` stands for, so that no caller has to search the message for it. Unlike the
    /// cause, a marker survives a [`summary`](Self::summary) and any change of the message.
    #[doc(hidden)]
    #[must_use]
    pub fn with_marker<M: 'static>(mut self) -> Self {
        self.0.markers.push(TypeId::of::<M>());
        self
    }

    /// Adds the [marker](Self::with_marker) `M` if it `applies`.
    #[doc(hidden)]
    #[must_use]
    pub fn with_marker_if<M: 'static>(self, applies: bool) -> Self {
        if applies { self.with_marker::<M>() } else { self }
    }

    /// Adds the [markers](Self::with_marker) of an error that this one replaces.
    #[doc(hidden)]
    #[must_use]
    pub fn with_markers_of(mut self, other: &Self) -> Self {
        self.0.markers.extend(&other.0.markers);
        self
    }

    /// Returns whether the error has the [marker](Self::with_marker) `M`.
    #[doc(hidden)]
    pub fn has_marker<M: 'static>(&self) -> bool {
        self.0.markers.contains(&TypeId::of::<M>())
    }

    /// Replaces the message and drops the cause, which may contain the old message.
    pub(crate) fn reworded(mut self, message: String) -> Self {
        // `is_short_lived` depends on the cause, so record its result before the cause is dropped.
        self.0.is_lasting = !self.is_short_lived();
        self.0.message = message;
        self.0.source = None;
        self
    }

    /// Prefixes the message with `context` and a colon.
    #[must_use]
    pub fn in_context(mut self, context: impl fmt::Display) -> Self {
        self.0.message = format!("{}: {}", one_line(&context.to_string()), self.0.message);
        self
    }

    /// Appends `separator` and `text` to the message.
    #[must_use]
    pub(crate) fn followed_by(mut self, separator: &str, text: &str) -> Self {
        self.0.message = format!("{}{separator}{}", self.0.message, one_line(text));
        self
    }

    /// Appends `hint` to the message if the error's kind is `Denied`. `Password::read_with_hint` returns such a hint.
    #[doc(hidden)]
    #[must_use]
    pub fn with_rejection_hint(self, hint: Option<&str>) -> Self {
        match hint {
            Some(hint) if self.0.kind == ErrorKind::Denied => self.followed_by("; ", hint),
            _ => self,
        }
    }

    /// Returns the error for an operation that the backend does not support.
    pub(crate) fn unsupported(operation: &str) -> Self {
        Self::new(ErrorKind::Unsupported, format!("this backend does not support {operation}"))
    }

    /// Returns the error's kind.
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// Returns why the lock was lost, for a [`Lost`](ErrorKind::Lost) error. Returns `None` for other kinds, and for a
    /// call on a guard that its holder had already released.
    pub fn loss_reason(&self) -> Option<LossReason> {
        self.0.loss_reason
    }

    /// Returns whether the body of [`run`](crate::Lock::run) had returned before this error. If so, its effects have
    /// happened, and a retry would repeat them. The same applies to the work of a periodic job.
    ///
    /// `false` does not mean that nothing happened: a loss can stop a body whose commit is in flight. It is always
    /// `false` for a method without a body, such as [`finish`](crate::LockGuard::finish).
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// # async fn send_report() {}
    /// match locks.lock("report").run(|_lease| send_report()).await {
    ///     Err(error) if error.body_completed() => println!("sent, but possibly not under the lock: {error}"),
    ///     result => result?,
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn body_completed(&self) -> bool {
        self.0.body_completed
    }

    /// Returns whether the same call may succeed later without any change: `true` for
    /// [`Timeout`](ErrorKind::Timeout) and [`Unavailable`](ErrorKind::Unavailable).
    ///
    /// [`Lost`](ErrorKind::Lost) is not retryable. The work may be partly done, and only the application knows whether
    /// it can run again.
    ///
    /// After a retryable error from [`finish`](crate::LockGuard::finish), do not repeat the work: only the release has
    /// failed, and the client retries the release itself.
    pub fn is_retryable(&self) -> bool {
        matches!(self.0.kind, ErrorKind::Timeout | ErrorKind::Unavailable)
    }

    /// Returns whether a retry within seconds is likely to help. If so, even a caller that does not wait for the lock
    /// should retry.
    ///
    /// An `Unavailable` error is short-lived, unless it is marked as [`lasting`](Self::lasting) or its cause is a
    /// refused connection.
    #[doc(hidden)]
    pub fn is_short_lived(&self) -> bool {
        let mut causes = iter::successors(self.source(), |&cause| cause.source());
        let is_refused = causes.any(|cause| {
            cause.downcast_ref::<io::Error>().is_some_and(|cause| cause.kind() == io::ErrorKind::ConnectionRefused)
        });
        self.0.kind == ErrorKind::Unavailable && !self.0.is_lasting && !is_refused
    }

    /// Returns whether the call certainly had no effect at the service.
    pub fn had_no_effect(&self) -> bool {
        self.0.without_effect
    }

    /// Returns the delay after which a retry may succeed, if the backend reported one.
    pub fn retry_after(&self) -> Option<Duration> {
        self.0.retry_after
    }

    /// Returns the delay before a retry, for a caller whose own backoff is `backoff`.
    #[doc(hidden)]
    pub fn retry_delay(&self, backoff: Duration) -> Duration {
        match self.0.retry_after {
            Some(limit) if self.0.may_recover_earlier => limit.min(backoff),
            Some(delay) => delay,
            None => backoff,
        }
    }
}

/// Prints the message, then any causes that the message does not already include, and then the kind. Users see this
/// format when `main` returns the error or `unwrap` panics on it.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} [{:?}]", with_causes(self), self.0.kind)
    }
}

impl fmt::Display for ErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Timeout => "timeout",
            Self::Lost => "lost",
            Self::Unavailable => "unavailable",
            Self::Denied => "denied",
            Self::Unsupported => "unsupported",
            Self::InvalidName => "invalid name",
            Self::InvalidConfig => "invalid configuration",
            Self::Closed => "closed",
            Self::TokenRegression => "token regression",
            Self::Unexpected => "unexpected",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_is_one_line_and_keeps_its_source() {
        let error = Error::new(ErrorKind::Denied, "no\nway").with_source("because").in_context("lock \"a\"");
        assert_eq!(error.to_string(), "lock \"a\": no way");
        assert_eq!(error.source().unwrap().to_string(), "because");
        assert_eq!(error.kind(), ErrorKind::Denied);
    }

    #[test]
    fn debug_shows_the_message_its_other_causes_and_the_kind() {
        let error = Error::new(ErrorKind::Unavailable, "cannot connect: refused");
        assert_eq!(format!("{error:?}"), "cannot connect: refused [Unavailable]");
        let cause = Error::new(ErrorKind::Unexpected, "refused").with_source("no\nroute");
        let error = error.with_retry_within(Duration::from_secs(1)).with_source(cause);
        assert_eq!(format!("{error:?}"), "cannot connect: refused: no route [Unavailable]");
    }

    #[test]
    fn the_source_can_be_downcast_from_a_clone() {
        let error = Error::new(ErrorKind::Denied, "denied").with_source(std::io::Error::from_raw_os_error(13));
        let clone = error.clone().in_context("lock");
        assert_eq!(clone.source().unwrap().downcast_ref::<std::io::Error>().unwrap().raw_os_error(), Some(13));
    }

    #[test]
    fn a_marker_survives_a_new_message_and_a_summary() {
        struct Full;
        struct Slow;

        let full = Error::new(ErrorKind::Unavailable, "full").with_marker::<Full>().with_marker_if::<Slow>(false);
        let causes = [Error::new(ErrorKind::Unavailable, "down"), full.reworded("***".to_owned())];
        let error = Error::summary("both failed", &causes).in_context("lock");
        assert!(error.has_marker::<Full>() && !error.has_marker::<Slow>());
    }

    #[test]
    fn only_timeouts_and_outages_are_retryable() {
        use ErrorKind::*;

        for kind in [Timeout, Unavailable] {
            assert!(Error::new(kind, "").is_retryable(), "{kind}");
        }
        for kind in [Lost, Denied, Unsupported, InvalidName, InvalidConfig, Closed, TokenRegression, Unexpected] {
            assert!(!Error::new(kind, "").is_retryable(), "{kind}");
        }
    }

    #[test]
    fn an_error_says_when_to_try_again() {
        let error = Error::new(ErrorKind::Unavailable, "starting").with_retry_after(Duration::from_secs(3));
        assert_eq!(error.retry_after(), Some(Duration::from_secs(3)));
    }

    #[test]
    fn only_a_call_without_a_response_may_have_had_an_effect() {
        assert!(Error::new(ErrorKind::Denied, "no rights").had_no_effect());
        assert!(!Error::new(ErrorKind::Denied, "no permission").with_possible_effect().had_no_effect());
        let unresponsive = Error::new(ErrorKind::Unavailable, "no answer");
        assert!(!unresponsive.had_no_effect());
        assert!(unresponsive.without_effect().in_context("lock \"a\"").had_no_effect());
    }
}
