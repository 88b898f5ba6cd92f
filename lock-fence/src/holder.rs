use lock_core::{FencingToken, Lease, Mode};

use crate::error::{Error, Result};

/// What a fence needs from a lease. It has no deadline: only the store decides whether a holder is stale.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Holder {
    pub(crate) token: FencingToken,
    pub(crate) is_reader: bool,
    pub(crate) slot: Option<usize>,
    /// Whether the record is named after the lock.
    has_own_record: bool,
}

impl Holder {
    /// Returns the holder of `lease`, for a record that the application has chosen.
    pub(crate) fn of(lease: &Lease) -> Self {
        Self { slot: lease.slot(), has_own_record: false, ..Self::for_lock(lease) }
    }

    /// Returns the holder of `lease`, for a record that is named after its lock. The holder needs no `slot`, because
    /// the name of a permit's lock already includes the slot.
    pub(crate) fn for_lock(lease: &Lease) -> Self {
        Self { token: lease.token(), is_reader: lease.mode() != Mode::Exclusive, slot: None, has_own_record: true }
    }

    /// Returns the record's name and the holder, for a store that keeps a separate record for each slot of a semaphore.
    /// The slot becomes a part of the name, so the holder's `slot` is `None`.
    pub(crate) fn in_record(lease: &Lease, name: impl Into<String>) -> (String, Self) {
        let mut name = name.into();
        if let Some(slot) = lease.slot() {
            name.push_str(&format!("/permit/{slot}"));
        }
        let has_own_record = name == lease.name().as_str();
        (name, Self { has_own_record, ..Self::for_lock(lease) })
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
        Error::Stale { token: self.token, newer, may_be_other_lock: !self.has_own_record }
    }
}
