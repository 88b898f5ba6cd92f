//! What a lifecycle sees of a lease and its holder.
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum LeaseStatus {
    /// Nothing has ended the lease, although its deadline may have passed. This is also the status before the grant.
    Active,
    /// The holder has released the lease.
    Released,
    /// The lease was detached, or dropped before the application received it, so `min_hold` does not apply.
    Unused,
    Lost,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum CommandKind {
    /// Requests an extension with this TTL, or else with the one that was requested last.
    Extend(Option<Duration>),
    Verify,
    /// Replaces the options. The new `min_hold` and `max_hold` count from the moment of the replacement.
    SetOptions(HoldOptions),
    Release,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct HoldOptions {
    pub(crate) auto_extend: bool,
    pub(crate) min_hold: Duration,
    pub(crate) max_hold: Option<Duration>,
}

impl Default for HoldOptions {
    fn default() -> Self {
        Self { auto_extend: true, min_hold: Duration::ZERO, max_hold: None }
    }
}
