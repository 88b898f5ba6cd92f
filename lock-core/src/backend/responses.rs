//! What the methods of a backend return.
use std::time::Duration;

use crate::{FencingToken, LockName, Place};

/// The result of [`Backend::try_acquire`](crate::Backend::try_acquire). This enum is exhaustive, because another
/// variant would change the contract.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Attempt {
    /// The lock was granted to the claim.
    Granted(Grant),
    /// Another owner holds the lock, or is ahead in the queue.
    Contended(Contention),
}

/// The details of a successful acquisition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Grant {
    /// The grant's fencing token.
    pub token: FencingToken,
    /// The TTL that the service guarantees, measured from when it handled the call.
    pub ttl: Duration,
    /// The claim's current [`Place`], if the backend uses one.
    pub place: Option<Place>,
}

impl Grant {
    /// Creates a grant without a [`Place`].
    pub const fn new(token: FencingToken, ttl: Duration) -> Self {
        Self { token, ttl, place: None }
    }

    /// Sets the claim's current [`Place`].
    #[must_use]
    pub fn with_place(mut self, place: Place) -> Self {
        self.place = Some(place);
        self
    }
}

/// The details of an attempt that failed because another owner holds the lock or is ahead in the queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contention {
    /// The remaining time of the current grant. The core retries within this time, even if no watch returns.
    pub retry_after: Option<Duration>,
    /// The highest fencing token that the service knows for this name.
    pub token: Option<FencingToken>,
    /// The claim's current [`Place`] in the queue.
    pub place: Option<Place>,
}

impl Contention {
    /// Creates a `Contention` with no details.
    pub const fn new() -> Self {
        Self { retry_after: None, token: None, place: None }
    }

    /// Sets the remaining time of the current grant.
    #[must_use]
    pub const fn with_retry_after(mut self, retry_after: Duration) -> Self {
        self.retry_after = Some(retry_after);
        self
    }

    /// Sets the highest known fencing token for this name.
    #[must_use]
    pub const fn with_token(mut self, token: FencingToken) -> Self {
        self.token = Some(token);
        self
    }

    /// Sets the claim's current [`Place`] in the queue.
    #[must_use]
    pub fn with_place(mut self, place: Place) -> Self {
        self.place = Some(place);
        self
    }
}

/// The result of [`Backend::extend`](crate::Backend::extend).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Extension {
    /// The grant was extended.
    #[non_exhaustive]
    Extended {
        /// The grant's resulting TTL, measured from when the service handled the call.
        ttl: Duration,
        /// The claim's current [`Place`], if the backend uses one.
        place: Option<Place>,
    },
    /// The grant no longer exists, and cannot be restored.
    Lost,
}

impl Extension {
    /// Creates the result for a grant that now lasts for `ttl`.
    pub const fn extended(ttl: Duration) -> Self {
        Self::Extended { ttl, place: None }
    }

    /// Creates the result for a grant that now lasts for `ttl`, with the claim's current [`Place`].
    pub const fn extended_at(ttl: Duration, place: Place) -> Self {
        Self::Extended { ttl, place: Some(place) }
    }
}

/// The result of a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Release {
    /// The grant existed and has ended. The lock is now free, unless it has other shared holders.
    Released,
    /// The lock was no longer held, and nothing was changed.
    NotHeld,
}

/// One page of a listing, with the cursor for the next page.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Page<T> {
    /// The items, sorted by name.
    pub items: Vec<T>,
    /// The name after which the next page starts, or `None` on the last page.
    pub next: Option<LockName>,
}

impl<T> Page<T> {
    /// Creates the last page of a listing.
    pub const fn last(items: Vec<T>) -> Self {
        Self { items, next: None }
    }

    /// Creates a page whose listing continues after the name `after`.
    pub const fn and_more(items: Vec<T>, after: LockName) -> Self {
        Self { items, next: Some(after) }
    }
}
