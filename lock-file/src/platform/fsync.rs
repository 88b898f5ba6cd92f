//! Makes directory changes durable: with `fsync` on Linux, and with `F_FULLFSYNC` on macOS.
use std::fs::File;
use std::io;
use std::os::fd::AsFd;

use nix::unistd::fsync;

use super::files::LAYOUT;
use super::types::Layout;

pub(crate) fn sync_directory(directory: impl AsFd) -> io::Result<()> {
    match LAYOUT {
        Layout::Native => Ok(fsync(directory)?),
        // On macOS, the standard library uses F_FULLFSYNC. A plain fsync leaves the data in the drive's cache.
        Layout::Portable => File::from(directory.as_fd().try_clone_to_owned()?).sync_all(),
    }
}
