//! Implements the protocol's [`Directory`] with system calls.

use std::cell::{Cell, RefCell};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use lock_core::{BootTime, Clock, LockName, OwnerId, Result};
use nix::dir::Dir;
use nix::errno::Errno;
use nix::fcntl::{OFlag, open, openat};
use nix::sys::stat::Mode;
use nix::unistd::{UnlinkatFlags, unlinkat};

use crate::error::io_error;
use crate::liveness::clock_id::ClockId;
use crate::liveness::life_file::{self, LifeSlot, Subject};
use crate::platform::{is_in_use, sync_directory};
use crate::protocol::directory::{Directory, OpenRecord, StoredEntry, SyncScope};
use crate::protocol::entry_name::EntryName;
use crate::protocol::generation::Generation;
use crate::protocol::record::{
    CONFIRMED, CONFIRMED_OFFSET, Damage, FREE, HELD_OFFSET, MAX_RECORD_BYTES, Record, StoredGrant,
};
use crate::storage::directory_name::directory_name;
use crate::storage::entry_directory::{ENTRIES, EntryDirectory};
use crate::storage::layout::{self, TEMPORARIES};
use crate::storage::listing::list_consistently;
use crate::storage::root::{DIRECTORY_FLAGS, Root};
use crate::storage::temporaries::{self, Durability, Temporaries};

/// A buffer of this size reads a typical record in one system call.
const TYPICAL_RECORD_BYTES: usize = 1024;

/// A hard link to the last record that was synced.
///
/// Thanks to this link, later records need no sync. If a crash tears a later record, the linked record has the boot ID
/// of an earlier boot, which shows that the torn record's holder is gone.
///
/// A shared directory has no such link, since one user could not replace a link that another user has created.
const SYNCED: &str = ".synced";

/// The maximum number of times that the backoff doubles.
const MAX_DOUBLINGS: usize = 10;

/// The content of a record's file: the record, or the reason why it cannot be parsed.
type Content = Result<Record, Damage>;

/// The directory of one lock on disk.
#[derive(Debug)]
pub(crate) struct LockDirectory<'a> {
    root: &'a Root<'a>,
    name: String,
    /// The open directory, which is rewound for each listing.
    handle: RefCell<Dir>,
    /// When the current attempt began. `back_off` uses this to measure how long the attempt took.
    round_started: Cell<Option<BootTime>>,
}

impl<'a> LockDirectory<'a> {
    /// Opens the directory of a lock, and creates it if it is missing.
    pub(crate) fn open_or_create(root: &'a Root<'a>, name: &LockName) -> Result<Self> {
        if let Some(directory) = Self::open(root, directory_name(name))? {
            return Ok(directory);
        }
        Temporaries::open(root)?.create_directory(&directory_name(name))?;
        let directory = Self::open(root, directory_name(name))?;
        directory.ok_or_else(|| io_error("open", &root.path().join(directory_name(name)), Errno::ENOENT))
    }

    /// Opens the directory with this name, or returns `None` if it is missing.
    pub(crate) fn open(root: &'a Root<'a>, name: String) -> Result<Option<Self>> {
        match Dir::openat(root, name.as_str(), DIRECTORY_FLAGS, Mode::empty()) {
            Ok(handle) => Ok(Some(Self { root, name, handle: RefCell::new(handle), round_started: Cell::default() })),
            Err(Errno::ENOENT) => Ok(None),
            Err(errno) => Err(io_error("open", &root.path().join(name), errno)),
        }
    }

    fn path(&self) -> PathBuf {
        self.root.path().join(&self.name)
    }

    fn path_of(&self, generation: Generation) -> PathBuf {
        self.path().join(generation.file_name())
    }

    /// Returns the path of a holder's life file.
    fn life_file_path(&self, life: &LifeSlot) -> PathBuf {
        self.root.path().join(TEMPORARIES).join(&life.file)
    }

    /// Opens a holder's life file. Returns `None` if it was removed, which happens only after its grants have ended.
    pub(crate) fn open_life_file(&self, life: &LifeSlot) -> Result<Option<File>> {
        self.open_life_file_at(&self.life_file_path(life))
    }

    fn open_life_file_at(&self, path: &Path) -> Result<Option<File>> {
        let errno = match open(path, temporaries::PROBE_FLAGS, Mode::empty()) {
            Ok(file) => return Ok(Some(File::from(file))),
            Err(errno) => errno,
        };
        // A holder with the other layout keeps its life file in a different directory. Check the layout, so that such a
        // holder is not mistaken for a dead one.
        layout::check(self.root.path())?;
        if errno == Errno::ENOENT { Ok(None) } else { Err(io_error("open", path, errno)) }
    }

    fn open_file(&self, generation: Generation, access: OFlag) -> Result<Option<File>> {
        self.open_named(&generation.file_name(), access)
    }

    fn open_named(&self, name: &str, access: OFlag) -> Result<Option<File>> {
        // Opening must not block even if the name refers to a FIFO.
        let flags = access | OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC;
        match openat(&*self.handle.borrow(), name, flags, Mode::empty()) {
            Ok(fd) => Ok(Some(File::from(fd))),
            Err(Errno::ENOENT) => Ok(None),
            Err(errno) => Err(io_error("open", &self.path().join(name), errno)),
        }
    }

    /// Reads the record of `generation`. The outer `Result` reports an I/O error. A damaged record is reported inside
    /// the `Content`.
    fn read_generation(&self, file: &File, generation: Generation) -> Result<Content> {
        let mut content =
            self.read_content(file).map_err(|error| io_error("read", &self.path_of(generation), error))?;
        if let Ok(record) = &content
            && record.generation != generation
        {
            content = Err(Damage::Foreign("its generation does not match its file name"));
        }
        Ok(content)
    }

    fn read_content(&self, file: &File) -> io::Result<Content> {
        let content = if file.metadata()?.is_file() {
            let mut bytes = Vec::with_capacity(TYPICAL_RECORD_BYTES);
            file.take(MAX_RECORD_BYTES as u64 + 1).read_to_end(&mut bytes)?;
            self.parse(&bytes)
        } else {
            Err(Damage::Foreign("it is not a regular file"))
        };
        Ok(content)
    }

    fn parse(&self, bytes: &[u8]) -> Content {
        let record = Record::parse(bytes)?;
        if directory_name(&record.name) != self.name {
            return Err(Damage::Foreign("it belongs to a different lock"));
        }
        Ok(record)
    }

    /// Returns a free record to use in place of a torn one, if [`SYNCED`] shows that the torn record is from an earlier
    /// boot of this machine.
    fn recover_torn_record(&self, generation: Generation) -> Option<Record> {
        let Ok(Some(file)) = self.open_named(SYNCED, OFlag::O_RDONLY) else { return None };
        let content = self.read_content(&file).ok()?;
        let synced = content.ok()?;
        let here = ClockId::here().ok()?;
        if !synced.clock_id.is_earlier_boot_of(here, self.root.file_system.is_local) {
            return None;
        }
        Some(Record::lost(&synced.name, generation, &synced.clock_id))
    }
}

impl Directory for LockDirectory<'_> {
    type File = File;

    fn is_local(&self) -> bool {
        self.root.file_system.is_local
    }

    async fn list(&self) -> Result<Vec<Generation>> {
        let mut handle = self.handle.borrow_mut();
        list_consistently(|| {
            let mut listed = Vec::new();
            for entry in handle.iter() {
                let entry = entry.map_err(|errno| io_error("list", &self.path(), errno))?;
                listed.extend(Generation::from_file_name(entry.file_name().to_bytes()));
            }
            listed.sort_unstable();
            Ok(listed)
        })
    }

    async fn now(&self) -> BootTime {
        self.root.clock().now()
    }

    async fn open(&self, generation: Generation) -> Result<Option<OpenRecord<File>>> {
        let Some(file) = self.open_file(generation, OFlag::O_RDONLY)? else { return Ok(None) };
        let mut record = self.read_generation(&file, generation)?;
        if let Err(Damage::Torn(_)) = record
            && let Some(recovered) = self.recover_torn_record(generation)
        {
            record = Ok(recovered);
        }
        Ok(Some(OpenRecord { file, record }))
    }

    async fn link(&self, record: &Record) -> Result<bool> {
        let temporaries = Temporaries::open(self.root)?;
        // A shared directory has no `SYNCED` link with which to recover from a torn record, so every record in it is
        // synced.
        let durability =
            if record.needs_sync() || self.root.is_shared() { Durability::Synced } else { Durability::Buffered };
        temporaries.link(&record.to_text(), durability, &*self.handle.borrow(), &record.generation.file_name())
    }

    async fn publish_deadline(&self, subject: Subject, deadline: BootTime) -> Result<LifeSlot> {
        life_file::publish_deadline(&Temporaries::open(self.root)?, subject.within(self.root.path()), deadline)
    }

    async fn extend_deadline(&self, subject: Subject, deadline: BootTime) -> Result<bool> {
        life_file::extend_deadline(subject.within(self.root.path()), deadline)
    }

    async fn remove_deadline(&self, subject: Subject) {
        life_file::remove_deadline(subject.within(self.root.path()));
    }

    async fn read_deadline(&self, grant: &StoredGrant) -> Result<Option<BootTime>> {
        let Some(life) = &grant.life else { return Ok(Some(grant.deadline)) };
        let path = self.life_file_path(life);
        let Some(file) = self.open_life_file_at(&path)? else { return Ok(None) };
        let deadline = life.deadline(&file, &path)?;
        if deadline.is_none() && !is_in_use(&file) {
            // Once no process has a life file open, it is never used again, so remove it. In a shared directory, this
            // succeeds only if this user owns the file.
            let _ = fs::remove_file(path);
        }
        Ok(deadline)
    }

    async fn is_same_file(&self, generation: Generation, file: &File) -> Result<bool> {
        let found = temporaries::is_same_file(&*self.handle.borrow(), &generation.file_name(), file);
        found.map_err(|error| io_error("stat", &self.path_of(generation), error))
    }

    async fn mark_free(&self, generation: Generation, owner: OwnerId) -> Result<bool> {
        // Reopen the record by name: only then are the directory's watchers notified of the write.
        let Some(file) = self.open_file(generation, OFlag::O_RDWR)? else { return Ok(false) };
        let record = self.read_generation(&file, generation)?;
        let is_held = |record: &Record| record.held_grant().is_some_and(|grant| grant.owner == owner);
        if !record.as_ref().is_ok_and(is_held) {
            return Ok(false);
        }
        // This write needs no sync, since no holder survives a machine crash.
        let marked = file.write_all_at(FREE, HELD_OFFSET as u64);
        // Remove the deadline only after the write. Otherwise another client could acquire the lock and remove the
        // record before it is marked as free.
        let is_deadline_removed = life_file::remove_deadline(Subject::Grant(owner).within(self.root.path()));
        // Either step alone frees the lock, so fail only if both have failed. A full disk may refuse even an in-place
        // write. The only consequence is that watchers are not notified.
        if let Err(error) = marked
            && !is_deadline_removed
        {
            return Err(io_error("write", &self.path_of(generation), error));
        }
        Ok(true)
    }

    async fn sync(&self, scope: SyncScope) -> Result<()> {
        sync_directory(&*self.handle.borrow()).map_err(|errno| io_error("sync", &self.path(), errno))?;
        match scope {
            SyncScope::Directory => Ok(()),
            SyncScope::DirectoryAndParent => self.root.sync(),
        }
    }

    async fn reserve_tokens(&self, generation: Generation, scope: SyncScope) -> Result<()> {
        // Confirming this record lets later records skip their sync, which is safe only if `SYNCED` links to this
        // record. A shared directory needs no such link, because every record in it is synced.
        let mut may_confirm = true;
        if !self.root.is_shared() {
            let temporaries = Temporaries::open(self.root)?;
            may_confirm = temporaries.alias(&*self.handle.borrow(), &generation.file_name(), SYNCED).is_ok();
        }
        self.sync(scope).await?;
        // Confirming is optional. If the write fails, the only consequence is that the next record is synced too. If
        // the record is gone, a higher one has already replaced it.
        if may_confirm && let Some(file) = self.open_file(generation, OFlag::O_RDWR)? {
            let _ = file.write_all_at(CONFIRMED, CONFIRMED_OFFSET as u64);
        }
        Ok(())
    }

    async fn remove(&self, generation: Generation) {
        // In a shared directory, this fails for another user's record, which stays until that user's next grant.
        let _ = unlinkat(&*self.handle.borrow(), generation.file_name().as_str(), UnlinkatFlags::NoRemoveDir);
    }

    async fn list_entries(&self) -> Result<Vec<EntryName>> {
        EntryDirectory::new(self.root, &self.name).list()
    }

    async fn read_entry(&self, name: &EntryName) -> Result<StoredEntry> {
        let path = format!("{ENTRIES}/{name}");
        let Some(file) = self.open_named(&path, OFlag::O_RDONLY)? else { return Ok(StoredEntry::Missing) };
        let content = self.read_content(&file).map_err(|error| io_error("read", &self.path().join(path), error))?;
        match content {
            Ok(record) => Ok(StoredEntry::Valid(record)),
            Err(_) => Ok(StoredEntry::Damaged),
        }
    }

    async fn add_entry(&self, subject: Subject, record: &Record) -> Result<EntryName> {
        EntryDirectory::new(self.root, &self.name).add(subject, record)
    }

    async fn confirm_entry(&self, name: &EntryName) -> Result<()> {
        let path = format!("{ENTRIES}/{name}");
        // If the entry is gone, it has already expired.
        let Some(file) = self.open_named(&path, OFlag::O_RDWR)? else { return Ok(()) };
        file.write_all_at(CONFIRMED, CONFIRMED_OFFSET as u64)
            .map_err(|error| io_error("write", &self.path().join(path), error))
    }

    async fn remove_entry(&self, name: &EntryName) {
        EntryDirectory::new(self.root, &self.name).remove(name);
    }

    #[expect(clippy::disallowed_methods, reason = "these calls run where they may block")]
    fn back_off(&self, round: usize, limit: Duration) {
        // The backoff is random, up to a multiple of the previous round's duration. A fixed unit would not fit, because
        // that duration depends on whether the round had to wait for the disk.
        if round > 0
            && let Some(started) = self.round_started.get()
        {
            let longest = Clock::system().now().since(started) * (1 << round.min(MAX_DOUBLINGS));
            thread::sleep(longest.min(limit).mul_f64(fastrand::f64()));
        }
        self.round_started.set(Some(Clock::system().now()));
    }
}

#[cfg(test)]
mod tests;
