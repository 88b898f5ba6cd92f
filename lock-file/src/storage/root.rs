use std::fs::DirBuilder;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use lock_core::{Clock, Error, ErrorKind, Result};
use nix::dir::{Dir, Type};
use nix::errno::Errno;
use nix::fcntl::{OFlag, open, openat, renameat};
use nix::sys::stat::{FileStat, Mode, fchmod, fstat, mkdirat, mode_t};
use nix::sys::statfs::fstatfs;
use nix::unistd::{Uid, UnlinkatFlags, geteuid, unlinkat};
use rustix::fs::{RenameFlags, renameat_with};

use crate::config::{FileConfig, SHARED, WRITABLE_BY_OTHERS};
use crate::error::{another_directory, failed};
use crate::platform::{FileSystem, LISTS_ATOMICALLY, file_system, sync_directory};
use crate::storage::directory_name::Named;

/// Opens only directories, and follows no symbolic link, which might lead to a place that others can write.
pub(crate) const DIRECTORY: OFlag =
    OFlag::O_RDONLY.union(OFlag::O_DIRECTORY).union(OFlag::O_NOFOLLOW).union(OFlag::O_CLOEXEC);

/// Whoever can write the directory can break its locks. So only its user may, unless it is shared.
const PRIVATE: u32 = 0o700;

const STICKY: mode_t = 0o1000;

/// The directory that holds the locks, opened and found fit for them.
///
/// It is opened again for each call, since it may have been renamed or replaced meanwhile, and others would look in the
/// new one.
#[derive(Debug)]
pub(crate) struct Root<'a> {
    config: &'a FileConfig,
    fd: OwnedFd,
    mode: mode_t,
    pub(crate) file_system: FileSystem,
}

impl<'a> Root<'a> {
    /// Opens the directory, and makes it where that is allowed.
    pub(crate) fn open_or_create(config: &'a FileConfig) -> Result<Self> {
        if let Some(root) = Self::open(config)? {
            return Ok(root);
        }
        let path = config.directory();
        if config.is_shared() {
            let message = format!(
                "the shared directory {0} does not exist; create it with write access for its users, for example for \
                 all users: install -d -m 1777 {0}",
                path.display()
            );
            return Err(Error::new(ErrorKind::InvalidConfig, message));
        }
        DirBuilder::new().recursive(true).mode(PRIVATE).create(path).map_err(|error| failed("create", path, error))?;
        Self::open(config)?.ok_or_else(|| failed("open", path, Errno::ENOENT))
    }

    /// Opens the directory; `None` when there is none.
    pub(crate) fn open(config: &'a FileConfig) -> Result<Option<Self>> {
        let path = config.directory();
        if !path.is_absolute() {
            let message = format!(
                "invalid directory {path:?}: expected an absolute path, because a relative one depends on the \
                 working directory"
            );
            return Err(Error::new(ErrorKind::InvalidConfig, message));
        }
        // A client detects an incomplete listing by the removal of lower records, and another user's are not removed.
        if config.is_shared() && !LISTS_ATOMICALLY {
            let message = "shared=true is not supported on macOS; use one user's directory, or a network service";
            return Err(Error::new(ErrorKind::InvalidConfig, message));
        }
        let fd = match open(path, DIRECTORY, Mode::empty()) {
            Ok(fd) => fd,
            Err(Errno::ENOENT) => return Ok(None),
            Err(errno) => return Err(failed("open", path, errno)),
        };
        let found = fstat(&fd).map_err(|errno| failed("stat", path, errno))?;
        trust(&found, geteuid(), config.is_shared()).map_err(|why| {
            let message = format!("{} {why}; {}", path.display(), another_directory(config));
            Error::new(ErrorKind::Denied, message)
        })?;
        let mounted = fstatfs(&fd).map_err(|errno| failed("stat", path, errno))?;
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

    /// The rights of new directories inside: those of the directory itself, so that the same users may write there.
    pub(crate) fn mode_inside(&self) -> Mode {
        if self.is_shared() { Mode::from_bits_truncate(self.mode & SHARED) } else { Mode::S_IRWXU }
    }

    /// The rights of a record: in a shared directory others must read it, and nobody else ever writes it.
    pub(crate) fn mode_of_records(&self) -> Mode {
        Mode::from_bits_truncate(if self.is_shared() { 0o644 } else { 0o600 })
    }

    /// Makes the directory `name` inside, unless there is one: first as `temporary` in `place`, since its rights must be
    /// complete before others find it, and the umask takes some away.
    pub(crate) fn make_directory(&self, name: &str, place: impl AsFd, temporary: &str) -> Result<()> {
        let mode = self.mode_inside();
        let made = mkdirat(&place, temporary, mode)
            .and_then(|()| openat(&place, temporary, DIRECTORY, Mode::empty()))
            .and_then(|fd| fchmod(fd, mode))
            .and_then(|()| match renameat_with(&place, temporary, self, name, RenameFlags::NOREPLACE) {
                // Some file systems don't know the flag. Without it an empty directory is replaced: whoever was about to use
                // that one fails and asks again.
                Err(rustix::io::Errno::INVAL | rustix::io::Errno::NOTSUP) => renameat(&place, temporary, self, name),
                renamed => renamed.map_err(|errno| Errno::from_raw(errno.raw_os_error())),
            });
        let Err(errno) = made else { return Ok(()) };
        let _ = unlinkat(&place, temporary, UnlinkatFlags::RemoveDir);
        match errno {
            Errno::EEXIST | Errno::ENOTEMPTY => Ok(()),
            errno => Err(failed("create", &self.path().join(name), errno)),
        }
    }

    /// The directories inside.
    pub(crate) fn directories(&self) -> Result<Vec<Named>> {
        let failed = |errno| failed("list", self.path(), errno);
        let mut entries = Dir::openat(&self.fd, ".", DIRECTORY, Mode::empty()).map_err(failed)?;
        let mut found = Vec::new();
        for entry in entries.iter() {
            let entry = entry.map_err(failed)?;
            // Some file systems don't tell the type.
            if entry.file_type().is_none_or(|kind| kind == Type::Directory) {
                found.push(Named::from_directory(entry.file_name().to_bytes()));
            }
        }
        Ok(found)
    }

    /// Brings the names inside to disk.
    pub(crate) fn persist(&self) -> Result<()> {
        sync_directory(&self.fd).map_err(|errno| failed("sync", self.path(), errno))
    }

    /// Brings the directory's own name to disk, and those above it: any of them may be as new. What can't be opened for want of rights was
    /// not made by this user.
    pub(crate) fn persist_itself(&self) {
        for parent in self.path().ancestors().skip(1) {
            if let Ok(fd) = open(parent, OFlag::O_DIRECTORY | OFlag::O_CLOEXEC, Mode::empty()) {
                let _ = sync_directory(&fd);
            }
        }
    }
}

impl AsFd for Root<'_> {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

/// Refuses a directory that others can tamper with, and says why. It never says how to change the directory: it may be one that a
/// whole machine relies on.
fn trust(found: &FileStat, user: Uid, shared: bool) -> Result<(), String> {
    let (owner, mode) = (found.st_uid, found.st_mode & 0o7777);
    if owner != user.as_raw() && owner != 0 {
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
        let (root, user, other) = (0, Uid::from_raw(1000), 1001);
        let found = |owner, mode| {
            let mut found = fstat(std::fs::File::open("/").unwrap()).unwrap();
            (found.st_uid, found.st_mode) = (owner, mode);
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
            let verdict = trust(&found(owner, mode), user, shared);
            assert_eq!(verdict.is_ok(), trusted, "uid {owner}, mode {mode:o}, shared {shared}: {verdict:?}");
        }
    }
}
