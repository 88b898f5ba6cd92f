//! Creates files and directories atomically through temporary names, and removes the temporary files that killed
//! processes have left behind.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::path::PathBuf;
use std::time::Duration;

use lock_core::{BootTime, Clock, Result};
use nix::dir::Dir;
use nix::errno::Errno;
use nix::fcntl::{AtFlags, OFlag, openat, renameat};
use nix::sys::stat::{Mode, fchmod, fstat, fstatat};
use nix::unistd::{UnlinkatFlags, linkat, unlinkat};

use crate::error::io_error;
use crate::liveness::clock_id::ClockId;
use crate::liveness::life_file::{LifeDirectory, NewLifeFile};
use crate::liveness::time_offset::TimeOffset;
use crate::platform::{create_in_use, is_in_use};
use crate::storage::layout::{self, TEMPORARIES};
use crate::storage::root::{DIRECTORY_FLAGS, Root};

/// The directory with the pipes of waiters.
pub(crate) const WAITERS: &str = ".waiting";

/// The name of a waiter's pipe contains its creation time in seconds since boot, padded to this many digits.
pub(crate) const SECONDS_DIGITS: usize = 11;

/// The age in seconds after which an unused file is removed.
///
/// No call normally takes this long. If a call is paused for longer, it finds its file gone and fails, which is safe.
/// So a sweep can go by age alone, and needs no process IDs. Those would be unreliable, since they are reused and
/// differ between containers.
const MAX_AGE_SECS: u64 = 15 * 60;

/// The flags for opening a file to check whether it is in use. They avoid waiting for a FIFO's writer.
pub(crate) const PROBE_FLAGS: OFlag =
    OFlag::O_RDONLY.union(OFlag::O_NONBLOCK).union(OFlag::O_NOFOLLOW).union(OFlag::O_CLOEXEC);

/// Whether a file's content is synced to disk before the file gets its final name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Durability {
    Synced,
    Buffered,
}

/// A directory for files that are still being written, and for files that show that a process is alive.
pub(crate) struct Temporaries<'a> {
    root: &'a Root<'a>,
    fd: OwnedFd,
    path: PathBuf,
    /// The start of each temporary name: the boot ID and a dot.
    prefix: String,
    /// When the directory was opened, in seconds since boot.
    now: u64,
    /// The offset of the clock that `now` is from, if this process is in a time namespace.
    offset: Option<TimeOffset>,
}

/// A temporary name, which is unlinked on drop.
struct Temporary<'a> {
    directory: &'a Temporaries<'a>,
    name: String,
}

impl<'a> Temporaries<'a> {
    pub(crate) fn open(root: &'a Root<'a>) -> Result<Self> {
        Self::open_named(root, TEMPORARIES)
    }

    /// Opens the directory for the pipes of waiters. The pipes have their own directory, so that creating and removing
    /// them frequently does not slow down syncs.
    pub(crate) fn open_for_waiters(root: &'a Root<'a>) -> Result<Self> {
        Self::open_named(root, WAITERS)
    }

    fn open_named(root: &'a Root<'a>, name: &str) -> Result<Self> {
        let path = root.path().join(name);
        let mut opened = openat(root, name, DIRECTORY_FLAGS, Mode::empty());
        if matches!(opened, Err(Errno::ENOENT)) {
            layout::reserve(root.path())?;
            // This directory is created before anything else in the root. Since it is missing, no client has relied on
            // the root's path being durable yet, and this is the time to sync that path.
            root.sync_ancestors();
            root.create_directory(name, root, &format!("{name}-{:016x}", fastrand::u64(..)))?;
            opened = openat(root, name, DIRECTORY_FLAGS, Mode::empty());
        }
        let fd = match opened {
            Ok(fd) => fd,
            Err(errno) => {
                // If the cause is that the root has the other layout, report that instead.
                layout::check(root.path())?;
                return Err(io_error("open", &path, errno));
            }
        };

        let here = ClockId::here()?;
        let now = Clock::system().now().since_boot().as_secs();
        let offset = if here.is_initial() { None } else { TimeOffset::here(here) };
        Ok(Self { root, fd, path, prefix: format!("{}.", here.boot), now, offset })
    }

    /// Returns the time on the clock of the initial time namespace, by which all processes order their waiters.
    #[cfg(not(any(target_os = "macos", fencelock_portable)))]
    pub(crate) fn now_outside_time_namespaces(&self) -> BootTime {
        self.offset.unwrap_or_default().convert(Clock::system().now(), TimeOffset::default())
    }

    /// Returns `<boot ID>.<seconds>.<random>`, followed by the clock's offset if this process is in a time namespace.
    fn new_name(&self) -> String {
        let suffix = self.offset.map(TimeOffset::suffix).unwrap_or_default();
        format!("{}{}.{:016x}{suffix}", self.prefix, self.now, fastrand::u64(..))
    }

    /// Atomically creates `name` in `directory` with this content. Returns `false` if the name is taken.
    pub(crate) fn link(&self, content: &str, durability: Durability, directory: impl AsFd, name: &str) -> Result<bool> {
        let file = Temporary { directory: self, name: self.new_name() };
        file.write(content, durability)?;
        match linkat(&self.fd, file.name.as_str(), directory, name, AtFlags::empty()) {
            Ok(()) => Ok(true),
            Err(Errno::EEXIST) => Ok(false),
            Err(errno) => Err(io_error("link", &file.path(), errno)),
        }
    }

    /// Makes `alias` a hard link to `name`, both in `directory`. It atomically replaces an existing `alias`.
    pub(crate) fn alias(&self, directory: impl AsFd, name: &str, alias: &str) -> nix::Result<()> {
        let file = Temporary { directory: self, name: self.new_name() };
        linkat(&directory, name, &self.fd, file.name.as_str(), AtFlags::empty())?;
        renameat(&self.fd, file.name.as_str(), &directory, alias)
    }

    /// Creates a file that is in use until the returned descriptor is closed. The file is created under a temporary
    /// name, and renamed to `name` only once it is in use. So a sweep never finds it unused under `name`.
    pub(crate) fn create_in_use(&self, name: &str, flags: OFlag) -> Result<File> {
        self.create_and_rename(name, flags).map_err(|error| io_error("create", &self.path_of(name), error))
    }

    fn create_and_rename(&self, name: &str, flags: OFlag) -> io::Result<File> {
        let temporary = self.new_name();
        let mode = self.root.file_mode();
        let file = create_in_use(&self.fd, &temporary, flags, mode)?;
        if self.root.is_shared() {
            fchmod(&file, mode)?;
        }
        renameat(&self.fd, temporary.as_str(), &self.fd, name)?;
        Ok(file)
    }

    pub(crate) fn path_of(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Opens a file to check whether it is in use.
    pub(crate) fn open_for_probe(&self, name: &str) -> Option<File> {
        openat(&self.fd, name, PROBE_FLAGS, Mode::empty()).ok().map(File::from)
    }

    /// Creates the directory `name` in the root, unless it exists.
    pub(crate) fn create_directory(&self, name: &str) -> Result<()> {
        self.root.create_directory(name, &self.fd, &self.new_name())
    }

    /// Checks that a file can be created and hard-linked. The check syncs nothing, because every run of lockctl has to
    /// wait for this check.
    pub(crate) fn check_hard_links(&self) -> Result<()> {
        let file = Temporary { directory: self, name: self.new_name() };
        let linked = Temporary { directory: self, name: self.new_name() };
        file.create()?;
        linkat(&self.fd, file.name.as_str(), &self.fd, linked.name.as_str(), AtFlags::empty())
            .map_err(|errno| io_error("link", &file.path(), errno))
    }

    /// Lists the directory, except for hidden names.
    pub(crate) fn names(&self) -> Result<Vec<String>> {
        let to_error = |errno| io_error("list", &self.path, errno);
        let mut entries = Dir::openat(&self.fd, ".", DIRECTORY_FLAGS, Mode::empty()).map_err(to_error)?;
        let mut names = Vec::new();
        for entry in entries.iter() {
            // All names that this crate creates are UTF-8.
            if let Ok(name) = entry.map_err(to_error)?.file_name().to_str() {
                names.push(name.to_owned());
            }
        }
        names.retain(|name| !name.starts_with('.'));
        Ok(names)
    }

    /// Removes a file or an empty directory. Errors are ignored, since they mean that the file belongs to another user
    /// or is already gone.
    pub(crate) fn remove(&self, name: &str) {
        if unlinkat(&self.fd, name, UnlinkatFlags::NoRemoveDir).is_err() {
            let _ = unlinkat(&self.fd, name, UnlinkatFlags::RemoveDir);
        }
    }

    /// Removes files that killed processes have left behind: those that are not in use, and are either too old or from
    /// another boot.
    pub(crate) fn sweep(&self) {
        for name in self.names().unwrap_or_default() {
            if !self.is_stale(&name) {
                continue;
            }
            let in_use = self.open_for_probe(&name).is_some_and(|file| is_in_use(&file));
            if !in_use {
                self.remove(&name);
            }
        }
    }

    /// Converts the creation time in a file's name to this process's clock.
    fn on_own_clock(&self, name: &str, seconds: u64) -> u64 {
        let time = BootTime::from_boot(Duration::from_secs(seconds));
        let convert = |theirs: TimeOffset| theirs.convert(time, self.offset.unwrap_or_default()).since_boot().as_secs();
        match TimeOffset::in_name(name) {
            Some(offset) => convert(offset),
            // Without an offset in the name, there are two possibilities. Either the file is from the initial time
            // namespace, and its time needs converting. Or it is from release 064b90e, which publishes no offset and
            // may run in this namespace. Use the later of the two times, so that the file is never removed too early.
            None => seconds.max(convert(TimeOffset::default())),
        }
    }

    /// Returns whether a file is too old or from another boot, according to its name.
    fn is_stale(&self, name: &str) -> bool {
        if let Some(created) = self.creation_time(name) {
            // Saturate, because the file may have been created after `self.now` was read.
            let age = self.now.saturating_sub(self.on_own_clock(name, created));
            return age > MAX_AGE_SECS;
        }
        match waiting_since(name) {
            // The name of a waiter's pipe has no boot ID, so a time in the future is taken to mean that the pipe is
            // from another boot. A wrong guess is harmless, since a sweep keeps any pipe that is in use.
            Some(created) => created > self.now || self.now - created > MAX_AGE_SECS,
            None => true,
        }
    }

    /// Returns a file's creation time in seconds since boot, if its name came from [`new_name`](Self::new_name) during
    /// this boot.
    fn creation_time(&self, name: &str) -> Option<u64> {
        let (seconds, _) = name.strip_prefix(&self.prefix)?.split_once('.')?;
        seconds.parse().ok()
    }
}

impl LifeDirectory for Temporaries<'_> {
    fn create_life_file(&self) -> Result<NewLifeFile> {
        let name = self.new_name();
        // Omit `O_CLOEXEC`, so that child processes inherit the file.
        let file = self.create_in_use(&name, OFlag::empty())?;
        Ok(NewLifeFile { path: self.path_of(&name), name, file })
    }

    fn root(&self) -> Result<File> {
        let root = self.root.as_fd().try_clone_to_owned();
        root.map(File::from).map_err(|error| io_error("open", self.root.path(), error))
    }

    fn is_same_file(&self, name: &str, file: &File) -> bool {
        is_same_file(&self.fd, name, file).unwrap_or(false)
    }
}

/// Returns when a waiter joined its queue, in seconds since boot, from the name of its pipe.
fn waiting_since(name: &str) -> Option<u64> {
    let (_, suffix) = name.rsplit_once('.')?;
    suffix.get(..SECONDS_DIGITS)?.parse().ok()
}

/// Returns whether `name` in `directory` refers to the same inode as `file`.
pub(crate) fn is_same_file(directory: impl AsFd, name: &str, file: &File) -> io::Result<bool> {
    let own = fstat(file)?;
    match fstatat(directory, name, AtFlags::AT_SYMLINK_NOFOLLOW) {
        Ok(found) => Ok(found.st_dev == own.st_dev && found.st_ino == own.st_ino),
        Err(Errno::ENOENT) => Ok(false),
        Err(errno) => Err(errno.into()),
    }
}

impl Temporary<'_> {
    fn path(&self) -> PathBuf {
        self.directory.path_of(&self.name)
    }

    fn create(&self) -> Result<File> {
        let flags = OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let mode = self.directory.root.file_mode();
        let to_error = |errno| io_error("create", &self.path(), errno);
        let fd = openat(&self.directory.fd, self.name.as_str(), flags, mode).map_err(to_error)?;
        if self.directory.root.is_shared() {
            fchmod(&fd, mode).map_err(to_error)?;
        }
        Ok(File::from(fd))
    }

    fn write(&self, content: &str, durability: Durability) -> Result<()> {
        let mut file = self.create()?;
        file.write_all(content.as_bytes()).map_err(|error| io_error("write", &self.path(), error))?;
        if durability == Durability::Synced {
            file.sync_data().map_err(|error| io_error("sync", &self.path(), error))?;
        }
        Ok(())
    }
}

impl Drop for Temporary<'_> {
    fn drop(&mut self) {
        let _ = unlinkat(&self.directory.fd, self.name.as_str(), UnlinkatFlags::NoRemoveDir);
    }
}
