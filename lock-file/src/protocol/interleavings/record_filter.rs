//! Alters the records that an actor reads and writes, to model an older client or a [`Mutant`].

use std::time::Duration;

use lock_core::BootTime;

use super::mutant::Mutant;
use super::scenario::{Call, Role};
use crate::protocol::generation::Generation;
use crate::protocol::group_lease::GroupLease;
use crate::protocol::record::Record;

pub(super) struct RecordFilter {
    pub(super) role: Role,
    pub(super) mutant: Option<Mutant>,
    pub(super) call: Call,
    /// The token that the actor's grant has to exceed.
    pub(super) above: u64,
    pub(super) now: BootTime,
}

impl RecordFilter {
    /// Returns the record that the actor sees when it reads `record`.
    pub(super) fn on_read(&self, mut record: Record) -> Record {
        if self.is(Mutant::LinksAHigherTokenDirectly) {
            record.next = record.next.max(Generation(self.above + 1));
        }
        let time_zero = BootTime::from_boot(Duration::ZERO);
        let lease = GroupLease::from_record(&record, time_zero, &record.clock_id);
        let invents_group_lease = match self.call {
            Call::Release => self.is(Mutant::ReleaseIgnoresTheHighestRecord),
            Call::Extend => self.is(Mutant::ExtensionIgnoresTheHighestRecord),
            _ => false,
        };
        if invents_group_lease && lease.is_none() {
            return GroupLease::new(Generation::FIRST, self.now + Duration::from_secs(1)).stored_in(record, time_zero);
        }
        if self.is(Mutant::ShortTtlShortensTheGroup)
            && let Some(lease) = lease
        {
            return GroupLease { deadline: time_zero, ..lease }.stored_in(record, time_zero);
        }
        if let Some(grant) = &mut record.grant
            && (self.role == Role::OldWriter || self.is(Mutant::SharedIsTreatedAsExclusive))
        {
            // Without its label, a group lease is an ordinary exclusive grant.
            grant.about.label = None;
        }
        record
    }

    /// Returns the record that is actually stored when the actor writes `record`.
    pub(super) fn on_write(&self, record: &Record) -> Record {
        let time_zero = BootTime::from_boot(Duration::ZERO);
        match (GroupLease::from_record(record, time_zero, &record.clock_id), self.mutant) {
            (Some(lease), Some(Mutant::GroupLeaseIsExpired)) => {
                GroupLease { deadline: time_zero, ..lease }.stored_in(record.clone(), time_zero)
            }
            (Some(lease), Some(Mutant::StaleEntriesAreReused)) => {
                GroupLease { first: Generation::FIRST, ..lease }.stored_in(record.clone(), time_zero)
            }
            _ => record.clone(),
        }
    }

    fn is(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }
}
