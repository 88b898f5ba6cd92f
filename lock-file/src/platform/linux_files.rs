//! Files on Linux.
//!
//! A life file shows that a holder's process is alive, and stores the deadlines of its grants. On Linux it is a FIFO to
//! which nothing is written. The holder keeps the FIFO open for writing, and the kernel notifies the FIFO's readers
//! when the last writer closes it.
//!
//! Each grant has a file lock on one byte of the FIFO. The offset of that byte encodes the grant's slot and its
//! deadline. So an extension is atomic and needs no disk space. The kernel removes the file locks when the last process
//! closes the file.
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsFd;

use lock_core::Finding;
use nix::fcntl::{FcntlArg, OFlag, fcntl, openat};
use nix::libc::{self, c_int, flock};
use nix::sys::stat::Mode;
use nix::unistd::mkfifoat;

use super::types::{LAST_MILLISECOND, Layout, SlotDeadline};

pub(crate) const LAYOUT: Layout = Layout::Native;

pub(crate) const ASSUMPTION: &str =
    "all clients use one directory on a local file system, and no other program modifies it";

/// Whether the file system may ignore case in names.
pub(crate) const FOLDS_CASE: bool = false;

/// Whether the listing of a small directory is a snapshot.
pub(crate) const LISTS_ATOMICALLY: bool = true;

/// How many bytes a slot has: one for each millisecond.
const BYTES_PER_SLOT: i64 = LAST_MILLISECOND + 1;

/// Returns the platform's limitations, for the preflight checks.
pub(crate) fn findings() -> Vec<Finding> {
    Vec::new()
}

/// Creates a file that [is in use](is_in_use) until all copies of the returned descriptor are closed.
pub(crate) fn create_in_use(directory: impl AsFd, name: &str, flags: OFlag, mode: Mode) -> io::Result<File> {
    mkfifoat(&directory, name, mode)?;
    // Use `O_RDWR`, because opening a FIFO only for writing would wait for a reader.
    Ok(openat(directory, name, flags | OFlag::O_RDWR | OFlag::O_NONBLOCK | OFlag::O_NOFOLLOW, Mode::empty())?.into())
}

/// Returns whether any copy of the descriptor from `create_in_use` is still open. `file` must be non-blocking and
/// read-only.
pub(crate) fn is_in_use(mut file: &File) -> bool {
    // Reading an empty FIFO would block while it has a writer, and returns end of file otherwise.
    file.read(&mut [0]).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
}

/// Returns the deadline in `slot` of a life file, or `None` if the grant has ended or its processes have exited.
pub(crate) fn read_deadline(file: &File, slot: u32) -> io::Result<Option<i64>> {
    let first = i64::from(slot) * BYTES_PER_SLOT;
    // In a shared directory, other users can set read locks. Asking what conflicts with a read lock finds only write
    // locks, and so ignores them.
    let mut found = range(libc::F_RDLCK, first, BYTES_PER_SLOT);
    fcntl(file, FcntlArg::F_OFD_GETLK(&mut found))?;
    if c_int::from(found.l_type) == libc::F_UNLCK {
        return Ok(None);
    }
    Ok(Some(found.l_start - first))
}

/// The write access to a life file, with which the file's creator publishes deadlines.
#[derive(Debug)]
pub(crate) struct Deadlines {
    pub(crate) file: File,
}

impl Deadlines {
    pub(crate) fn new(file: File) -> Self {
        Self { file }
    }

    /// Returns the lowest vacant slot that is not below `first`.
    pub(crate) fn vacant_slot(&self, first: u32) -> Option<u32> {
        Some(first)
    }

    /// Publishes a deadline. Until the slot's previous deadline is removed, other clients may read the old or the new
    /// one.
    pub(crate) fn add(&mut self, deadline: SlotDeadline) -> io::Result<()> {
        self.set(libc::F_WRLCK, deadline)
    }

    pub(crate) fn remove(&mut self, deadline: SlotDeadline) -> io::Result<()> {
        self.set(libc::F_UNLCK, deadline)
    }

    fn set(&self, kind: c_int, SlotDeadline { slot, millis }: SlotDeadline) -> io::Result<()> {
        let offset = i64::from(slot) * BYTES_PER_SLOT + millis;
        fcntl(&self.file, FcntlArg::F_OFD_SETLK(&range(kind, offset, 1)))?;
        Ok(())
    }
}

fn range(kind: c_int, first: i64, length: i64) -> flock {
    let short = |number: c_int| i16::try_from(number).expect("the kernel's constants are small");
    flock { l_type: short(kind), l_whence: short(libc::SEEK_SET), l_start: first, l_len: length, l_pid: 0 }
}
