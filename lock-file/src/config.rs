use std::path::{Path, PathBuf};

use lock_core::{Clock, Error, ErrorKind, LockUrl, Result};
use nix::sys::stat::mode_t;
use nix::unistd::{Uid, User, geteuid};

pub(crate) const WRITABLE_BY_OTHERS: mode_t = 0o022;

/// The mode bits that the subdirectories of a shared directory inherit: all permissions, sticky and setgid.
pub(crate) const SHARED_MODE_BITS: mode_t = 0o3777;

/// Configuration for a [`FileBackend`](crate::FileBackend): the lock directory, and whether users share it.
///
/// See `docs/backends/file.md` for the URL options and the required permissions.
#[derive(Clone, Debug)]
pub struct FileConfig {
    directory: PathBuf,
    shared: bool,
    in_place: bool,
    clock: Clock,
}

impl FileConfig {
    /// Creates a configuration that stores locks in `directory`, which must be an absolute path. URL: `file:/path`.
    ///
    /// If the directory is missing, the first acquire or preflight check creates it with mode 0700. A
    /// [shared](Self::with_shared) directory is never created.
    pub fn new(directory: impl AsRef<Path>) -> Self {
        // Rebuilding the path removes a trailing slash. With that slash, `open` would follow a symbolic link despite
        // `O_NOFOLLOW`.
        let directory = directory.as_ref().components().collect();
        Self { directory, shared: false, in_place: false, clock: Clock::system() }
    }

    /// Sets whether the directory may be writable by other users. URL option: `shared=true`.
    ///
    /// A directory that others can write to must have the sticky bit, like `/tmp`. Mutual exclusion then covers every
    /// user who can write to it. A shared directory must already exist, because its permissions determine who those
    /// users are.
    ///
    /// The default is `false`, which rejects a directory that others can write to. In such a directory, any user can
    /// hold any lock indefinitely, and the user who created a lock's subdirectory can break that lock. On macOS, all
    /// operations fail if this is `true`.
    #[must_use]
    pub fn with_shared(mut self, shared: bool) -> Self {
        self.shared = shared;
        self
    }

    /// Sets whether system calls run on the calling thread instead of tokio's blocking thread pool. The default is
    /// `false`.
    ///
    /// Running them on the calling thread avoids a thread handoff, which takes longer than the calls themselves. But a
    /// slow disk then blocks the calling thread. Enable this option only in a program that has no other work to do and
    /// no other locks to extend.
    #[must_use]
    pub fn with_calls_in_place(mut self, in_place: bool) -> Self {
        self.in_place = in_place;
        self
    }

    /// Sets the clock that measures leases. All clients of a directory must use the same clock.
    ///
    /// The default is the host's boot-time clock, which is unaffected by changes to the system time.
    #[must_use]
    pub fn with_clock(mut self, clock: Clock) -> Self {
        self.clock = clock;
        self
    }

    /// Creates a configuration from a URL: `file:/path`, or `file:` for the [default
    /// directory](Self::default_directory).
    ///
    /// The only option is `shared`; see [`with_shared`](Self::with_shared).
    ///
    /// # Errors
    ///
    /// Returns [`ErrorKind::InvalidConfig`] if the URL has any other component or option, if the value of `shared` is
    /// invalid, or if the URL has no path and the user has no default directory.
    pub fn from_url(url: &LockUrl) -> Result<Self> {
        let mut settings = url.settings();
        let path = settings.path();
        let shared = settings.flag("shared")?.unwrap_or(false);
        settings.name_location("the path");
        settings.refuse_lock_delay("remove it: file locks survive until a reboot, which also ends their holders")?;
        settings.finish()?;
        let directory = if path.is_empty() { Self::default_directory()? } else { PathBuf::from(path) };
        Ok(Self::new(directory).with_shared(shared))
    }

    /// Returns the current user's default lock directory. URL: `file:` without a path.
    ///
    /// This is `/var/lib/lockctl` for root and `~/.local/state/lockctl` for other users, where `~` is the effective
    /// user's home directory in the user database. Environment variables are ignored, so cron, ssh, sudo and a login
    /// shell all use the same directory.
    ///
    /// # Errors
    ///
    /// Returns [`ErrorKind::InvalidConfig`] if the user database has no home directory for the user.
    pub fn default_directory() -> Result<PathBuf> {
        let user = geteuid();
        if user.is_root() {
            return Ok(PathBuf::from("/var/lib/lockctl"));
        }
        let home = match User::from_uid(user) {
            Ok(Some(entry)) => Some(entry.dir),
            Ok(None) | Err(_) => None,
        };
        directory_in(home, user)
    }

    /// Returns the directory that stores the locks.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    pub(crate) fn is_shared(&self) -> bool {
        self.shared
    }

    pub(crate) fn calls_in_place(&self) -> bool {
        self.in_place
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.clock
    }
}

fn directory_in(home: Option<PathBuf>, user: Uid) -> Result<PathBuf> {
    if let Some(home) = home
        && home.is_absolute()
    {
        return Ok(home.join(".local/state/lockctl"));
    }
    let message = format!("no home directory for uid {user} in the user database; specify a path, as in file:/path");
    Err(Error::new(ErrorKind::InvalidConfig, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(url: &str) -> Result<FileConfig> {
        FileConfig::from_url(&url.parse().unwrap())
    }

    #[test]
    fn a_url_names_the_directory_and_who_shares_it() {
        let config = parsed("file:/run/lock/app?shared=true").unwrap();
        assert_eq!((config.directory(), config.is_shared()), (Path::new("/run/lock/app"), true));
        assert!(!parsed("file:///a%20b").unwrap().is_shared());
        assert_eq!(parsed("file:").unwrap().directory(), FileConfig::default_directory().unwrap());
    }

    #[test]
    fn what_the_backend_does_not_know_is_refused() {
        for url in ["file:/a?share=true", "file:/a?shared=yes", "file://host/a", "file://user@host/a"] {
            assert_eq!(parsed(url).unwrap_err().kind(), ErrorKind::InvalidConfig, "{url}");
        }
    }

    #[test]
    fn the_default_directory_is_below_the_home_of_the_user_database() {
        let user = Uid::from_raw(1234);
        let home = |home: &str| directory_in(Some(PathBuf::from(home)), user);
        assert_eq!(home("/home/ann").unwrap(), Path::new("/home/ann/.local/state/lockctl"));
        for error in [home("").unwrap_err(), directory_in(None, user).unwrap_err()] {
            assert_eq!(error.kind(), ErrorKind::InvalidConfig);
            assert!(error.to_string().contains("uid 1234"), "{error}");
        }
    }
}
