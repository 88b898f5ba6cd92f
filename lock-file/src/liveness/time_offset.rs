//! The offset of the boot-time clock in a time namespace.
//!
//! The offset cannot be stored in a record, because release 064b90e rejects a record with an unknown line. Instead, a
//! process appends its offset to the name of each of its temporary files, including its life file.
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use lock_core::BootTime;
use lock_core::internal::Lazy;

use crate::liveness::clock_id::ClockId;

/// Precedes the offset in the name of a file.
const MARKER: &str = ".offset";

/// How far a clock is ahead of the one in the initial time namespace, in nanoseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TimeOffset {
    nanos: i64,
}

impl TimeOffset {
    /// Returns the offset of this process, or `None` if the kernel does not report it. `here` is this process's clock.
    pub(crate) fn here(here: &ClockId) -> Option<Self> {
        static OFFSET: Lazy<Option<TimeOffset>> = Lazy::new(read);
        if here.is_initial() { Some(Self::default()) } else { *OFFSET }
    }

    /// Returns the offset of a holder, or `None` if the holder runs an earlier release that does not publish its
    /// offset.
    pub(crate) fn of_holder(clock: &ClockId, life_file: &str) -> Option<Self> {
        if clock.is_initial() { Some(Self::default()) } else { Self::in_name(life_file) }
    }

    /// Reads a [`suffix`](Self::suffix).
    pub(crate) fn in_name(name: &str) -> Option<Self> {
        let (_, nanos) = name.rsplit_once(MARKER)?;
        Some(Self { nanos: nanos.parse().ok()? })
    }

    /// Returns the offset as the end of a file name.
    pub(crate) fn suffix(self) -> String {
        format!("{MARKER}{}", self.nanos)
    }

    /// Converts `time` from the clock whose offset is `self` to the clock whose offset is `to`.
    pub(crate) fn convert(self, time: BootTime, to: Self) -> BootTime {
        let distance = Duration::from_nanos(self.nanos.abs_diff(to.nanos));
        if to.nanos >= self.nanos {
            time + distance
        } else {
            BootTime::from_boot(time.since_boot().saturating_sub(distance))
        }
    }
}

fn read() -> Option<TimeOffset> {
    // `timens_offsets` describes the time namespace of future child processes. After `unshare`, that is not this
    // process's namespace, so the file does not give this process's offset.
    let inode = |name: &str| fs::metadata(format!("/proc/self/ns/{name}")).ok().map(|namespace| namespace.ino());
    if inode("time")? != inode("time_for_children")? {
        return None;
    }
    let offsets = fs::read_to_string("/proc/self/timens_offsets").ok()?;
    // The first kernels with time namespaces name the boot-time clock by its number, 7.
    let line = offsets.lines().find_map(|line| line.strip_prefix("boottime ").or_else(|| line.strip_prefix("7 ")))?;
    let mut fields = line.split_whitespace();
    let seconds: i64 = fields.next()?.parse().ok()?;
    let subsec_nanos: i64 = fields.next()?.parse().ok()?;
    let nanos = seconds.checked_mul(1_000_000_000)?.checked_add(subsec_nanos)?;
    Some(TimeOffset { nanos })
}
