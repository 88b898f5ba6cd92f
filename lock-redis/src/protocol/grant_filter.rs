//! Selects the grants that a release may end.
use std::fmt;

use lock_core::{Claim, FencingToken, Mode, OwnerId};

/// The number of hexadecimal digits in an owner ID.
const OWNER_DIGITS: usize = 32;

/// The grants that a release may end. It is displayed as a Lua pattern for the lock's value.
#[derive(Clone, Copy)]
pub(crate) enum GrantFilter {
    Any,
    /// The exclusive grant of this owner.
    Of(OwnerId),
    /// The shared grant of this owner.
    OfReader(OwnerId),
    /// The exclusive grant with this token.
    With(FencingToken),
}

impl GrantFilter {
    pub(crate) fn of(claim: &Claim) -> Self {
        if claim.mode == Mode::Shared { Self::OfReader(claim.owner) } else { Self::Of(claim.owner) }
    }
}

impl fmt::Display for GrantFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Any => Ok(()),
            Self::Of(owner) | Self::OfReader(owner) => write!(f, "^{owner} "),
            Self::With(token) => write!(f, "^{} {token} ", "%x".repeat(OWNER_DIGITS)),
        }
    }
}
