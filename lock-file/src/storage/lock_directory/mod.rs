use std::cell::{Cell, RefCell};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use lock_core::{BootTime, Clock, LockName, OwnerId, Result};
use nix::dir::Dir;
use nix::errno::Errno;
use nix::fcntl::{OFlag, open, openat};
use nix::sys::stat::Mode;
use nix::unistd::{UnlinkatFlags, unlinkat};

use crate::error::failed;
use crate::liveness::clock_id::ClockId;
use crate::liveness::life_file::{self as life, HolderLife, Subject};
use crate::platform::{is_in_use, sync_directory};
use crate::protocol::directory::Directory;
use crate::protocol::entry_name::EntryName;
use crate::protocol::generation::Generation;
use crate::protocol::record::{Damage, FREE, Granted, HELD_AT, LASTS, LASTS_AT, LONGEST, Record};
use crate::storage::directory_name::directory_name;
use crate::storage::entry_directory::{ENTRIES, Entries};
use crate::storage::layout::{self, TEMPORARIES};
use crate::storage::listing::snapshot;
use crate::storage::root::{DIRECTORY, Root};
use crate::storage::temporaries::{self, Temporaries};

/// Enough for a usual record, so that it can be read in one go.
const USUAL: usize = 1024;

/// A second name of the last record that reached the disk before its name did. Later records need not reach the disk:
/// if one is torn after a crash, this one shows that it is from an earlier boot. A shared directory has none, since
/// others could not replace it.
const SYNCED: &str = ".synced";

/// How often the backoff doubles, at most.
const MAX_DOUBLINGS: usize = 10;

/// The directory of one lock on disk.
#[derive(Debug)]
pub(crate) struct LockDirectory<'a> {
    root: &'a Root<'a>,
    name: String,
    /// Read from its start at each listing.
    entries: RefCell<Dir>,
    round_started: Cell<Option<BootTime>>,
}

impl<'a> LockDirectory<'a> {
    /// Opens the directory of a lock, and makes it if there is none.
    pub(crate) fn open_or_create(root: &'a Root<'a>, name: &LockName) -> Result<Self> {
        if let Some(directory) = Self::open(root, directory_name(name))? {
            return Ok(directory);
        }
        Temporaries::open(root)?.directory(&directory_name(name))?;
        let directory = Self::open(root, directory_name(name))?;
        directory.ok_or_else(|| failed("open", &root.path().join(directory_name(name)), Errno::ENOENT))
    }

    /// Opens the directory with this name; `None` when there is none.
    pub(crate) fn open(root: &'a Root<'a>, name: String) -> Result<Option<Self>> {
        match Dir::openat(root, name.as_str(), DIRECTORY, Mode::empty()) {
            Ok(entries) => {
                Ok(Some(Self { root, name, entries: RefCell::new(entries), round_started: Cell::default() }))
            }
            Err(Errno::ENOENT) => Ok(None),
            Err(errno) => Err(failed("open", &root.path().join(name), errno)),
        }
    }

    fn path(&self) -> PathBuf {
        self.root.path().join(&self.name)
    }

    fn path_of(&self, generation: Generation) -> PathBuf {
        self.path().join(generation.file_name())
    }

    /// Opens the file that the holder's processes have open. `None` if it is gone, which it can be only after them.
    pub(crate) fn life_file(&self, life: &HolderLife) -> Result<Option<(File, PathBuf)>> {
        let path = self.root.path().join(TEMPORARIES).join(&life.file);
        match open(&path, temporaries::OTHER_END, Mode::empty()) {
            Ok(file) => Ok(Some((File::from(file), path))),
            // A live holder with the other layout has its file elsewhere.
            Err(Errno::ENOENT) => layout::check(self.root.path()).map(|()| None),
            Err(errno) => layout::check(self.root.path()).and(Err(failed("open", &path, errno))),
        }
    }

    fn open_file(&self, generation: Generation, access: OFlag) -> Result<Option<File>> {
        self.open_named(&generation.file_name(), access)
    }

    fn open_named(&self, name: &str, access: OFlag) -> Result<Option<File>> {
        // If there is a pipe in the place of a record, opening it must not block.
        let flags = access | OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC;
        match openat(&*self.entries.borrow(), name, flags, Mode::empty()) {
            Ok(fd) => Ok(Some(File::from(fd))),
            Err(Errno::ENOENT) => Ok(None),
            Err(errno) => Err(failed("open", &self.path().join(name), errno)),
        }
    }

    fn read(&self, file: &File, generation: Generation) -> Result<Result<Record, Damage>> {
        let record = self.read_any(file).map_err(|error| failed("read", &self.path_of(generation), error))?;
        Ok(record.and_then(|record| {
            if record.generation != generation {
                return Err(Damage::Foreign("its generation does not match its file name"));
            }
            Ok(record)
        }))
    }

    fn read_any(&self, file: &File) -> io::Result<Result<Record, Damage>> {
        if !file.metadata()?.is_file() {
            return Ok(Err(Damage::Foreign("it is not a regular file")));
        }
        let mut bytes = Vec::with_capacity(USUAL);
        file.take(LONGEST as u64 + 1).read_to_end(&mut bytes)?;
        Ok(Record::parse(&bytes).and_then(|record| {
            if directory_name(&record.name) != self.name {
                return Err(Damage::Foreign("it belongs to a different lock"));
            }
            Ok(record)
        }))
    }

    /// What replaces a torn record from an earlier boot of this machine, which nobody can hold any more.
    fn lost_in_a_crash(&self, generation: Generation) -> Option<Record> {
        let file = self.open_named(SYNCED, OFlag::O_RDONLY).ok()??;
        let (synced, here) = (self.read_any(&file).ok()?.ok()?, ClockId::here().ok()?);
        let is_of_an_earlier_boot = synced.clock_id.is_earlier_boot_of(here, self.root.file_system.is_local);
        is_of_an_earlier_boot.then(|| Record::lost(&synced.name, generation, &synced.clock_id))
    }
}

impl Directory for LockDirectory<'_> {
    type File = File;

    fn is_local(&self) -> bool {
        self.root.file_system.is_local
    }

    async fn list(&self) -> Result<Vec<Generation>> {
        let mut entries = self.entries.borrow_mut();
        snapshot(|| {
            let mut listed = Vec::new();
            for entry in entries.iter() {
                let entry = entry.map_err(|errno| failed("list", &self.path(), errno))?;
                listed.extend(Generation::of_file(entry.file_name().to_bytes()));
            }
            listed.sort_unstable();
            Ok(listed)
        })
    }

    async fn now(&self) -> BootTime {
        self.root.clock().now()
    }

    async fn open(&self, generation: Generation) -> Result<Option<(File, Result<Record, Damage>)>> {
        let Some(file) = self.open_file(generation, OFlag::O_RDONLY)? else { return Ok(None) };
        let mut record = self.read(&file, generation)?;
        if let Err(Damage::Torn(_)) = record {
            record = self.lost_in_a_crash(generation).map_or(record, Ok);
        }
        Ok(Some((file, record)))
    }

    async fn link(&self, record: &Record) -> Result<bool> {
        let (temporaries, to_disk) = (Temporaries::open(self.root)?, !record.lasts || self.root.is_shared());
        temporaries.link(&record.to_text(), to_disk, &*self.entries.borrow(), &record.generation.file_name())
    }

    async fn begin(&self, subject: Subject, deadline: BootTime) -> Result<HolderLife> {
        life::begin(&Temporaries::open(self.root)?, subject.within(self.root.path()), deadline)
    }

    async fn prolong(&self, subject: Subject, deadline: BootTime) -> Result<bool> {
        life::prolong(subject.within(self.root.path()), deadline)
    }

    async fn end(&self, subject: Subject) {
        life::end(subject.within(self.root.path()));
    }

    async fn deadline(&self, grant: &Granted) -> Result<Option<BootTime>> {
        let Some(life) = &grant.life else { return Ok(Some(grant.deadline)) };
        let Some((file, path)) = self.life_file(life)? else { return Ok(None) };
        let deadline = life.deadline(&file, &path)?;
        if deadline.is_none() && !is_in_use(&file) {
            // Then it stays unused. In a shared directory only its owner can remove it.
            let _ = fs::remove_file(path);
        }
        Ok(deadline)
    }

    async fn leads_to(&self, generation: Generation, file: &File) -> Result<bool> {
        let found = temporaries::leads_to(&*self.entries.borrow(), &generation.file_name(), file);
        found.map_err(|error| failed("stat", &self.path_of(generation), error))
    }

    async fn free(&self, generation: Generation, owner: OwnerId) -> Result<bool> {
        // It is opened by its name and not kept open, since only then the watchers of the directory are told of the
        // change.
        let Some(file) = self.open_file(generation, OFlag::O_RDWR)? else { return Ok(false) };
        let record = self.read(&file, generation)?;
        let is_held = |record: &Record| record.grant.as_ref().is_some_and(|grant| grant.owner == owner && grant.held);
        if !record.as_ref().is_ok_and(is_held) {
            return Ok(false);
        }
        // This need not reach the disk: after a crash of the machine nobody holds the lock anyway.
        let marked = file.write_all_at(FREE, HELD_AT as u64);
        // Only afterwards, or somebody might remove the record before it is marked. If the disk is so full that it
        // can't even be written in place, only the watchers suffer: they are not told.
        if life::end(Subject::Grant(owner).within(self.root.path())) {
            return Ok(true);
        }
        marked.map(|()| true).map_err(|error| failed("write", &self.path_of(generation), error))
    }

    async fn persist(&self, itself: bool) -> Result<()> {
        sync_directory(&*self.entries.borrow()).map_err(|errno| failed("sync", &self.path(), errno))?;
        if itself { self.root.persist() } else { Ok(()) }
    }

    async fn reserve(&self, generation: Generation, itself: bool) -> Result<()> {
        let is_marked = self.root.is_shared() || {
            let temporaries = Temporaries::open(self.root)?;
            temporaries.alias(&*self.entries.borrow(), &generation.file_name(), SYNCED).is_ok()
        };
        self.persist(itself).await?;
        // If this fails, the next record goes to the disk as well. If the record is gone, others have made progress.
        if is_marked && let Some(file) = self.open_file(generation, OFlag::O_RDWR)? {
            let _ = file.write_all_at(LASTS, LASTS_AT as u64);
        }
        Ok(())
    }

    async fn remove(&self, generation: Generation) {
        // In a shared directory only its owner can do that. Others leave it until that user's next grant.
        let _ = unlinkat(&*self.entries.borrow(), generation.file_name().as_str(), UnlinkatFlags::NoRemoveDir);
    }

    async fn list_entries(&self) -> Result<Vec<EntryName>> {
        Entries::of(self.root, &self.name).list()
    }

    async fn read_entry(&self, name: &EntryName) -> Result<Option<Result<Record, Damage>>> {
        let path = format!("{ENTRIES}/{name}");
        let Some(file) = self.open_named(&path, OFlag::O_RDONLY)? else { return Ok(None) };
        self.read_any(&file).map(Some).map_err(|error| failed("read", &self.path().join(path), error))
    }

    async fn add_entry(&self, subject: Subject, record: &Record) -> Result<EntryName> {
        Entries::of(self.root, &self.name).add(subject, record)
    }

    async fn confirm_entry(&self, name: &EntryName) -> Result<()> {
        let path = format!("{ENTRIES}/{name}");
        // If it is gone, it has expired.
        let Some(file) = self.open_named(&path, OFlag::O_RDWR)? else { return Ok(()) };
        file.write_all_at(LASTS, LASTS_AT as u64).map_err(|error| failed("write", &self.path().join(path), error))
    }

    async fn remove_entry(&self, name: &EntryName) {
        Entries::of(self.root, &self.name).remove(name);
    }

    #[expect(clippy::disallowed_methods, reason = "these calls run where they may block")]
    fn back_off(&self, round: usize, limit: Duration) {
        // The unit is the last round's duration, which depends on whether it has waited for the disk.
        if let Some(started) = self.round_started.get().filter(|_| round > 0) {
            let longest = Clock::system().now().since(started) * (1 << round.min(MAX_DOUBLINGS));
            thread::sleep(longest.min(limit).mul_f64(fastrand::f64()));
        }
        self.round_started.set(Some(Clock::system().now()));
    }
}

#[cfg(test)]
mod tests;
