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

use crate::error::failed;
use crate::liveness::clock_id::ClockId;
use crate::liveness::life_file::LifeDirectory;
use crate::liveness::time_offset::TimeOffset;
use crate::platform::{create_in_use, is_in_use};
use crate::storage::layout::{self, TEMPORARIES};
use crate::storage::root::{DIRECTORY, Root};

/// The directory with the pipes of waiters.
const WAITERS: &str = ".waiting";

/// The number of digits for the seconds since the boot in the name of a waiter's pipe.
pub(crate) const SECONDS: usize = 11;

/// How old a file may get there, in seconds. No call takes that long, and a call that was stopped for longer finds its
/// file gone and fails. So there is no need to look at process ids, which are reused and differ between containers.
const OLDEST: u64 = 15 * 60;

/// How to open a pipe to see whether somebody has its other end. It doesn't wait for that.
pub(crate) const OTHER_END: OFlag =
    OFlag::O_RDONLY.union(OFlag::O_NONBLOCK).union(OFlag::O_NOFOLLOW).union(OFlag::O_CLOEXEC);

/// The directory of files that have no names yet, and of those that show which processes are alive.
pub(crate) struct Temporaries<'a> {
    root: &'a Root<'a>,
    fd: OwnedFd,
    path: PathBuf,
    prefix: String,
    now: u64,
    /// The offset of the clock that `now` is from, if this process is in a time namespace.
    offset: Option<TimeOffset>,
}

/// A file without its name yet. The one that it is made under is removed.
struct Temporary<'a> {
    place: &'a Temporaries<'a>,
    name: String,
}

impl<'a> Temporaries<'a> {
    pub(crate) fn open(root: &'a Root<'a>) -> Result<Self> {
        Self::named(root, TEMPORARIES)
    }

    /// The directory of the pipes of those who wait: what they make and remove must not slow down what has to reach the disk.
    pub(crate) fn of_waiters(root: &'a Root<'a>) -> Result<Self> {
        Self::named(root, WAITERS)
    }

    fn named(root: &'a Root<'a>, name: &str) -> Result<Self> {
        let path = root.path().join(name);
        let mut opened = openat(root, name, DIRECTORY, Mode::empty());
        if matches!(opened, Err(Errno::ENOENT)) {
            layout::reserve(root.path())?;
            // It is the first thing that is made inside. As long as it is missing, nobody has relied on the directories
            // above.
            root.persist_itself();
            root.make_directory(name, root, &format!("{name}-{:016x}", fastrand::u64(..)))?;
            opened = openat(root, name, DIRECTORY, Mode::empty());
        }
        let fd = opened.or_else(|errno| layout::check(root.path()).and(Err(failed("open", &path, errno))))?;
        let here = ClockId::here()?;
        let now = Clock::system().now().since_boot().as_secs();
        let offset = TimeOffset::here(here).filter(|_| !here.is_initial());
        Ok(Self { root, fd, path, prefix: format!("{}.", here.boot), now, offset })
    }

    fn new_name(&self) -> String {
        let suffix = self.offset.map(TimeOffset::suffix).unwrap_or_default();
        format!("{}{}.{:016x}{suffix}", self.prefix, self.now, fastrand::u64(..))
    }

    /// Links a file with this content as `name` in `directory`, once it is on disk if it has to be; false when there is one.
    pub(crate) fn link(&self, content: &str, to_disk: bool, directory: impl AsFd, name: &str) -> Result<bool> {
        let file = Temporary { place: self, name: self.new_name() };
        file.write(content, to_disk)?;
        match linkat(&self.fd, file.name.as_str(), directory, name, AtFlags::empty()) {
            Ok(()) => Ok(true),
            Err(Errno::EEXIST) => Ok(false),
            Err(errno) => Err(failed("link", &self.path.join(&file.name), errno)),
        }
    }

    /// Gives a file of `directory` a second name there, in the place of whatever has that.
    pub(crate) fn alias(&self, directory: impl AsFd, name: &str, alias: &str) -> nix::Result<()> {
        let file = Temporary { place: self, name: self.new_name() };
        linkat(&directory, name, &self.fd, file.name.as_str(), AtFlags::empty())?;
        renameat(&self.fd, file.name.as_str(), &directory, alias)
    }

    /// Creates a file that is in use until the returned descriptor is closed. It gets `name` last, so that a sweep
    /// never finds it unused under that name.
    pub(crate) fn create_in_use(&self, name: &str, flags: OFlag) -> Result<(PathBuf, File)> {
        let first = self.new_name();
        let mode = self.root.mode_of_records();
        let created = create_in_use(&self.fd, &first, flags, mode).and_then(|file| {
            if self.root.is_shared() {
                fchmod(&file, mode)?;
            }
            renameat(&self.fd, first.as_str(), &self.fd, name)?;
            Ok(file)
        });
        let path = self.path.join(name);
        created.map(|file| (path.clone(), file)).map_err(|error| failed("create", &path, error))
    }

    /// Opens a file to check whether it is in use.
    pub(crate) fn other_end(&self, name: &str) -> Option<File> {
        openat(&self.fd, name, OTHER_END, Mode::empty()).ok().map(File::from)
    }

    /// Makes the directory `name` in the root, unless there is one.
    pub(crate) fn directory(&self, name: &str) -> Result<()> {
        self.root.make_directory(name, &self.fd, &self.new_name())
    }

    /// Makes a file, links it, and leaves nothing. It brings nothing to disk: every lockctl does this before it asks for a lock.
    pub(crate) fn try_out(&self) -> Result<()> {
        let [file, linked] = [(); 2].map(|()| Temporary { place: self, name: self.new_name() });
        file.make()?;
        linkat(&self.fd, file.name.as_str(), &self.fd, linked.name.as_str(), AtFlags::empty())
            .map_err(|errno| failed("link", &self.path.join(&file.name), errno))
    }

    /// The names of all that is here.
    pub(crate) fn names(&self) -> Result<Vec<String>> {
        let failed = |errno| failed("list", &self.path, errno);
        let mut entries = Dir::openat(&self.fd, ".", DIRECTORY, Mode::empty()).map_err(failed)?;
        let mut names = Vec::new();
        for entry in entries.iter() {
            // The names that this crate makes are text.
            names.extend(entry.map_err(failed)?.file_name().to_str().ok().map(str::to_owned));
        }
        names.retain(|name| !name.starts_with('.'));
        Ok(names)
    }

    /// Removes a file or an empty directory. What can't be removed is another user's, or gone already.
    pub(crate) fn remove(&self, name: &str) {
        if unlinkat(&self.fd, name, UnlinkatFlags::NoRemoveDir).is_err() {
            let _ = unlinkat(&self.fd, name, UnlinkatFlags::RemoveDir);
        }
    }

    /// Removes files that killed processes have left behind: those from another boot, and those that are too old and
    /// not in use.
    pub(crate) fn sweep(&self) {
        for name in self.names().unwrap_or_default() {
            if self.is_left_behind(&name) && !self.other_end(&name).is_some_and(|pipe| is_in_use(&pipe)) {
                self.remove(&name);
            }
        }
    }

    /// Converts the seconds in a name. One without an offset is from the initial time namespace, or from release
    /// 064b90e, perhaps in this one; the later of the two times counts.
    fn on_own_clock(&self, name: &str, seconds: u64) -> u64 {
        let time = BootTime::from_boot(Duration::from_secs(seconds));
        let convert = |theirs: TimeOffset| theirs.convert(time, self.offset.unwrap_or_default()).since_boot().as_secs();
        TimeOffset::in_name(name).map_or_else(|| seconds.max(convert(TimeOffset::default())), convert)
    }

    fn is_left_behind(&self, name: &str) -> bool {
        let seconds = |text: &str| text.parse::<u64>().ok();
        match name.strip_prefix(&self.prefix).and_then(|rest| seconds(rest.split_once('.')?.0)) {
            // It may have been made after this look began.
            Some(made) => self.now.saturating_sub(self.on_own_clock(name, made)) > OLDEST,
            // A place in a queue tells no boot, and one that is in use stays in any case.
            None => {
                waiting_since(name).and_then(seconds).is_none_or(|made| made > self.now || self.now - made > OLDEST)
            }
        }
    }
}

impl LifeDirectory for Temporaries<'_> {
    fn life_file(&self) -> Result<(String, PathBuf, File)> {
        let name = self.new_name();
        let (path, file) = self.create_in_use(&name, OFlag::empty())?;
        Ok((name, path, file))
    }

    fn root(&self) -> Result<File> {
        let root = self.root.as_fd().try_clone_to_owned();
        root.map(File::from).map_err(|error| failed("open", self.root.path(), error))
    }

    fn leads_to(&self, name: &str, file: &File) -> bool {
        leads_to(&self.fd, name, file).unwrap_or(false)
    }
}

/// The second since the boot in which a place was taken, read from its name.
fn waiting_since(name: &str) -> Option<&str> {
    name.rsplit_once('.')?.1.get(..SECONDS)
}

/// Whether `name` in `directory` leads to this very file.
pub(crate) fn leads_to(directory: impl AsFd, name: &str, file: &File) -> io::Result<bool> {
    let own = fstat(file)?;
    match fstatat(directory, name, AtFlags::AT_SYMLINK_NOFOLLOW) {
        Ok(found) => Ok((found.st_dev, found.st_ino) == (own.st_dev, own.st_ino)),
        Err(Errno::ENOENT) => Ok(false),
        Err(errno) => Err(errno.into()),
    }
}

impl Temporary<'_> {
    fn make(&self) -> Result<File> {
        let flags = OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let mode = self.place.root.mode_of_records();
        let made = openat(&self.place.fd, self.name.as_str(), flags, mode).and_then(|fd| {
            if self.place.root.is_shared() {
                fchmod(&fd, mode)?;
            }
            Ok(File::from(fd))
        });
        made.map_err(|errno| failed("create", &self.place.path.join(&self.name), errno))
    }

    fn write(&self, content: &str, to_disk: bool) -> Result<()> {
        let (mut file, path) = (self.make()?, || self.place.path.join(&self.name));
        file.write_all(content.as_bytes()).map_err(|error| failed("write", &path(), error))?;
        if to_disk { file.sync_data().map_err(|error| failed("sync", &path(), error)) } else { Ok(()) }
    }
}

impl Drop for Temporary<'_> {
    fn drop(&mut self) {
        let _ = unlinkat(&self.place.fd, self.name.as_str(), UnlinkatFlags::NoRemoveDir);
    }
}
