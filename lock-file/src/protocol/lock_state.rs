//! Decides from a lock's highest record whether the lock is held, and until when.

use lock_core::BootTime;

use crate::liveness::clock_id::ClockId;
use crate::liveness::time_offset::TimeOffset;
use crate::protocol::entry_name::EntryName;
use crate::protocol::generation::Generation;
use crate::protocol::group_lease::GroupLease;
use crate::protocol::record::{Damage, Record};

/// The result of reading a lock's highest record.
pub(crate) struct Snapshot<F> {
    pub(crate) generation: Generation,
    /// The time just before the record was read.
    pub(crate) now: BootTime,
    pub(crate) record: Result<Record, Damage>,
    /// The grant's current deadline on its holder's clock. `None` if there is no grant, or its processes have exited.
    pub(crate) deadline: Option<BootTime>,
    /// Whether the file system is known to belong to this machine alone.
    pub(crate) is_local: bool,
    pub(crate) file: F,
    /// The readers, if the record is a group lease.
    ///
    /// This is also `None` for a group lease if no reader is known to be live, but some reader's entry is damaged or
    /// from another machine. The lock then stays held until the deadline in the record.
    pub(crate) group: Option<ReaderGroup>,
}

/// The readers of a group lease.
pub(crate) struct ReaderGroup {
    pub(super) lease: GroupLease,
    pub(super) entries: Vec<EntryName>,
    /// The live reader with the lowest token.
    pub(super) first: Option<LiveEntry>,
}

/// An entry that has not expired, and whose process is alive.
#[derive(Clone)]
pub(crate) struct LiveEntry {
    pub(crate) record: Record,
    pub(crate) deadline: BootTime,
}

/// The state of a lock, according to its highest record.
pub(crate) enum LockState<'a> {
    /// No client holds the lock.
    Free(&'a Record),
    /// The record's grant holds the lock until this deadline.
    Held(&'a Record, BootTime),
    /// Readers hold the lock. The entry is that of the reader with the lowest token.
    Shared(&'a ReaderGroup, &'a LiveEntry),
    /// The holder or its deadline cannot be determined. The string says why.
    Unknown(String),
}

impl<F> Snapshot<F> {
    /// Returns the state of the lock at the time of the snapshot. `here` is the clock of this process.
    pub(crate) fn state(&self, here: &ClockId) -> LockState<'_> {
        let record = match &self.record {
            Ok(record) => record,
            Err(damage) => return LockState::Unknown(format!("record {} {damage}", self.generation)),
        };
        if let Some(group) = &self.group {
            return match &group.first {
                Some(first) => LockState::Shared(group, first),
                None => LockState::Free(record),
            };
        }
        let Some(grant) = record.held_grant() else { return LockState::Free(record) };

        let holder_clock = &record.clock_id;
        // If this kernel stores a deadline for the holder, then the holder is from this boot. That is true even if the
        // boot IDs differ, since a container can fake its boot ID.
        let is_alive = grant.life.is_some() && self.deadline.is_some();
        if holder_clock.boot != here.boot && !is_alive {
            // No process survives a reboot, but a holder on another machine may still be running.
            if holder_clock.is_earlier_boot_of(here, self.is_local) {
                return LockState::Free(record);
            }
            return LockState::Unknown(format!(
                "record {} is held on another machine, {} ({})",
                self.generation, grant.about.host, holder_clock.host
            ));
        }

        let Some(mut deadline) = self.deadline else { return LockState::Free(record) };
        if holder_clock.time_namespace != here.time_namespace {
            let Some(life) = &grant.life else {
                return LockState::Unknown(format!("record {} is held in another time namespace", self.generation));
            };
            let holder_offset = TimeOffset::of_holder(holder_clock, &life.file);
            let own_offset = TimeOffset::here(here);
            let (Some(holder_offset), Some(own_offset)) = (holder_offset, own_offset) else {
                // The deadline cannot be converted, so the grant lasts until its holder releases it or exits.
                return LockState::Held(record, self.now + grant.ttl);
            };
            deadline = holder_offset.convert(deadline, own_offset);
        }
        if self.now < deadline { LockState::Held(record, deadline) } else { LockState::Free(record) }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use lock_core::{Claim, LockName};

    use super::*;

    fn clock_id(host: &str, boot: &str, time_namespace: u64) -> ClockId {
        ClockId { host: host.to_owned(), boot: boot.to_owned(), time_namespace }
    }

    fn at(seconds: u64) -> BootTime {
        BootTime::from_boot(Duration::from_secs(seconds))
    }

    /// Returns a grant from second 100 to second 160 on the given clock, as read at `now`.
    fn read_at(clock_id: &ClockId, now: u64) -> Snapshot<()> {
        let claim = Claim::new(LockName::new("a").unwrap(), Duration::from_secs(60));
        let record = Record::free(&claim.name, Generation(1), Generation(2), clock_id);
        let record = record.with_grant(&claim, at(100), "file 1".parse().unwrap());
        Snapshot {
            generation: Generation(1),
            now: at(now),
            record: Ok(record),
            deadline: Some(at(160)),
            is_local: false,
            file: (),
            group: None,
        }
    }

    #[test]
    fn a_grant_is_held_before_its_deadline_and_free_from_then_on() {
        let here = clock_id("host", "boot", 1);
        assert!(matches!(read_at(&here, 159).state(&here), LockState::Held(_, deadline) if deadline == at(160)));
        assert!(matches!(read_at(&here, 160).state(&here), LockState::Free(_)));
    }

    #[test]
    fn a_grant_of_an_earlier_boot_is_free() {
        let here = clock_id("host", "boot", 1);
        let snapshot = Snapshot { deadline: None, ..read_at(&clock_id("host", "earlier", 2), 1) };
        assert!(matches!(snapshot.state(&here), LockState::Free(_)));
    }

    #[test]
    fn one_boot_is_one_machine_whatever_its_containers_are_called() {
        let here = clock_id("host", "boot", 1);
        let snapshot = read_at(&clock_id("container", "boot", 1), 120);
        assert!(matches!(snapshot.state(&here), LockState::Held(..)));
    }

    #[test]
    fn a_renamed_host_is_reclaimed_only_on_a_local_file_system() {
        let one = "a".repeat(32);
        let other = "b".repeat(32);
        for (there, here, is_local, is_free) in [
            ("old", "new", true, true),
            ("old", &one, true, true),
            (&one, "new", true, true),
            ("old", "new", false, false),
            (&one, &other, true, false),
        ] {
            let snapshot = Snapshot { deadline: None, is_local, ..read_at(&clock_id(there, "earlier", 1), 120) };
            let state = snapshot.state(&clock_id(here, "boot", 1));
            assert_eq!(matches!(state, LockState::Free(_)), is_free, "{there} {here} {is_local}");
        }
    }

    #[test]
    fn a_live_holder_with_an_unknown_clock_offset_never_expires() {
        let snapshot = read_at(&clock_id("host", "boot", 2), 1_000_000);
        assert!(matches!(snapshot.state(&clock_id("host", "boot", 0)), LockState::Held(..)));
    }

    #[test]
    fn a_holder_s_deadline_is_converted_by_its_offset() {
        let here = clock_id("host", "boot", 0);
        for (offset, expected) in [("0", 160), ("30000000000", 130), ("-30000000000", 190)] {
            let mut snapshot = read_at(&clock_id("host", "boot", 2), 100);
            let life = format!("file.offset{offset} 1").parse().ok();
            snapshot.record.as_mut().unwrap().grant.as_mut().unwrap().life = life;
            assert!(
                matches!(snapshot.state(&here), LockState::Held(_, deadline) if deadline == at(expected)),
                "{offset}"
            );
        }
    }

    #[test]
    fn another_machine_s_or_namespace_s_grant_never_ends() {
        let here = clock_id("host", "boot", 1);
        for there in [clock_id("other", "its boot", 1), clock_id("host", "boot", 2)] {
            let mut snapshot = read_at(&there, 1_000_000);
            // Records of the earliest releases have no `life` line.
            snapshot.record.as_mut().unwrap().grant.as_mut().unwrap().life = None;
            assert!(matches!(snapshot.state(&here), LockState::Unknown(_)));
            snapshot.record.as_mut().unwrap().grant.as_mut().unwrap().held = false;
            assert!(matches!(snapshot.state(&here), LockState::Free(_)));
        }
    }

    #[test]
    fn a_grant_whose_processes_are_gone_is_free_but_not_on_another_machine() {
        let here = clock_id("host", "boot", 1);
        for (there, is_free) in
            [(&here, true), (&clock_id("host", "boot", 2), true), (&clock_id("other", "its", 1), false)]
        {
            let mut snapshot = read_at(there, 120);
            snapshot.deadline = None;
            assert_eq!(matches!(snapshot.state(&here), LockState::Free(_)), is_free);
        }
    }

    #[test]
    fn a_damaged_record_yields_nothing() {
        let here = clock_id("host", "boot", 1);
        let snapshot = Snapshot {
            generation: Generation(1),
            now: at(0),
            record: Err(Damage::Torn("it is torn")),
            deadline: None,
            is_local: false,
            file: (),
            group: None,
        };
        assert!(
            matches!(snapshot.state(&here), LockState::Unknown(reason) if reason == "record 1 is damaged: it is torn")
        );
    }
}
