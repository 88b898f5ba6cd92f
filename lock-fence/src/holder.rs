use lock_core::{FencingToken, Lease, Mode};

use crate::error::{Error, Result};

/// What a fence needs from a lease. It has no deadline: only the store decides whether a holder is stale.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Holder {
    pub(crate) token: FencingToken,
    pub(crate) is_reader: bool,
    pub(crate) slot: Option<usize>,
}

impl Holder {
    pub(crate) fn of(lease: &Lease) -> Self {
        Self { token: lease.token(), is_reader: lease.mode() != Mode::Exclusive, slot: lease.slot() }
    }

    /// For a store with a separate record for each slot: returns the name of this holder's record, and the holder as
    /// that record sees it.
    pub(crate) fn in_own_record(self, name: impl Into<String>) -> (String, Self) {
        let suffix = self.slot.map(|slot| format!("/permit/{slot}")).unwrap_or_default();
        (name.into() + &suffix, Self { slot: None, ..self })
    }

    pub(crate) fn check_may_write(self) -> Result<()> {
        if self.is_reader { Err(Error::ReadOnly) } else { Ok(()) }
    }

    /// Fails if `stored` is higher than this holder's token.
    pub(crate) fn check_against(self, stored: Option<FencingToken>) -> Result<()> {
        match stored {
            Some(newer) if newer > self.token => Err(self.stale(newer)),
            _ => Ok(()),
        }
    }

    pub(crate) fn stale(self, newer: FencingToken) -> Error {
        Error::Stale { token: self.token, newer }
    }
}
