//! Keeps clients with different [layouts](Layout) out of each other's directories.
//!
//! Neither can read the other's life files, so each would consider the other's holders dead. A native client of any
//! release creates the directory `.tmp` before it writes anything, and a portable one creates a regular file with that
//! name. Only one of them can succeed.
use std::fs::{self, File};
use std::io;
use std::path::Path;

use lock_core::{Error, ErrorKind, Result};

use crate::error::io_error;
use crate::platform::{LAYOUT, Layout};

const MARKER: &str = ".tmp";

/// The directory with life files, and with files that have no final name yet. No lock's directory begins with a dot.
pub(crate) const TEMPORARIES: &str = match LAYOUT {
    Layout::Native => MARKER,
    Layout::Portable => ".portable",
};

/// Refuses a directory of locks that has the other layout.
pub(crate) fn check(root: &Path) -> Result<()> {
    let (found, system) = match fs::symlink_metadata(root.join(MARKER)) {
        Ok(marker) if marker.is_dir() => (Layout::Native, "Linux"),
        Ok(marker) if marker.is_file() => (Layout::Portable, "macOS"),
        // The directory is new, or the operation itself will report the problem.
        _ => return Ok(()),
    };
    if found == LAYOUT {
        return Ok(());
    }
    let message = format!(
        "{} is a lock directory of {system}, and Linux and macOS clients cannot share one; use another directory",
        root.display()
    );
    Err(Error::new(ErrorKind::InvalidConfig, message))
}

/// Reserves a directory of locks for this layout. The caller then creates [`TEMPORARIES`].
pub(super) fn reserve(root: &Path) -> Result<()> {
    if LAYOUT == Layout::Portable {
        let marker = root.join(MARKER);
        match File::create_new(&marker) {
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(io_error("create", &marker, error)),
        }
    }
    check(root)
}
