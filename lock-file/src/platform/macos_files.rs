//! Files on macOS, which cannot lock a FIFO. `linux_files.rs` documents the interface.
//!
//! A life file is a regular file under an exclusive `flock`, which the kernel releases when the last process closes the
//! file. To check whether the holder is alive, other clients try to acquire a shared `flock`.
//!
//! Each grant has a cell in the file, which stores the grant's slot number, its deadline and a checksum. Cells are
//! reused, but slot numbers are not. So if a grant's cell contains a different slot number, the grant has ended.
use std::collections::HashMap;
use std::fs::{File, TryLockError};
use std::ops::Range;
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::{io, thread};

use lock_core::Finding;
use nix::fcntl::{OFlag, openat};
use nix::sys::stat::Mode;
use sha2::{Digest, Sha256};

use super::types::{Layout, SlotDeadline};

pub(crate) const LAYOUT: Layout = Layout::Portable;

pub(crate) const ASSUMPTION: &str = "all clients use one directory on a local file system, no other program modifies \
                                     it, and macOS behaves as this experimental port assumes";

pub(crate) const FOLDS_CASE: bool = true;

pub(crate) const LISTS_ATOMICALLY: bool = false;

/// How many cells a life file has.
const CELLS: u32 = 4096;

/// The slot, the deadline and the checksum. The page size is a multiple of the cell size, so a cell never spans two
/// pages, and is written completely or not at all.
type Cell = [u8; 16];

const SLOT_BYTES: Range<usize> = 0..4;
const DEADLINE_BYTES: Range<usize> = 4..12;
const CHECKSUM_BYTES: Range<usize> = 12..16;

/// The content of a cell whose grant has ended. No grant has this slot.
const ENDED: SlotDeadline = SlotDeadline { slot: u32::MAX, millis: 0 };

/// The maximum number of attempts to read a cell. A read that overlaps a write can find a wrong checksum, and is then
/// retried.
const MAX_READS: usize = 100;

pub(crate) fn findings() -> Vec<Finding> {
    vec![Finding::note(
        "platform",
        "file locks are experimental on macOS",
        "a full disk can end any lease; after a power cut, fencing tokens increase only if the drive honors \
         F_FULLFSYNC; shared=true is refused, and access control lists are not checked",
    )]
}

pub(crate) fn create_in_use(directory: impl AsFd, name: &str, flags: OFlag, mode: Mode) -> io::Result<File> {
    let file = File::from(openat(directory, name, flags | OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL, mode)?);
    file.try_lock()?;
    Ok(file)
}

pub(crate) fn is_in_use(file: &File) -> bool {
    file.try_lock_shared().is_err()
}

pub(crate) fn read_deadline(file: &File, slot: u32) -> io::Result<Option<i64>> {
    match file.try_lock_shared() {
        // No process holds the exclusive `flock` any more, so all grants in the file have ended.
        Ok(()) => return Ok(None),
        Err(TryLockError::WouldBlock) => {}
        Err(TryLockError::Error(error)) => return Err(error),
    }
    for _ in 0..MAX_READS {
        let mut cell = Cell::default();
        file.read_exact_at(&mut cell, offset(slot))?;
        if let Some(deadline) = decode(cell) {
            return Ok(if deadline.slot == slot { Some(deadline.millis) } else { None });
        }
        thread::yield_now();
    }
    Err(io::Error::new(io::ErrorKind::InvalidData, "its checksum does not match"))
}

#[derive(Debug)]
pub(crate) struct Deadlines {
    pub(crate) file: File,
    /// The cells that are in use, by offset.
    cells: HashMap<u64, SlotDeadline>,
}

impl Deadlines {
    pub(crate) fn new(file: File) -> Self {
        Self { file, cells: HashMap::new() }
    }

    pub(crate) fn vacant_slot(&self, first: u32) -> Option<u32> {
        // Keep half of the cells vacant. In a nearly full file, each grant could skip thousands of slot numbers to
        // reach a vacant cell, and the slot numbers would soon run out.
        if self.cells.len() >= CELLS as usize / 2 {
            return None;
        }
        (first..first + CELLS).find(|slot| !self.cells.contains_key(&offset(*slot)))
    }

    pub(crate) fn add(&mut self, deadline: SlotDeadline) -> io::Result<()> {
        self.file.write_all_at(&encode(deadline), offset(deadline.slot))?;
        self.cells.insert(offset(deadline.slot), deadline);
        Ok(())
    }

    pub(crate) fn remove(&mut self, deadline: SlotDeadline) -> io::Result<()> {
        // If an extension has overwritten the cell, this deadline is already gone, and the new one must stay.
        if self.cells.get(&offset(deadline.slot)) != Some(&deadline) {
            return Ok(());
        }
        self.cells.remove(&offset(deadline.slot));
        self.file.write_all_at(&encode(ENDED), offset(deadline.slot))
    }
}

fn offset(slot: u32) -> u64 {
    u64::from(slot % CELLS) * size_of::<Cell>() as u64
}

fn encode(SlotDeadline { slot, millis }: SlotDeadline) -> Cell {
    let mut cell = Cell::default();
    cell[SLOT_BYTES].copy_from_slice(&slot.to_be_bytes());
    cell[DEADLINE_BYTES].copy_from_slice(&millis.to_be_bytes());
    let checksum = Sha256::digest(&cell[..CHECKSUM_BYTES.start]);
    cell[CHECKSUM_BYTES].copy_from_slice(&checksum[..CHECKSUM_BYTES.len()]);
    cell
}

/// Returns `None` if the checksum does not match.
fn decode(cell: Cell) -> Option<SlotDeadline> {
    let slot = u32::from_be_bytes(cell[SLOT_BYTES].try_into().ok()?);
    let millis = i64::from_be_bytes(cell[DEADLINE_BYTES].try_into().ok()?);
    let deadline = SlotDeadline { slot, millis };
    if encode(deadline) == cell { Some(deadline) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a life file, and another client's descriptor of it.
    fn life_file() -> (Deadlines, File) {
        let directory = tempfile::tempdir().unwrap();
        let file = create_in_use(File::open(&directory).unwrap(), "life", OFlag::O_CLOEXEC, Mode::S_IRWXU).unwrap();
        (Deadlines::new(file), File::open(directory.path().join("life")).unwrap())
    }

    #[test]
    fn the_stored_format_does_not_change() {
        let (mut deadlines, reader) = life_file();
        deadlines.add(SlotDeadline { slot: 4098, millis: 0x0102_0304_0506 }).unwrap();
        let mut cell = Cell::default();
        reader.read_exact_at(&mut cell, 32).unwrap();
        assert_eq!(u128::from_be_bytes(cell), 0x0000_1002_0000_0102_0304_0506_07b0_0e1f);
    }

    #[test]
    fn a_cell_is_reused_only_after_its_grant_has_ended_and_does_not_revive_it() {
        let (mut deadlines, reader) = life_file();
        let first = SlotDeadline { slot: 0, millis: 5 };
        deadlines.add(first).unwrap();
        assert_eq!(deadlines.vacant_slot(CELLS), Some(CELLS + 1));
        deadlines.remove(first).unwrap();
        assert_eq!(deadlines.vacant_slot(CELLS), Some(CELLS));
        deadlines.add(SlotDeadline { slot: CELLS, millis: 7 }).unwrap();
        assert_eq!([0, CELLS].map(|slot| read_deadline(&reader, slot).unwrap()), [None, Some(7)]);
    }

    #[test]
    fn a_damaged_cell_is_an_error_while_its_holder_lives() {
        let (deadlines, reader) = life_file();
        assert!(read_deadline(&reader, 0).is_err());
        for byte in 0..size_of::<Cell>() {
            let mut cell = encode(SlotDeadline { slot: 0, millis: 5 });
            cell[byte] ^= 1;
            deadlines.file.write_all_at(&cell, 0).unwrap();
            assert!(read_deadline(&reader, 0).is_err(), "{byte}");
        }
        deadlines.file.unlock().unwrap();
        assert_eq!(read_deadline(&reader, 0).unwrap(), None);
    }
}
