//! The directory with the entries of one lock.
//!
//! Entries have their own directory, so that the lock's directory stays small enough to be listed by one system call.

use lock_core::Result;
use nix::dir::Dir;
use nix::errno::Errno;
use nix::sys::stat::Mode;
use nix::unistd::{UnlinkatFlags, unlinkat};

use super::root::{DIRECTORY_FLAGS, Root};
use super::temporaries::{Durability, Temporaries};
use crate::error::io_error;
use crate::liveness::life_file::Subject;
use crate::protocol::entry_name::EntryName;
use crate::protocol::record::Record;

/// The name of the directory of entries, which is inside the lock's directory. It is created for the first reader.
pub(crate) const ENTRIES: &str = ".claims";

pub(super) struct EntryDirectory<'a> {
    root: &'a Root<'a>,
    /// Relative to the root.
    path: String,
}

impl<'a> EntryDirectory<'a> {
    pub(super) fn new(root: &'a Root<'a>, lock_directory: &str) -> Self {
        Self { root, path: format!("{lock_directory}/{ENTRIES}") }
    }

    fn open(&self) -> nix::Result<Dir> {
        Dir::openat(self.root, self.path.as_str(), DIRECTORY_FLAGS, Mode::empty())
    }

    pub(super) fn list(&self) -> Result<Vec<EntryName>> {
        let to_error = |errno| io_error("list", &self.root.path().join(&self.path), errno);
        let mut directory = match self.open() {
            Err(Errno::ENOENT) => return Ok(Vec::new()),
            opened => opened.map_err(to_error)?,
        };
        let mut names = Vec::new();
        for entry in directory.iter() {
            names.extend(EntryName::from_file_name(entry.map_err(to_error)?.file_name().to_bytes()));
        }
        names.sort_unstable();
        Ok(names)
    }

    /// Adds an entry, and returns its name. The entry is not synced, because no reader survives a crash of the machine.
    pub(super) fn add(&self, subject: Subject, record: &Record) -> Result<EntryName> {
        let to_error = |errno| io_error("add a file to", &self.root.path().join(&self.path), errno);
        let temporaries = Temporaries::open(self.root)?;
        let directory = match self.open() {
            Err(Errno::ENOENT) => {
                temporaries.create_directory(&self.path)?;
                self.open()
            }
            opened => opened,
        };
        let name = EntryName { token: record.generation, subject, nonce: fastrand::u64(..) };
        let is_added = temporaries.link(
            &record.to_text(),
            Durability::Buffered,
            directory.map_err(to_error)?,
            &name.to_string(),
        )?;
        if is_added { Ok(name) } else { Err(to_error(Errno::EEXIST)) }
    }

    /// Removes an entry, if possible. In a shared directory, this fails for another user's entry, which stays until a
    /// client of that user finds it dead.
    pub(super) fn remove(&self, name: &EntryName) {
        if let Ok(directory) = self.open() {
            let _ = unlinkat(directory, name.to_string().as_str(), UnlinkatFlags::NoRemoveDir);
        }
    }
}
