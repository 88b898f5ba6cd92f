//! Opens the root directory of the locks, and checks its owner, permissions and file system.

use std::fs::DirBuilder;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use lock_core::{Clock, Error, ErrorKind, Result};
use nix::dir::{Dir, OwningIter, Type};
use nix::errno::Errno;
use nix::fcntl::{OFlag, open, openat, renameat};
use nix::sys::stat::{FileStat, Mode, fchmod, fstat, mkdirat, mode_t};
use nix::sys::statfs::fstatfs;
use nix::unistd::{Uid, UnlinkatFlags, geteuid, unlinkat};
use rustix::fs::{RenameFlags, renameat_with};

use crate::config::{FileConfig, SHARED_MODE_BITS, WRITABLE_BY_OTHERS};
use crate::error::{directory_advice, io_error, quoted};
use crate::platform::{FileSystem, LISTS_ATOMICALLY, file_system, sync_directory};
use crate::storage::directory_name::DirectoryKind;

/// The flags for opening a directory. They refuse a symbolic link, because it might lead to a place that other users
/// can write to.
pub(crate) const DIRECTORY_FLAGS: OFlag =
    OFlag::O_RDONLY.union(OFlag::O_DIRECTORY).union(OFlag::O_NOFOLLOW).union(OFlag::O_CLOEXEC);

/// The mode of a new root directory. It is private, because any user who could write to the directory could break its
/// locks.
const PRIVATE_MODE: u32 = 0o700;

const STICKY: mode_t = 0o1000;

/// The open directory that contains all locks. It has passed the safety checks.
///
/// Each call reopens the directory by its path. The directory may have been renamed or replaced since the last call,
/// and other clients would then use whichever directory is now at that path.
#[derive(Debug)]
pub(crate) struct Root<'a> {
    config: &'a FileConfig,
    fd: OwnedFd,
    mode: mode_t,
    pub(crate) file_system: FileSystem,
}

impl<'a> Root<'a> {
    /// Opens the directory. Creates it if it is missing, unless it is shared.
    pub(crate) fn open_or_create(config: &'a FileConfig) -> Result<Self> {
        if let Some(root) = Self::open(config)? {
            return Ok(root);
        }
        let path = config.directory();
        if config.is_shared() {
            let message = format!(
                "the shared directory {0} does not exist; create it with write access for its users, for example for \
                 all users: install -d -m 1777 {0}",
                quoted(path)
            );
            return Err(Error::new(ErrorKind::InvalidConfig, message));
        }
        DirBuilder::new()
            .recursive(true)
            .mode(PRIVATE_MODE)
            .create(path)
            .map_err(|error| io_error("create", path, error))?;
        Self::open(config)?.ok_or_else(|| io_error("open", path, Errno::ENOENT))
    }

    /// Opens the directory, or returns `None` if it is missing.
    pub(crate) fn open(config: &'a FileConfig) -> Result<Option<Self>> {
        let path = config.directory();
        if !path.is_absolute() {
            let message = format!(
                "invalid directory {path:?}: expected an absolute path, because a relative one depends on the \
                 working directory"
            );
            return Err(Error::new(ErrorKind::InvalidConfig, message));
        }
        // Where listings are not atomic, a client detects that it has missed the highest record by noticing that a
        // lower record was removed. That does not work in a shared directory, where users cannot remove each other's
        // records.
        if config.is_shared() && !LISTS_ATOMICALLY {
            let message = "shared=true is not supported on macOS; use one user's directory, or a network service";
            return Err(Error::new(ErrorKind::InvalidConfig, message));
        }

        let fd = match open(path, DIRECTORY_FLAGS, Mode::empty()) {
            Ok(fd) => fd,
            Err(Errno::ENOENT) => return Ok(None),
            Err(errno) => return Err(io_error("open", path, errno)),
        };
        let found = fstat(&fd).map_err(|errno| io_error("stat", path, errno))?;
        check_permissions(&found, geteuid(), config.is_shared()).map_err(|reason| {
            let message = format!("{} {reason}; {}", path.display(), directory_advice(config));
            Error::new(ErrorKind::Denied, message)
        })?;

        let mounted = fstatfs(&fd).map_err(|errno| io_error("stat", path, errno))?;
        let file_system = file_system(&mounted).map_err(|name| {
            let message = format!(
                "{} is on an unsupported file system ({name}), which is shared between hosts or does not store regular \
                 files; use a directory on a local disk",
                path.display()
            );
            Error::new(ErrorKind::InvalidConfig, message)
        })?;
        Ok(Some(Self { config, fd, mode: found.st_mode, file_system }))
    }

    pub(crate) fn path(&self) -> &Path {
        self.config.directory()
    }

    pub(crate) fn clock(&self) -> &Clock {
        self.config.clock()
    }

    pub(crate) fn is_shared(&self) -> bool {
        self.config.is_shared()
    }

    /// Returns the mode for new subdirectories. In a shared directory, subdirectories get the permissions of the root
    /// directory.
    pub(crate) fn subdirectory_mode(&self) -> Mode {
        if self.is_shared() { Mode::from_bits_truncate(self.mode & SHARED_MODE_BITS) } else { Mode::S_IRWXU }
    }

    /// Returns the mode for new files. In a shared directory, other users need to read the files, but never to write
    /// them.
    pub(crate) fn file_mode(&self) -> Mode {
        Mode::from_bits_truncate(if self.is_shared() { 0o644 } else { 0o600 })
    }

    /// Creates the subdirectory `name`, unless it exists.
    ///
    /// The umask may remove permissions from a new directory, and they have to be restored before other clients can
    /// find it. So the directory is created in `staging` under the name `temporary`, given its mode, and then renamed.
    pub(crate) fn create_directory(&self, name: &str, staging: impl AsFd, temporary: &str) -> Result<()> {
        let Err(errno) = self.create_and_rename(name, &staging, temporary) else { return Ok(()) };
        let _ = unlinkat(&staging, temporary, UnlinkatFlags::RemoveDir);
        match errno {
            Errno::EEXIST | Errno::ENOTEMPTY => Ok(()),
            errno => Err(io_error("create", &self.path().join(name), errno)),
        }
    }

    fn create_and_rename(&self, name: &str, staging: impl AsFd, temporary: &str) -> nix::Result<()> {
        let mode = self.subdirectory_mode();
        mkdirat(&staging, temporary, mode)?;
        let created = openat(&staging, temporary, DIRECTORY_FLAGS, Mode::empty())?;
        fchmod(created, mode)?;
        match renameat_with(&staging, temporary, self, name, RenameFlags::NOREPLACE) {
            // Some file systems do not support `NOREPLACE`, so fall back to a plain rename. That can replace an empty
            // directory, which is harmless: a client that was about to use the replaced directory fails and retries.
            Err(rustix::io::Errno::INVAL | rustix::io::Errno::NOTSUP) => renameat(&staging, temporary, self, name),
            renamed => renamed.map_err(|errno| Errno::from_raw(errno.raw_os_error())),
        }
    }

    /// Checks that a subdirectory can be created, which the first lock of each name needs.
    pub(crate) fn check_creation(&self) -> Result<()> {
        // The name is fixed, so that the next check removes what a killed process has left.
        const NAME: &str = ".health";
        let created = mkdirat(self, NAME, self.subdirectory_mode());
        let _ = unlinkat(self, NAME, UnlinkatFlags::RemoveDir);
        match created {
            Ok(()) | Err(Errno::EEXIST) => Ok(()),
            Err(errno) => Err(io_error("create a directory in", self.path(), errno)),
        }
    }

    /// Starts a listing of the subdirectories.
    pub(crate) fn directories(&self) -> Result<Directories> {
        let entries = Dir::openat(&self.fd, ".", DIRECTORY_FLAGS, Mode::empty());
        Ok(Directories(entries.map_err(|errno| io_error("list", self.path(), errno))?.into_iter()))
    }

    /// Makes the names of the subdirectories durable.
    pub(crate) fn sync(&self) -> Result<()> {
        sync_directory(&self.fd).map_err(|errno| io_error("sync", self.path(), errno))
    }

    /// Syncs all ancestors of the root directory, because any component of its path may have just been created. An
    /// ancestor that this user cannot open is skipped, since this user cannot have created it.
    pub(crate) fn sync_ancestors(&self) {
        for parent in self.path().ancestors().skip(1) {
            if let Ok(fd) = open(parent, OFlag::O_DIRECTORY | OFlag::O_CLOEXEC, Mode::empty()) {
                let _ = sync_directory(&fd);
            }
        }
    }
}

/// The subdirectories of a root, in any order. It can outlive the [`Root`] that has opened it.
pub(crate) struct Directories(OwningIter);

impl Directories {
    pub(crate) fn next(&mut self, root: &Root<'_>) -> Result<Option<DirectoryKind>> {
        for entry in &mut self.0 {
            let entry = entry.map_err(|errno| io_error("list", root.path(), errno))?;
            // Some file systems do not report the type, so include entries whose type is unknown.
            if entry.file_type().is_none_or(|kind| kind == Type::Directory) {
                return Ok(Some(DirectoryKind::from_directory(entry.file_name().to_bytes())));
            }
        }
        Ok(None)
    }
}

impl AsFd for Root<'_> {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

/// Fails with a reason if other users can tamper with a directory. The reason never suggests changing the directory's
/// permissions, because the whole system may rely on them.
fn check_permissions(found: &FileStat, user: Uid, shared: bool) -> Result<(), String> {
    let owner = found.st_uid;
    let mode = found.st_mode & 0o7777;
    if owner != user.as_raw() && !Uid::from_raw(owner).is_root() {
        return Err(format!("is owned by another user (uid {owner}), who could tamper with its locks"));
    }
    if mode & WRITABLE_BY_OTHERS == 0 {
        return Ok(());
    }
    if !shared {
        return Err(format!("is writable by other users (mode {mode:o}), who could tamper with its locks"));
    }
    if mode & STICKY == 0 {
        return Err(format!("lacks the sticky bit (mode {mode:o}), so its users could remove each other's locks"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_directory_that_others_cannot_tamper_with_is_trusted() {
        let root = 0;
        let user = Uid::from_raw(1000);
        let other = 1001;
        let found = |owner, mode| {
            let mut found = fstat(std::fs::File::open("/").unwrap()).unwrap();
            found.st_uid = owner;
            found.st_mode = mode;
            found
        };
        for (owner, mode, shared, trusted) in [
            (1000, 0o700, false, true),
            (1000, 0o755, false, true),
            (root, 0o755, false, true),
            (other, 0o700, false, false),
            (other, 0o1777, true, false),
            (1000, 0o770, false, false),
            (1000, 0o1777, false, false),
            (1000, 0o777, true, false),
            (1000, 0o770, true, false),
            (root, 0o1777, true, true),
            (1000, 0o1770, true, true),
            (1000, 0o700, true, true),
        ] {
            let verdict = check_permissions(&found(owner, mode), user, shared);
            assert_eq!(verdict.is_ok(), trusted, "uid {owner}, mode {mode:o}, shared {shared}: {verdict:?}");
        }
    }
}
