use std::fs;
use std::os::unix::fs::MetadataExt;

use lock_core::internal::{OnceBox, read_text};
use lock_core::{Error, ErrorKind, Result};
use nix::unistd::gethostname;

use crate::platform::boot_id;

/// The inode number of the initial time namespace, which the kernel fixes (`PROC_TIME_INIT_INO`).
const INITIAL_TIME_NAMESPACE: u64 = 0xEFFF_FFFA;

/// Identifies the clock that a record's deadline refers to. Times on different clocks are not directly comparable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClockId {
    /// The machine: its machine-id, or its host name if it has no machine-id.
    pub(crate) host: String,
    /// The kernel's random boot ID.
    pub(crate) boot: String,
    /// The time namespace, since a container can have its own boot-time clock. 0 if the kernel lacks time namespaces.
    pub(crate) time_namespace: u64,
}

impl ClockId {
    /// Returns the clock of this process, which never changes.
    ///
    /// # Errors
    ///
    /// `Unavailable` if the boot ID cannot be read.
    pub(crate) fn here() -> Result<&'static Self> {
        static HERE: OnceBox<ClockId> = OnceBox::new();
        HERE.get_or_try_init(|| Self::read().map(Box::new))
    }

    /// Returns whether this clock is from an earlier boot of the machine that `here` is on.
    ///
    /// A container without a machine-id has only its host name, which changes when it is recreated. So if either side
    /// lacks a machine-id, a different host still counts as this machine, provided that `is_local` is set. `is_local`
    /// means that only one machine can mount the file system.
    pub(crate) fn is_earlier_boot_of(&self, here: &Self, is_local: bool) -> bool {
        let is_machine_id = |host: &str| host.len() == 32 && host.bytes().all(|byte| byte.is_ascii_hexdigit());
        let has_machine_ids = is_machine_id(&self.host) && is_machine_id(&here.host);
        let may_be_renamed = is_local && !has_machine_ids;
        self.boot != here.boot && (self.host == here.host || may_be_renamed)
    }

    /// Returns whether this clock is the machine's own, without an offset.
    pub(crate) fn is_initial(&self) -> bool {
        matches!(self.time_namespace, 0 | INITIAL_TIME_NAMESPACE)
    }

    fn read() -> Result<Self> {
        let boot = boot_id().map_err(|error| {
            Error::new(ErrorKind::Unavailable, format!("cannot read the boot ID from {error}")).with_source(error)
        })?;
        let host_name = || gethostname().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        let machine_id = read_text("/etc/machine-id".as_ref()).map(|id| id.trim().to_owned()).unwrap_or_default();
        Ok(Self {
            host: if machine_id.is_empty() { host_name() } else { machine_id },
            boot: boot.trim().to_owned(),
            time_namespace: fs::metadata("/proc/self/ns/time").map_or(0, |namespace| namespace.ino()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_has_one_clock_id() {
        let here = ClockId::here().unwrap();
        assert_eq!(here, &ClockId::read().unwrap());
        assert!(!here.host.is_empty());
        assert_eq!(here.boot.len(), 36, "{here:?}");
    }
}
