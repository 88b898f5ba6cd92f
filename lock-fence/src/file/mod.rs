mod disk;
mod token_file;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use lock_core::Lease;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use self::disk::{failed, if_exists, replace, resolve, with_suffix};
use self::token_file::TokenFile;
use crate::error::{Error, Result};
use crate::file_name::file_name;
use crate::holder::Holder;

/// How often an operation retries the OS lock. It polls, because a thread that blocks on the lock cannot be cancelled.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The maximum length of a fenced file's name: the usual limit of 255 bytes, minus the longest suffix that is appended.
const MAX_NAME: usize = 255 - ".token.new".len();

/// A fence around a local file. The file `PATH.token` stores the token.
///
/// Each operation holds the OS lock of `PATH.token` from the check of the token until the operation has finished. A
/// process that is paused in an operation blocks the other processes until it resumes or exits, so add a timeout if
/// that matters. The fence works on a network file system if file locks work there. It needs a tokio runtime with
/// timers.
///
/// ```no_run
/// # async fn example(locks: lock_core::LockClient)
/// # -> Result<(), Box<dyn std::error::Error>> {
/// let guard = locks.lock("orders/4711").acquire().await?;
/// let fence = lock_fence::FileFence::enter_for_lock("data", &guard).await?;
/// let mut order = fence.read().await?.unwrap_or_default();
/// order.extend(b"paid\n");
/// fence.write(order).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FileFence {
    path: PathBuf,
    holder: Holder,
}

impl FileFence {
    /// Enters the fence of the lease's lock: the file in `directory` that has the lock's name.
    ///
    /// In that name, each byte except `a` to `z`, digits, `-` and `_` is written as `=XX`, so the file of
    /// `orders/4711` is `orders=2F4711`.
    ///
    /// # Errors
    ///
    /// As for [`enter`](Self::enter), and [`Error::Unsupported`] if the file's name has more than 245 bytes.
    ///
    /// # Cancel safety
    ///
    /// As for [`enter`](Self::enter).
    pub async fn enter_for_lock(directory: impl AsRef<Path>, lease: &Lease) -> Result<Self> {
        let name = file_name(lease);
        if name.len() > MAX_NAME {
            return Err(Error::Unsupported(format!(
                "the file name for lock {:?} has {} bytes, and the limit is {MAX_NAME}; choose a path with `enter`",
                lease.name(),
                name.len(),
            )));
        }
        Self::enter_as(directory.as_ref().join(name), Holder::for_lock(lease)).await
    }

    /// Records the lease's token beside the file at `path`, so that earlier holders are rejected from now on.
    ///
    /// **All holders must use the same lock.** For a fence per lock, use [`enter_for_lock`](Self::enter_for_lock).
    ///
    /// The file need not exist, but its directory must. If `path` is a symbolic link, its target is fenced.
    /// Every holder needs permission to write `PATH.token`, which is created with the default permissions.
    ///
    /// # Errors
    ///
    /// - [`Error::Stale`] if a later holder has entered.
    /// - [`Error::InvalidRecord`] if `PATH.token` contains other data.
    /// - [`Error::Unsupported`] if `path` is not a regular file.
    /// - [`Error::Store`] if a file operation fails, or the file system has no locks.
    ///
    /// # Cancel safety
    ///
    /// The token may or may not have been recorded. Entering again is safe.
    pub async fn enter(path: impl AsRef<Path>, lease: &Lease) -> Result<Self> {
        Self::enter_as(path.as_ref().to_owned(), Holder::of(lease)).await
    }

    async fn enter_as(path: PathBuf, holder: Holder) -> Result<Self> {
        let fence = Self { path: unblock(move || resolve(&path)).await?, holder };
        fence.run(|_, token_file| token_file.sync()).await?;
        Ok(fence)
    }

    /// Checks the token, and returns the file's content, or `None` if the file does not exist.
    ///
    /// # Errors
    ///
    /// As for [`enter`](Self::enter).
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn read(&self) -> Result<Option<Vec<u8>>> {
        self.run(|path, _| if_exists(fs::read(path))).await
    }

    /// Checks the token, and replaces the file atomically and durably.
    ///
    /// The new file has the permissions of the old one, and on Unix also its owner if this process may set it.
    ///
    /// # Errors
    ///
    /// As for [`enter`](Self::enter), and [`Error::ReadOnly`] if the lock is shared.
    ///
    /// # Cancel safety
    ///
    /// The write may still take effect, but not after a later holder has entered.
    pub async fn write(&self, content: impl Into<Vec<u8>>) -> Result<()> {
        self.holder.check_may_write()?;
        let content = content.into();
        self.run(move |path, _| replace(path, &content, &with_suffix(path, ".token.new"))).await
    }

    /// Checks the token and runs `work` under the OS lock. One blocking task both acquires and releases that lock, so a
    /// future that is no longer polled cannot keep it.
    async fn run<T, W>(&self, work: W) -> Result<T>
    where
        T: Send + 'static,
        W: Fn(&Path, &TokenFile) -> io::Result<T> + Send + Sync + 'static,
    {
        let operation = Arc::new(Operation { path: self.path.clone(), holder: self.holder, work });
        loop {
            let operation = Arc::clone(&operation);
            // Returns `Ok(None)` if another operation holds the OS lock.
            let attempt = move || {
                let Operation { path, holder, work } = &*operation;
                let Some(mut token_file) = TokenFile::try_lock(path)? else { return Ok(None) };
                token_file.admit(*holder)?;
                work(path, &token_file).map(Some).map_err(failed(path))
            };
            match unblock(attempt).await? {
                Some(result) => return Ok(result),
                None => sleep(POLL_INTERVAL).await,
            }
        }
    }
}

/// What the attempts of one [`FileFence::run`] share.
struct Operation<W> {
    path: PathBuf,
    holder: Holder,
    work: W,
}

async fn unblock<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    spawn_blocking(work).await.map_err(Error::store)?
}
