//! The contents of a record, and how one record follows from another.

use std::time::Duration;

use lock_core::{About, BootTime, Claim, Holder, LockName, OwnerId};

use crate::liveness::clock_id::ClockId;
use crate::liveness::life_file::LifeSlot;
use crate::protocol::generation::Generation;

/// One generation of a lock: either a grant, or a marker that the lock is free.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) name: LockName,
    pub(crate) generation: Generation,
    /// The only generation that may follow this record. It is usually `generation + 1`, but is higher if a claim needs
    /// a higher token.
    pub(crate) next: Generation,
    /// The last token that may be issued without another sync. After a reboot, tokens continue above it.
    pub(crate) reserved: Generation,
    /// The meaning depends on the kind of record:
    ///
    /// - In a generation's record: whether the reservation up to `reserved` is known to be durable.
    /// - In a reader's entry: whether the reader was granted its token.
    ///
    /// On disk, this flag has the key `lasts`.
    pub(crate) is_confirmed: bool,
    pub(crate) clock_id: ClockId,
    /// `None` if the record was free from the start.
    pub(crate) grant: Option<StoredGrant>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredGrant {
    pub(crate) owner: OwnerId,
    /// Cleared when the owner releases the lock.
    pub(crate) held: bool,
    pub(crate) ttl: Duration,
    /// The initial deadline. Extensions change only the deadline in the life file.
    pub(crate) deadline: BootTime,
    /// Where the current deadline is published. Records from older versions of this crate lack this, and expire at
    /// `deadline`.
    pub(crate) life: Option<LifeSlot>,
    pub(crate) about: About,
}

impl Record {
    /// Returns the record that follows this one, still without a grant.
    pub(crate) fn successor(&self, clock_id: &ClockId) -> Self {
        let is_same_boot = self.clock_id.boot == clock_id.boot;
        // A reboot may have lost the records since the last sync, although their tokens were issued. So after a reboot,
        // skip all reserved tokens.
        let generation = if is_same_boot { self.next } else { self.next.max(self.reserved.next()) };
        let is_reserved = is_same_boot && self.is_confirmed && generation <= self.reserved;

        let mut successor = Self::free(&self.name, generation, generation.next(), clock_id);
        successor.is_confirmed = is_reserved;
        successor.reserved = if is_reserved { self.reserved } else { generation.last_reserved() };
        successor
    }

    /// Returns whether this new record has to be synced to disk before its token may be issued.
    pub(crate) fn needs_sync(&self) -> bool {
        !self.is_confirmed
    }

    /// Returns this record with a grant for `claim`. The grant expires at `now + claim.ttl` unless it is extended.
    pub(crate) fn with_grant(self, claim: &Claim, now: BootTime, life: LifeSlot) -> Self {
        let grant = StoredGrant {
            owner: claim.owner,
            held: true,
            ttl: claim.ttl,
            deadline: now + claim.ttl,
            life: Some(life),
            about: claim.about.clone(),
        };
        Self { grant: Some(grant), ..self }
    }

    /// Returns a record without a grant. Its successor has the generation `next`, and may be linked immediately.
    pub(crate) fn free(name: &LockName, generation: Generation, next: Generation, clock_id: &ClockId) -> Self {
        Self {
            name: name.clone(),
            generation,
            next,
            reserved: generation,
            is_confirmed: false,
            clock_id: clock_id.clone(),
            grant: None,
        }
    }

    /// Returns a free record to use in place of a torn record, which is one that a machine crash has left incomplete.
    pub(crate) fn lost(name: &LockName, generation: Generation, clock_id: &ClockId) -> Self {
        let mut lost = Self::free(name, generation, generation.next(), clock_id);
        // The torn record's reserved range began at or below `generation`, so it ends no later than a range that begins
        // at `generation`.
        lost.reserved = generation.last_reserved();
        lost
    }

    /// Returns the grant, unless its owner has released it.
    pub(crate) fn held_grant(&self) -> Option<&StoredGrant> {
        self.grant.as_ref().filter(|grant| grant.held)
    }

    pub(crate) fn is_granted_to(&self, owner: OwnerId) -> bool {
        self.grant.as_ref().is_some_and(|grant| grant.owner == owner)
    }

    /// Describes the holder for `inspect` and `list`.
    pub(crate) fn holder(&self, remaining: Option<Duration>) -> Option<Holder> {
        let grant = self.grant.as_ref()?;
        let mut holder = Holder::new(self.name.clone(), grant.owner.to_string()).with_about(&grant.about);
        holder.token = self.generation.token().ok();
        holder.remaining = remaining;
        Some(holder)
    }
}
