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

use crate::error::failed;
use crate::platform::{Deadlines, Kept, LAST_MILLISECOND, SLOTS, read_deadline};

/// The directory that has the life files.
pub(crate) trait LifeDirectory {
    /// Creates a life file that child processes inherit. Returns its name, its path and its descriptor.
    fn life_file(&self) -> Result<(String, PathBuf, File)>;

    /// Opens the directory of locks that this one is in.
    fn root(&self) -> Result<File>;

    /// Returns whether `name` still refers to `file`.
    fn leads_to(&self, name: &str, file: &File) -> bool;
}

/// Where the kernel knows of a grant: the life file, and the slot in it.
///
/// A process that holds locks has one file open, with a deadline for each grant in the [platform](crate::platform)'s
/// format. The grants end when no process has the file open any more.
///
/// Whatever the process has started inherits the file. A process that dies may leave a child that goes on with the work. Then the grant
/// lasts until its deadline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HolderLife {
    /// The name of the file, beside the other ones.
    pub(crate) file: String,
    pub(crate) slot: u32,
}

/// What a slot keeps alive. A writer has both while it acquires the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Subject {
    Grant(OwnerId),
    /// A waiting writer's claim to go before new readers.
    Intent(OwnerId),
}

/// A subject in one directory of locks. In a migration, one owner can have grants in two.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct LifeKey {
    directory: u64,
    subject: Subject,
}

impl Subject {
    pub(crate) fn within(self, directory: &Path) -> LifeKey {
        LifeKey { directory: BuildHasherDefault::<DefaultHasher>::new().hash_one(directory), subject: self }
    }
}

#[derive(Debug)]
struct LifeFile {
    deadlines: Deadlines,
    path: PathBuf,
    name: String,
    /// The directory of locks. systemd-tmpfiles does not clean a directory while a process has a BSD lock on it.
    root: File,
    is_root_locked: bool,
    next: u32,
    grants: HashMap<LifeKey, Kept>,
}

/// The life files of this process: one in each directory of locks.
static LIFE_FILES: PerProcess<Mutex<Vec<LifeFile>>> = PerProcess::new(|inherited| {
    // A fork closes its copies of its parent's files. If the list is in use, they stay open, and the grants of a parent
    // that crashes last until their deadlines.
    if let Some(Ok(mut files)) = inherited.map(Mutex::try_lock) {
        files.clear();
    }
    Mutex::default()
});

fn known() -> MutexGuard<'static, Vec<LifeFile>> {
    lock(LIFE_FILES.get())
}

/// Lets the kernel know that `subject` has a grant until `deadline`, or for as long as this process and its children
/// live.
pub(crate) fn begin(pipes: &impl LifeDirectory, subject: LifeKey, deadline: BootTime) -> Result<HolderLife> {
    let mut life_files = known();
    // A directory may have been removed or replaced, and what is in it with it.
    let found = life_files.iter().enumerate().find_map(|(index, life)| {
        let slot = life.deadlines.vacant_slot(life.next)?;
        (slot < SLOTS && pipes.leads_to(&life.name, &life.deadlines.file)).then_some((index, slot))
    });
    let (index, slot) = if let Some(found) = found {
        found
    } else {
        let root = pipes.root()?;
        let (name, path, file) = pipes.life_file()?;
        let grants = HashMap::new();
        let deadlines = Deadlines::new(file);
        life_files.push(LifeFile { deadlines, path, name, root, is_root_locked: false, next: 0, grants });
        (life_files.len() - 1, 0)
    };
    let life = &mut life_files[index];
    // No slot is used twice, since a record that could not be marked as free may still point to it.
    life.next = slot + 1;
    life.keep(subject, slot, deadline)?;
    let file = life.name.clone();
    // An earlier attempt may have used another file, in which `prolong` must not find it.
    for other in life_files.iter_mut().filter(|other| other.name != file) {
        other.end(subject);
    }
    Ok(HolderLife { file, slot })
}

/// Extends the grant of `subject` until `deadline`. `false` if this process has none.
pub(crate) fn prolong(subject: LifeKey, deadline: BootTime) -> Result<bool> {
    let mut life_files = known();
    for life in life_files.iter_mut() {
        if let Some(slot) = life.grants.get(&subject).map(|kept| kept.slot) {
            return life.keep(subject, slot, deadline).map(|()| true);
        }
    }
    Ok(false)
}

/// Lets the kernel forget the grant of `subject`. Returns whether there was one.
pub(crate) fn end(subject: LifeKey) -> bool {
    known().iter_mut().any(|life| life.end(subject))
}

/// Returns duplicates of the file descriptors that tie this process's locks to its lifetime.
///
/// When a holder exits without releasing a lock, the lock stays held until every copy of these descriptors is closed or
/// the lease expires. Pass them to a process that works under the locks but was started before they were acquired.
/// Child processes that are started afterwards inherit them.
///
/// # Errors
///
/// Returns an error if a descriptor cannot be duplicated because the process has too many open files.
pub fn life_files() -> io::Result<Vec<OwnedFd>> {
    known().iter().map(|life| life.deadlines.file.as_fd().try_clone_to_owned()).collect()
}

/// Removes the life files that no grant needs.
pub(crate) fn tidy() {
    known().retain(|life| {
        if life.grants.is_empty() {
            let _ = fs::remove_file(&life.path);
        }
        !life.grants.is_empty()
    });
}

impl LifeFile {
    fn keep(&mut self, subject: LifeKey, slot: u32, deadline: BootTime) -> Result<()> {
        // This fails while a cleaner is in the directory, which must not block a grant. The next call retries.
        self.is_root_locked = self.is_root_locked || self.root.try_lock_shared().is_ok();
        let kept = Kept { slot, until: millisecond(deadline) };
        let before = self.grants.get(&subject).copied();
        if before == Some(kept) {
            return Ok(());
        }
        let failed = |error| failed("store a deadline in", &self.path, error);
        self.deadlines.add(kept).map_err(failed)?;
        self.grants.insert(subject, kept);
        // Not earlier, so that the grant has a deadline at every moment.
        before.map_or(Ok(()), |before| self.deadlines.remove(before).map_err(failed))
    }

    fn end(&mut self, subject: LifeKey) -> bool {
        self.grants.remove(&subject).is_some_and(|kept| self.deadlines.remove(kept).is_ok())
    }
}

impl HolderLife {
    /// Until when the grant lasts; `None` when its processes are gone, or have given it back.
    pub(crate) fn deadline(&self, file: &File, path: &Path) -> Result<Option<BootTime>> {
        let until = read_deadline(file, self.slot).map_err(|error| failed("read a deadline in", path, error))?;
        Ok(until.map(|until| BootTime::from_boot(Duration::from_millis(until.try_into().unwrap_or_default()))))
    }
}

/// The millisecond in which `deadline` is over. To others a grant may look longer than it is, but never shorter.
fn millisecond(deadline: BootTime) -> i64 {
    let until = deadline.since_boot().as_nanos().div_ceil(1_000_000);
    i64::try_from(until).unwrap_or(i64::MAX).min(LAST_MILLISECOND)
}

/// The form that is used in a record.
impl fmt::Display for HolderLife {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.file, self.slot)
    }
}

impl FromStr for HolderLife {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (file, slot) = text.split_once(' ').ok_or(())?;
        // It must not lead out of the directory of life files.
        if file.is_empty() || file.starts_with('.') || file.contains('/') {
            return Err(());
        }
        let slot = slot.parse().ok().filter(|slot| *slot < SLOTS).ok_or(())?;
        Ok(Self { file: file.to_owned(), slot })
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
    fn a_grant_lasts_until_its_deadline_or_its_end_and_nobody_gets_its_place() {
        let directory = tempfile::tempdir().unwrap();
        let config = FileConfig::new(directory.path());
        let root = Root::open_or_create(&config).unwrap();
        let pipes = Temporaries::open(&root).unwrap();
        let deadline = |life: &HolderLife| life.deadline(&pipes.other_end(&life.file)?, directory.path()).unwrap();
        let [one, other] = [(); 2].map(|()| Subject::Grant(OwnerId::random()).within(directory.path()));
        let first = begin(&pipes, one, at(5000)).unwrap();
        let second = begin(&pipes, other, at(1)).unwrap();
        assert_eq!((deadline(&first), deadline(&second)), (Some(at(5000)), Some(at(1))));
        // Also the next millisecond, whose byte is the next one.
        for later in [5000, 5001, 9000] {
            assert!(prolong(one, at(later)).unwrap());
            assert_eq!(deadline(&first), Some(at(later)));
        }
        // Another try of the same claim, in the same millisecond.
        let again = begin(&pipes, one, at(9000)).unwrap();
        assert_eq!((deadline(&first), deadline(&again)), (None, Some(at(9000))));
        assert!(end(one) && !end(one) && !prolong(one, at(1)).unwrap());
        assert_eq!((deadline(&again), deadline(&second)), (None, Some(at(1))));
        assert!(end(other));
    }

    #[test]
    fn an_extension_applies_to_the_last_attempt_if_the_life_file_has_changed() {
        let directory = tempfile::tempdir().unwrap();
        let config = FileConfig::new(directory.path());
        let root = Root::open_or_create(&config).unwrap();
        let pipes = Temporaries::open(&root).unwrap();
        let subject = Subject::Grant(OwnerId::random()).within(directory.path());
        let first = begin(&pipes, subject, at(1000)).unwrap();
        known().iter_mut().find(|life| life.name == first.file).unwrap().next = SLOTS;
        let second = begin(&pipes, subject, at(1000)).unwrap();
        assert!(second.file != first.file && prolong(subject, at(2000)).unwrap());
        assert_eq!(second.deadline(&pipes.other_end(&second.file).unwrap(), directory.path()).unwrap(), Some(at(2000)));
        assert!(end(subject));
    }

    #[test]
    fn thousands_of_grants_keep_their_own_deadlines() {
        let directory = tempfile::tempdir().unwrap();
        let config = FileConfig::new(directory.path());
        let root = Root::open_or_create(&config).unwrap();
        let pipes = Temporaries::open(&root).unwrap();
        let grants = Vec::from_iter((1..10_000).map(|millis| {
            let subject = Subject::Grant(OwnerId::random()).within(directory.path());
            let life = begin(&pipes, subject, at(millis)).unwrap();
            let has_ended = millis % 4 != 0 && end(subject);
            (life, (!has_ended).then(|| at(millis)))
        }));
        for (life, expected) in grants {
            let file = pipes.other_end(&life.file);
            assert_eq!(file.and_then(|file| life.deadline(&file, directory.path()).unwrap()), expected);
        }
    }

    #[test]
    fn a_deadline_is_rounded_up_and_the_last_one_is_far_away() {
        assert_eq!(
            [Duration::ZERO, Duration::from_nanos(1_000_001)].map(|at| millisecond(BootTime::from_boot(at))),
            [0, 2]
        );
        assert_eq!(millisecond(BootTime::from_boot(Duration::MAX)), LAST_MILLISECOND);
    }

    #[test]
    fn a_record_leads_to_no_other_file() {
        let life: HolderLife = "boot.1.2 7".parse().unwrap();
        assert_eq!(life.to_string().parse(), Ok(life));
        for text in ["", "7", " 7", "file", "file x", "../file 7", "a/b 7", ". 7", &format!("file {SLOTS}")] {
            assert!(text.parse::<HolderLife>().is_err(), "{text:?}");
        }
    }

    #[test]
    fn a_fork_can_lock_although_the_life_files_were_in_use() {
        crate::in_a_fork::check("the_life_files_were_in_use", known, || {
            let directory = tempfile::tempdir().unwrap();
            let backend = crate::FileBackend::new(crate::FileConfig::new(directory.path()));
            lock_core::LockClient::new(backend).lock("a").acquire_blocking().unwrap().finish_blocking().unwrap();
        });
    }
}
