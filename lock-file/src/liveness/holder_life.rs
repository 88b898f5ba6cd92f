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
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc::{self, c_int, flock};

use crate::error::failed;

/// The directory that has the life files.
pub(crate) trait LifeDirectory {
    /// Creates a pipe that child processes inherit. Returns its name, its path and its open end.
    fn life_file(&self) -> Result<(String, PathBuf, File)>;

    /// Opens the directory of locks that this one is in.
    fn root(&self) -> Result<File>;

    /// Returns whether `name` still refers to `file`.
    fn leads_to(&self, name: &str, file: &File) -> bool;
}

/// Where the kernel knows of a grant: the life file, and the slot in it.
///
/// A process that holds locks has one file open, and one byte of it locked for each grant. The number of that byte says
/// whose slot it is in, and until when the grant lasts. So an extension needs no room on the disk and can't be
/// half-written, and the grants of a process end with the process: the kernel unlocks the bytes when nobody has the
/// file open any more.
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

/// How many bytes a slot has: one for each millisecond of the boot-time clock, for 69 years.
const BYTES: i64 = 1 << 41;

/// As many slots as a file has bytes for.
const SLOTS: u32 = 1 << 22;

/// It is a pipe, although nothing is ever written: whoever has it open for reading is told when nobody has it open for
/// writing any more.
#[derive(Debug)]
struct LifeFile {
    file: File,
    path: PathBuf,
    name: String,
    /// The directory of locks. systemd-tmpfiles does not clean a directory while a process has a BSD lock on it.
    root: File,
    is_root_locked: bool,
    next: u32,
    grants: HashMap<LifeKey, Kept>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Kept {
    slot: u32,
    /// The millisecond that is locked.
    until: i64,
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
    let found = life_files.iter().position(|life| life.next < SLOTS && pipes.leads_to(&life.name, &life.file));
    let index = if let Some(index) = found {
        index
    } else {
        let root = pipes.root()?;
        let (name, path, file) = pipes.life_file()?;
        let grants = HashMap::new();
        life_files.push(LifeFile { file, path, name, root, is_root_locked: false, next: 0, grants });
        life_files.len() - 1
    };
    let life = &mut life_files[index];
    // No slot is used twice, since a record that could not be marked as free may still point to it.
    let slot = life.next;
    life.next += 1;
    life.keep(subject, slot, deadline)?;
    Ok(HolderLife { file: life.name.clone(), slot })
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
    let mut has_ended = false;
    for life in known().iter_mut() {
        if let Some(kept) = life.grants.remove(&subject) {
            // It could fail only if it had to split a range and there was no memory for that, and it splits none.
            has_ended = life.set(libc::F_UNLCK, kept).is_ok();
        }
    }
    has_ended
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
    known().iter().map(|life| life.file.as_fd().try_clone_to_owned()).collect()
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
        self.set(libc::F_WRLCK, kept)?;
        self.grants.insert(subject, kept);
        // Not earlier, so that one of the two is locked at every moment. While both are, the earlier one counts.
        before.map_or(Ok(()), |before| self.set(libc::F_UNLCK, before))
    }

    fn set(&self, kind: c_int, Kept { slot, until }: Kept) -> Result<()> {
        let byte = range(kind, i64::from(slot) * BYTES + until, 1);
        match fcntl(&self.file, FcntlArg::F_OFD_SETLK(&byte)) {
            Ok(_) => Ok(()),
            Err(errno) => Err(failed("set a byte-range lock on", &self.path, errno)),
        }
    }
}

impl HolderLife {
    /// Until when the grant lasts; `None` when its processes are gone, or have given it back.
    pub(crate) fn deadline(&self, file: &File, path: &Path) -> Result<Option<BootTime>> {
        let first = i64::from(self.slot) * BYTES;
        // Asked as a reader, since in a shared directory others can take read locks, and these must mean nothing.
        let mut found = range(libc::F_RDLCK, first, BYTES);
        fcntl(file, FcntlArg::F_OFD_GETLK(&mut found))
            .map_err(|errno| failed("query the byte-range locks of", path, errno))?;
        if c_int::from(found.l_type) == libc::F_UNLCK {
            return Ok(None);
        }
        let until = u64::try_from(found.l_start - first).unwrap_or_default();
        Ok(Some(BootTime::from_boot(Duration::from_millis(until))))
    }
}

/// The millisecond in which `deadline` is over. To others a grant may look longer than it is, but never shorter.
fn millisecond(deadline: BootTime) -> i64 {
    let until = deadline.since_boot().as_nanos().div_ceil(1_000_000);
    i64::try_from(until).unwrap_or(i64::MAX).min(BYTES - 1)
}

/// The lock on the byte, or on the bytes, from `first` on.
fn range(kind: c_int, first: i64, length: i64) -> flock {
    let short = |number: c_int| i16::try_from(number).expect("the kernel's constants are small");
    flock { l_type: short(kind), l_whence: short(libc::SEEK_SET), l_start: first, l_len: length, l_pid: 0 }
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
    fn a_deadline_is_rounded_up_and_the_last_one_is_far_away() {
        assert_eq!(
            [Duration::ZERO, Duration::from_nanos(1_000_001)].map(|at| millisecond(BootTime::from_boot(at))),
            [0, 2]
        );
        assert_eq!(millisecond(BootTime::from_boot(Duration::MAX)), BYTES - 1);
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
