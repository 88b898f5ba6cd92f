//! The directory with the entries of one lock.
//!
//! They are apart from the generations, so that those are few enough to be listed by one system call.

use lock_core::Result;
use nix::dir::Dir;
use nix::errno::Errno;
use nix::sys::stat::Mode;
use nix::unistd::{UnlinkatFlags, unlinkat};

use super::root::{DIRECTORY, Root};
use super::temporaries::Temporaries;
use crate::error::failed;
use crate::liveness::life_file::Subject;
use crate::protocol::entry_name::EntryName;
use crate::protocol::record::Record;

/// Its name in the lock's directory. It is created for the first reader.
pub(crate) const ENTRIES: &str = ".claims";

pub(super) struct Entries<'a> {
    root: &'a Root<'a>,
    /// Relative to the root.
    path: String,
}

impl<'a> Entries<'a> {
    pub(super) fn of(root: &'a Root<'a>, lock_directory: &str) -> Self {
        Self { root, path: format!("{lock_directory}/{ENTRIES}") }
    }

    fn open(&self) -> nix::Result<Dir> {
        Dir::openat(self.root, self.path.as_str(), DIRECTORY, Mode::empty())
    }

    pub(super) fn list(&self) -> Result<Vec<EntryName>> {
        let failed = |errno| failed("list", &self.root.path().join(&self.path), errno);
        let mut directory = match self.open() {
            Err(Errno::ENOENT) => return Ok(Vec::new()),
            opened => opened.map_err(failed)?,
        };
        let mut names = Vec::new();
        for entry in directory.iter() {
            names.extend(EntryName::of_file(entry.map_err(failed)?.file_name().to_bytes()));
        }
        names.sort_unstable();
        Ok(names)
    }

    /// The entry is not synced: no reader survives a crash of the machine.
    pub(super) fn add(&self, subject: Subject, record: &Record) -> Result<EntryName> {
        let failed = |errno| failed("add a file to", &self.root.path().join(&self.path), errno);
        let temporaries = Temporaries::open(self.root)?;
        let directory = match self.open() {
            Err(Errno::ENOENT) => temporaries.directory(&self.path).map(|()| self.open())?,
            opened => opened,
        };
        let name = EntryName { token: record.generation, subject, nonce: fastrand::u64(..) };
        let is_added = temporaries.link(&record.to_text(), false, directory.map_err(failed)?, &name.to_string())?;
        if is_added { Ok(name) } else { Err(failed(Errno::EEXIST)) }
    }

    /// In a shared directory, another user's entry stays until that user finds it dead.
    pub(super) fn remove(&self, name: &EntryName) {
        let _ = self.open().map(|directory| unlinkat(directory, name.to_string().as_str(), UnlinkatFlags::NoRemoveDir));
    }
}
