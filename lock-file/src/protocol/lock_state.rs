use lock_core::BootTime;

use crate::liveness::clock_id::ClockId;
use crate::liveness::time_offset::TimeOffset;
use crate::protocol::entry_name::EntryName;
use crate::protocol::generation::Generation;
use crate::protocol::group_lease::Cover;
use crate::protocol::record::{Damage, Record};

/// The highest record, and the moment before it was read.
pub(crate) struct Seen<F> {
    pub(crate) generation: Generation,
    pub(crate) now: BootTime,
    pub(crate) record: Result<Record, Damage>,
    /// Until when its grant lasts; `None` when there is none, or its processes are gone.
    pub(crate) until: Option<BootTime>,
    /// Whether the file system is known to belong to this machine alone.
    pub(crate) is_local: bool,
    pub(crate) file: F,
    /// Set if the record is a cover, unless only its own deadline can tell whether the lock is held.
    pub(crate) group: Option<Group>,
}

/// The readers under a cover.
pub(crate) struct Group {
    pub(super) cover: Cover,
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

/// What the highest record means for whoever wants the lock.
pub(crate) enum LockState<'a> {
    /// The way is free.
    Free(&'a Record),
    /// It is held, until then.
    Held(&'a Record, BootTime),
    /// It is held by readers, of which this one has the lowest token.
    Shared(&'a Group, &'a LiveEntry),
    /// It can't be said who holds it until when.
    Unknown(String),
}

impl<F> Seen<F> {
    pub(crate) fn state(&self, here: &ClockId) -> LockState<'_> {
        let record = match &self.record {
            Ok(record) => record,
            Err(damage) => return LockState::Unknown(format!("record {} {damage}", self.generation)),
        };
        if let Some(group) = &self.group {
            return group.first.as_ref().map_or(LockState::Free(record), |first| LockState::Shared(group, first));
        }
        let Some(grant) = record.grant.as_ref().filter(|grant| grant.held) else { return LockState::Free(record) };
        let clock_id = &record.clock_id;
        // A holder that the kernel knows is of this boot, even if its container fakes the boot id.
        let is_alive = grant.life.is_some() && self.until.is_some();
        if clock_id.boot != here.boot && !is_alive {
            // No process outlives the boot of its machine. Of another machine nothing is known.
            return if clock_id.is_earlier_boot_of(here, self.is_local) {
                LockState::Free(record)
            } else {
                let (there, host) = (&grant.about.host, &clock_id.host);
                LockState::Unknown(format!("record {} is held on another machine, {there} ({host})", self.generation))
            };
        }
        let Some(mut deadline) = self.until else { return LockState::Free(record) };
        if clock_id.time_namespace != here.time_namespace {
            let Some(life) = &grant.life else {
                return LockState::Unknown(format!("record {} is held in another time namespace", self.generation));
            };
            deadline = match TimeOffset::of_holder(clock_id, &life.file).zip(TimeOffset::here(here)) {
                Some((theirs, ours)) => theirs.convert(deadline, ours),
                // The grant lasts for as long as its holder lives and does not release it.
                None => return LockState::Held(record, self.now + grant.ttl),
            };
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

    /// A record of one minute, made at second 100 in that clock_id, and read at `now`.
    fn seen(clock_id: &ClockId, now: u64) -> Seen<()> {
        let claim = Claim::new(LockName::new("a").unwrap(), Duration::from_secs(60));
        let record = Record::free(&claim.name, Generation(1), Generation(2), clock_id);
        let record = record.granted(&claim, at(100), "file 1".parse().unwrap());
        Seen {
            generation: Generation(1),
            now: at(now),
            record: Ok(record),
            until: Some(at(160)),
            is_local: false,
            file: (),
            group: None,
        }
    }

    #[test]
    fn a_grant_is_held_before_its_deadline_and_free_from_then_on() {
        let here = clock_id("host", "boot", 1);
        assert!(matches!(seen(&here, 159).state(&here), LockState::Held(_, deadline) if deadline == at(160)));
        assert!(matches!(seen(&here, 160).state(&here), LockState::Free(_)));
    }

    #[test]
    fn a_grant_of_an_earlier_boot_is_free() {
        let here = clock_id("host", "boot", 1);
        let seen = Seen { until: None, ..seen(&clock_id("host", "earlier", 2), 1) };
        assert!(matches!(seen.state(&here), LockState::Free(_)));
    }

    #[test]
    fn one_boot_is_one_machine_whatever_its_containers_are_called() {
        let here = clock_id("host", "boot", 1);
        let seen = seen(&clock_id("container", "boot", 1), 120);
        assert!(matches!(seen.state(&here), LockState::Held(..)));
    }

    #[test]
    fn a_renamed_host_is_reclaimed_only_on_a_local_file_system() {
        let [one, other] = ["a", "b"].map(|digit| digit.repeat(32));
        for (there, here, is_local, is_free) in [
            ("old", "new", true, true),
            ("old", &one, true, true),
            (&one, "new", true, true),
            ("old", "new", false, false),
            (&one, &other, true, false),
        ] {
            let seen = Seen { until: None, is_local, ..seen(&clock_id(there, "earlier", 1), 120) };
            let state = seen.state(&clock_id(here, "boot", 1));
            assert_eq!(matches!(state, LockState::Free(_)), is_free, "{there} {here} {is_local}");
        }
    }

    #[test]
    fn a_live_holder_with_an_unknown_clock_offset_never_expires() {
        let seen = seen(&clock_id("host", "boot", 2), 1_000_000);
        assert!(matches!(seen.state(&clock_id("host", "boot", 0)), LockState::Held(..)));
    }

    #[test]
    fn a_holder_s_deadline_is_converted_by_its_offset() {
        let here = clock_id("host", "boot", 0);
        for (offset, expected) in [("0", 160), ("30000000000", 130), ("-30000000000", 190)] {
            let mut seen = seen(&clock_id("host", "boot", 2), 100);
            let life = format!("file.offset{offset} 1").parse().ok();
            seen.record.as_mut().unwrap().grant.as_mut().unwrap().life = life;
            assert!(matches!(seen.state(&here), LockState::Held(_, deadline) if deadline == at(expected)), "{offset}");
        }
    }

    #[test]
    fn another_machine_s_or_namespace_s_grant_never_ends() {
        let here = clock_id("host", "boot", 1);
        for there in [clock_id("other", "its boot", 1), clock_id("host", "boot", 2)] {
            let mut seen = seen(&there, 1_000_000);
            // As in a record of the first format.
            seen.record.as_mut().unwrap().grant.as_mut().unwrap().life = None;
            assert!(matches!(seen.state(&here), LockState::Unknown(_)));
            seen.record.as_mut().unwrap().grant.as_mut().unwrap().held = false;
            assert!(matches!(seen.state(&here), LockState::Free(_)));
        }
    }

    #[test]
    fn a_grant_whose_processes_are_gone_is_free_but_not_on_another_machine() {
        let here = clock_id("host", "boot", 1);
        for (there, is_free) in
            [(&here, true), (&clock_id("host", "boot", 2), true), (&clock_id("other", "its", 1), false)]
        {
            let mut seen = seen(there, 120);
            seen.until = None;
            assert_eq!(matches!(seen.state(&here), LockState::Free(_)), is_free);
        }
    }

    #[test]
    fn a_damaged_record_tells_nothing() {
        let here = clock_id("host", "boot", 1);
        let seen = Seen {
            generation: Generation(1),
            now: at(0),
            record: Err(Damage::Torn("it is torn")),
            until: None,
            is_local: false,
            file: (),
            group: None,
        };
        assert!(matches!(seen.state(&here), LockState::Unknown(why) if why == "record 1 is damaged: it is torn"));
    }
}
