use std::fmt;

use lock_core::FencingToken;
use lock_core::internal::with_causes;

/// The result of an operation on a fence.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The reason why an operation on a fence failed.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A later holder has entered the fence. Discard what was read, and acquire the lock again.
    #[error("stale fencing token {token}: the resource has seen token {newer}{}", hint(*may_be_other_lock))]
    #[non_exhaustive]
    Stale {
        /// The token that was rejected.
        token: FencingToken,
        /// The token of the later holder.
        newer: FencingToken,
        /// True if the fence is not named after the lock. In that case, `newer` may belong to a different lock. The
        /// tokens of two locks are not comparable, so a fence that two locks share rejects valid holders.
        may_be_other_lock: bool,
    },
    /// The holder of a shared lock tried to write. Other readers may hold the lock too.
    #[error("a shared lock does not permit writes: acquire the lock exclusively")]
    ReadOnly,
    /// The store cannot fence this holder or this operation.
    #[error("{0}")]
    Unsupported(String),
    /// The place where the token belongs is missing, ambiguous, or contains other data.
    #[error("{0}")]
    InvalidRecord(String),
    /// The store or its client failed, so a write may or may not have taken effect.
    ///
    /// The source can be downcast to the client's error type, such as `sqlx::Error` or `std::io::Error`, or to
    /// `ObjectError`.
    #[error("the fenced store failed: {0}")]
    Store(#[source] Box<dyn std::error::Error + Send + Sync>),
}

impl Error {
    /// Returns whether a later holder has entered the fence.
    pub fn is_stale(&self) -> bool {
        matches!(self, Self::Stale { .. })
    }

    pub(crate) fn store(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self::Store(error.into())
    }

    /// Returns the error for a `place` that contains something other than a fencing token. The message omits the stored
    /// value, because an application's field named "token" may contain a credential.
    pub(crate) fn not_a_token(place: impl fmt::Display) -> Self {
        Self::InvalidRecord(format!("{place} does not contain a fencing token, and was left unchanged"))
    }
}

/// Prints the message, followed by any causes that the message does not already contain. `main` and `unwrap` show
/// errors with `Debug`, so this output has to be readable.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&with_causes(self))
    }
}

fn hint(may_be_other_lock: bool) -> &'static str {
    if may_be_other_lock {
        "; if different locks share this fence, their tokens are not comparable: give each its own with enter_for_lock"
    } else {
        ""
    }
}
