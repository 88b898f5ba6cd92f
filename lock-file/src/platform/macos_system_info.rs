//! System information on macOS. No test runs this file, so keep it short.
use std::io;

use nix::sys::statfs::Statfs;
use sysctl::{Ctl, Sysctl};

use super::types::FileSystem;

/// The directories in which the system deletes old files. `$TMPDIR` is in `/var/folders`.
pub(crate) const CLEANED_DIRECTORIES: &[&str] = &["/tmp", "/var/tmp", "/var/folders"];

pub(crate) fn boot_id() -> io::Result<String> {
    let id = Ctl::new("kern.bootsessionuuid").and_then(|id| id.value_string());
    id.map_err(|error| io::Error::other(format!("sysctl kern.bootsessionuuid: {error}")))
}

/// Returns the properties of a supported file system. For an unsupported one, the error is the name of its type.
pub(crate) fn file_system(found: &Statfs) -> Result<FileSystem, &str> {
    match found.filesystem_type_name() {
        "apfs" | "hfs" => Ok(FileSystem { is_local: true, is_volatile: false }),
        other => Err(other),
    }
}
