//! Keeps clients with different [layouts](Layout) out of each other's directories.
//!
//! Clients with different layouts cannot read each other's life files, so each would consider the other's holders dead.
//!
//! The name `.tmp` marks a directory's layout. Before it writes anything else, a native client of any release creates a
//! directory with that name, and a portable client creates a regular file with that name. Only one of the two can
//! succeed.
use std::fs::{self, File};
use std::io;
use std::path::Path;

use lock_core::{Error, ErrorKind, Result};

use crate::error::io_error;
use crate::platform::{LAYOUT, Layout};

const MARKER: &str = ".tmp";

/// The directory with life files, and with files that have no final name yet. Its name cannot collide with a lock's
/// directory, since those never begin with a dot.
pub(crate) const TEMPORARIES: &str = match LAYOUT {
    Layout::Native => MARKER,
    Layout::Portable => ".portable",
};

/// Fails if `root` has a layout other than this client's.
pub(crate) fn check(root: &Path) -> Result<()> {
    let (found, system) = match fs::symlink_metadata(root.join(MARKER)) {
        Ok(marker) if marker.is_dir() => (Layout::Native, "Linux"),
        Ok(marker) if marker.is_file() => (Layout::Portable, "macOS"),
        // Either the directory is new and has no marker yet, or it has a problem that the caller's operation will
        // report.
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
