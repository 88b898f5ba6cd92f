//! System information on Linux.
use std::io;

use nix::sys::statfs::Statfs;

use super::linux_network_file_system_check::classify;
use super::types::FileSystem;

/// The directories in which systems delete old files by default.
pub(crate) const CLEANED_DIRECTORIES: &[&str] = &["/tmp", "/var/tmp"];

/// Returns the kernel's random ID for this boot. An error message starts with the path that was read.
pub(crate) fn boot_id() -> io::Result<String> {
    const PATH: &str = "/proc/sys/kernel/random/boot_id";
    std::fs::read_to_string(PATH).map_err(|error| io::Error::other(format!("{PATH}: {error}; mount /proc")))
}

/// Returns the properties of a supported file system. For an unsupported one, the error is the name of its type.
pub(crate) fn file_system(found: &Statfs) -> Result<FileSystem, &str> {
    classify(found.filesystem_type())
}

#[cfg(test)]
mod tests {
    use nix::sys::statfs as fs;

    use super::*;

    #[test]
    fn the_kernel_s_own_file_systems_are_unfit() {
        assert_eq!(file_system(&fs::statfs("/proc").unwrap()), Err("proc"));
        assert_eq!(file_system(&fs::statfs("/sys").unwrap()), Err("sysfs"));
    }
}
