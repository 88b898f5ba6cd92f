//! Life files, which tie grants to the lifetime of their process.
//!
//! A process that holds locks keeps life files open. Each grant has a slot in one, which stores the deadline in the
//! [platform](crate::platform)'s format. The grants end when no process has the file open any more.
//!
//! Child processes inherit the file, because they may continue the work after their parent has died. The grant then
//! lasts until they exit, or until its deadline.

use std::collections::HashMap;
use std::fmt;
use std::fs::{self, File};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use lock_core::internal::{PerProcess, lock};
use lock_core::{BootTime, OwnerId, Result};

use crate::error::io_error;
use crate::platform::{Deadlines, LAST_MILLISECOND, SLOTS, SlotDeadline, read_deadline};

/// The most grants in one life file. Linux keeps a file's locks in a list, and searches it for each operation.
const MAX_GRANTS: usize = 1024;

/// The directory that has the life files.
pub(crate) trait LifeDirectory {
    /// Creates a life file that child processes inherit.
    fn create_life_file(&self) -> Result<NewLifeFile>;

    /// Opens the root directory of the locks, which contains this one.
    fn root(&self) -> Result<File>;

    /// Returns whether `name` still refers to `file`.
    fn is_same_file(&self, name: &str, file: &File) -> bool;
}

/// A life file that was just created.
pub(crate) struct NewLifeFile {
    pub(crate) name: String,
    pub(crate) path: PathBuf,
    pub(crate) file: File,
}

/// Where the deadline of a grant is published.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LifeSlot {
    /// The name of the life file in the [`LifeDirectory`].
    pub(crate) file: String,
    pub(crate) slot: u32,
}

/// What a slot's deadline applies to. A waiting writer has both an intent and a grant while it acquires the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Subject {
    Grant(OwnerId),
    /// A waiting writer's intent, which blocks new readers.
    Intent(OwnerId),
}

/// Identifies a subject within one directory of locks. The directory is part of the key because, during a migration,
/// one owner can have grants in two directories.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct LifeKey {
    directory_hash: u64,
    subject: Subject,
}

impl Subject {
    pub(crate) fn within(self, directory: &Path) -> LifeKey {
        LifeKey { directory_hash: BuildHasherDefault::<DefaultHasher>::new().hash_one(directory), subject: self }
    }
}

#[derive(Debug)]
struct LifeFile {
    deadlines: Deadlines,
    path: PathBuf,
    name: String,
    /// The directory of locks. It is kept open with a shared `flock`, because systemd-tmpfiles does not clean a
    /// directory while a process has such a lock on it.
    root: File,
    is_root_locked: bool,
    next_slot: u32,
    grants: HashMap<LifeKey, SlotDeadline>,
}

/// The life files of this process: at least one in each directory of locks.
static LIFE_FILES: PerProcess<Mutex<Vec<LifeFile>>> = PerProcess::new(|inherited| {
    // A forked child closes its copies of the parent's life files. It cannot do so if the mutex was locked at the time
    // of the fork. The copies then stay open, so if the parent crashes, its grants last until their deadlines.
    if let Some(Ok(mut files)) = inherited.map(Mutex::try_lock) {
        files.clear();
    }
    Mutex::default()
});

fn open_life_files() -> MutexGuard<'static, Vec<LifeFile>> {
    lock(LIFE_FILES.get())
}

/// Publishes that `key` lasts until `deadline`, unless this process and its children exit earlier.
pub(crate) fn publish_deadline(directory: &impl LifeDirectory, key: LifeKey, deadline: BootTime) -> Result<LifeSlot> {
    let mut files = open_life_files();
    let (file, slot) = find_or_create_slot(&mut files, directory)?;
    // No slot is used twice, since a record that could not be marked as free may still point to it.
    file.next_slot = slot + 1;
    file.set_deadline(key, slot, deadline)?;
    let name = file.name.clone();

    // An earlier attempt may have published this key in another life file. Remove it there, so that `extend_deadline`
    // finds only the new slot.
    for other in files.iter_mut().filter(|other| other.name != name) {
        other.remove_deadline(key);
    }
    Ok(LifeSlot { file: name, slot })
}

/// Returns a life file in `directory`, and a vacant slot in it. If no existing file has room, creates one and adds it
/// to `files`.
fn find_or_create_slot<'a>(
    files: &'a mut Vec<LifeFile>,
    directory: &impl LifeDirectory,
) -> Result<(&'a mut LifeFile, u32)> {
    for (index, file) in files.iter().enumerate() {
        let Some(slot) = file.deadlines.vacant_slot(file.next_slot) else { continue };
        // Check that the file is in `directory`. It may belong to another directory of locks, or to one that has since
        // been removed or replaced.
        if slot < SLOTS && file.grants.len() < MAX_GRANTS && directory.is_same_file(&file.name, &file.deadlines.file) {
            return Ok((&mut files[index], slot));
        }
    }
    let index = files.len();
    files.push(LifeFile::create(directory)?);
    Ok((&mut files[index], 0))
}

/// Moves the deadline of `key`. Returns `false` if this process has published none.
pub(crate) fn extend_deadline(key: LifeKey, deadline: BootTime) -> Result<bool> {
    for file in open_life_files().iter_mut() {
        if let Some(published) = file.grants.get(&key) {
            file.set_deadline(key, published.slot, deadline)?;
            return Ok(true);
        }
    }
    Ok(false)
}

/// Removes the deadline of `key`, and returns whether one was removed.
pub(crate) fn remove_deadline(key: LifeKey) -> bool {
    for file in open_life_files().iter_mut() {
        let is_removed = file.remove_deadline(key);
        if is_removed {
            return true;
        }
    }
    false
}

/// Returns duplicates of the file descriptors that tie this process's locks to its lifetime.
///
/// When a holder exits without releasing a lock, the lock stays held until every copy of these descriptors is closed or
/// the lease expires.
///
/// A child process that is started after the locks were acquired inherits the descriptors. If a process works under the
/// locks but was started earlier, pass the descriptors to it.
///
/// # Errors
///
/// Returns an error if a descriptor cannot be duplicated because the process has too many open files.
pub fn life_files() -> io::Result<Vec<OwnedFd>> {
    open_life_files().iter().map(|life| life.deadlines.file.as_fd().try_clone_to_owned()).collect()
}

/// Removes the life files that no grant needs.
pub(crate) fn remove_unused() {
    for unused in open_life_files().extract_if(.., |file| file.grants.is_empty()) {
        let _ = fs::remove_file(&unused.path);
    }
}

impl LifeFile {
    fn create(directory: &impl LifeDirectory) -> Result<Self> {
        let root = directory.root()?;
        let NewLifeFile { name, path, file } = directory.create_life_file()?;
        let deadlines = Deadlines::new(file);
        Ok(Self { deadlines, path, name, root, is_root_locked: false, next_slot: 0, grants: HashMap::new() })
    }

    fn set_deadline(&mut self, key: LifeKey, slot: u32, deadline: BootTime) -> Result<()> {
        if !self.is_root_locked {
            // Locking fails while a cleaner such as systemd-tmpfiles has locked the directory. That must not block a
            // grant, so continue, and try again on the next call.
            self.is_root_locked = self.root.try_lock_shared().is_ok();
        }

        let new = SlotDeadline { slot, millis: to_millis(deadline) };
        let previous = self.grants.get(&key).copied();
        if previous == Some(new) {
            return Ok(());
        }

        // Add the new deadline before removing the previous one, so that the grant has a deadline at every moment.
        let store_error = |error| io_error("store a deadline in", &self.path, error);
        self.deadlines.add(new).map_err(store_error)?;
        self.grants.insert(key, new);
        if let Some(previous) = previous {
            self.deadlines.remove(previous).map_err(store_error)?;
        }
        Ok(())
    }

    fn remove_deadline(&mut self, key: LifeKey) -> bool {
        let Some(published) = self.grants.remove(&key) else { return false };
        self.deadlines.remove(published).is_ok()
    }
}

impl LifeSlot {
    /// Reads this slot's deadline in `file`. Returns `None` if it was removed, or the grant's processes have exited.
    pub(crate) fn deadline(&self, file: &File, path: &Path) -> Result<Option<BootTime>> {
        let millis = read_deadline(file, self.slot).map_err(|error| io_error("read a deadline in", path, error))?;
        Ok(millis.map(|millis| BootTime::from_boot(Duration::from_millis(millis.try_into().unwrap_or_default()))))
    }
}

/// Converts a deadline to milliseconds since boot. It rounds up, so that other clients may overestimate a grant's
/// duration, but never underestimate it.
fn to_millis(deadline: BootTime) -> i64 {
    let millis = deadline.since_boot().as_nanos().div_ceil(1_000_000);
    i64::try_from(millis).unwrap_or(i64::MAX).min(LAST_MILLISECOND)
}

/// Formats the slot as the value of a record's `life` line.
impl fmt::Display for LifeSlot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.file, self.slot)
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct InvalidLifeSlot;

impl FromStr for LifeSlot {
    type Err = InvalidLifeSlot;

    fn from_str(text: &str) -> Result<Self, InvalidLifeSlot> {
        let (file, slot) = text.split_once(' ').ok_or(InvalidLifeSlot)?;
        // The name must not refer to a file outside the directory of life files.
        if file.is_empty() || file.starts_with('.') || file.contains('/') {
            return Err(InvalidLifeSlot);
        }
        match slot.parse() {
            Ok(slot) if slot < SLOTS => Ok(Self { file: file.to_owned(), slot }),
            _ => Err(InvalidLifeSlot),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::FileConfig;
    use crate::storage::root::Root;
    use crate::storage::temporaries::Temporaries;

    fn at(millis: u64) -> BootTime {
        BootTime::from_boot(Duration::from_millis(millis))
    }

    #[test]
    fn a_grant_excludes_others_until_its_deadline_or_its_end() {
        let directory = tempfile::tempdir().unwrap();
        let config = FileConfig::new(directory.path());
        let root = Root::open_or_create(&config).unwrap();
        let temporaries = Temporaries::open(&root).unwrap();
        let deadline =
            |life: &LifeSlot| life.deadline(&temporaries.open_for_probe(&life.file)?, directory.path()).unwrap();
        let one = Subject::Grant(OwnerId::random()).within(directory.path());
        let other = Subject::Grant(OwnerId::random()).within(directory.path());
        let first = publish_deadline(&temporaries, one, at(5000)).unwrap();
        let second = publish_deadline(&temporaries, other, at(1)).unwrap();
        assert_eq!((deadline(&first), deadline(&second)), (Some(at(5000)), Some(at(1))));
        // On Linux, the deadlines 5000 and 5001 are stored as locks on adjacent bytes.
        for later in [5000, 5001, 9000] {
            assert!(extend_deadline(one, at(later)).unwrap());
            assert_eq!(deadline(&first), Some(at(later)));
        }
        // Another attempt of the same claim, in the same millisecond.
        let again = publish_deadline(&temporaries, one, at(9000)).unwrap();
        assert_eq!((deadline(&first), deadline(&again)), (None, Some(at(9000))));
        assert!(remove_deadline(one) && !remove_deadline(one) && !extend_deadline(one, at(1)).unwrap());
        assert_eq!((deadline(&again), deadline(&second)), (None, Some(at(1))));
        assert!(remove_deadline(other));
    }

    #[test]
    fn an_extension_applies_to_the_last_attempt_if_the_life_file_has_changed() {
        let directory = tempfile::tempdir().unwrap();
        let config = FileConfig::new(directory.path());
        let root = Root::open_or_create(&config).unwrap();
        let temporaries = Temporaries::open(&root).unwrap();
        let subject = Subject::Grant(OwnerId::random()).within(directory.path());
        let first = publish_deadline(&temporaries, subject, at(1000)).unwrap();
        open_life_files().iter_mut().find(|life| life.name == first.file).unwrap().next_slot = SLOTS;
        let second = publish_deadline(&temporaries, subject, at(1000)).unwrap();
        assert!(second.file != first.file && extend_deadline(subject, at(2000)).unwrap());
        assert_eq!(
            second.deadline(&temporaries.open_for_probe(&second.file).unwrap(), directory.path()).unwrap(),
            Some(at(2000))
        );
        assert!(remove_deadline(subject));
    }

    #[test]
    fn thousands_of_grants_keep_their_own_deadlines() {
        let directory = tempfile::tempdir().unwrap();
        let config = FileConfig::new(directory.path());
        let root = Root::open_or_create(&config).unwrap();
        let temporaries = Temporaries::open(&root).unwrap();
        let mut grants = Vec::new();
        for millis in 1..10_000 {
            let subject = Subject::Grant(OwnerId::random()).within(directory.path());
            let life = publish_deadline(&temporaries, subject, at(millis)).unwrap();
            // Every fourth grant stays.
            let has_ended = if millis % 4 == 0 { false } else { remove_deadline(subject) };
            let expected = if has_ended { None } else { Some(at(millis)) };
            grants.push((life, expected));
        }
        let mut files = Vec::from_iter(grants.iter().map(|(life, _)| &life.file));
        files.dedup();
        // There can be more, since other tests remove the life files that have no grants.
        assert!(files.len() >= 3, "{files:?}");
        for (life, expected) in grants {
            let file = temporaries.open_for_probe(&life.file);
            assert_eq!(file.and_then(|file| life.deadline(&file, directory.path()).unwrap()), expected);
        }
    }

    #[test]
    fn a_deadline_is_rounded_up_and_the_last_one_is_far_away() {
        assert_eq!(to_millis(BootTime::from_boot(Duration::ZERO)), 0);
        assert_eq!(to_millis(BootTime::from_boot(Duration::from_nanos(1_000_001))), 2);
        assert_eq!(to_millis(BootTime::from_boot(Duration::MAX)), LAST_MILLISECOND);
    }

    #[test]
    fn a_record_leads_to_no_other_file() {
        let life: LifeSlot = "boot.1.2 7".parse().unwrap();
        assert_eq!(life.to_string().parse(), Ok(life));
        for text in ["", "7", " 7", "file", "file x", "../file 7", "a/b 7", ". 7", &format!("file {SLOTS}")] {
            assert!(text.parse::<LifeSlot>().is_err(), "{text:?}");
        }
    }

    #[test]
    fn a_fork_can_lock_although_the_life_files_were_in_use() {
        crate::in_a_fork::check("the_life_files_were_in_use", open_life_files, || {
            let directory = tempfile::tempdir().unwrap();
            let backend = crate::FileBackend::new(crate::FileConfig::new(directory.path()));
            lock_core::LockClient::new(backend).lock("a").acquire_blocking().unwrap().finish_blocking().unwrap();
        });
    }
}
