//! Waits for events of Linux: inotify reports changes, and a FIFO reports that its process has exited.

mod inotify;
mod queue;

use std::fs::File;
use std::future::pending;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ::inotify::Inotify;
use futures_util::future::OptionFuture;
use lock_core::{Claim, Error, ErrorKind, FencingToken, Finding, Holder, LockName, Mode, Notice, Result, Watching};
use tokio::net::unix::pipe;
use tokio::time::{sleep, timeout};

use self::inotify::{Armed, Changes};
use self::queue::QueuePlace;
use crate::blocking_calls::Locks;
use crate::executor::Executor;
use crate::storage::directory_name::directory_name;
use crate::storage::entry_directory::ENTRIES;
use crate::storage::root::Root;
use crate::storage::temporaries::Temporaries;
use crate::waiting::readiness::{Outlook, is_covered, outlook};

/// How long the way from the queue to the lock may take. A waiter that does not get there has given up or was killed.
const WAY: Duration = Duration::from_millis(50);

/// How often an observer checks whether a lock's first acquisition has created its directory.
const MISSING_DIRECTORY_BACKOFF: Duration = Duration::from_secs(1);

/// How often a reader checks at most whether it was force-released.
const COVER_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The watches of one backend.
#[derive(Debug)]
pub(crate) struct Watcher {
    executor: Executor,
    changes: Arc<Changes>,
}

impl Watcher {
    pub(crate) const NOTICE: Notice = Notice::Push;

    pub(crate) fn new(executor: Executor) -> Self {
        Self { executor, changes: Arc::default() }
    }

    /// Checks how changes are detected on this machine.
    pub(crate) fn preflight() -> Finding {
        match Inotify::init() {
            Ok(_) => Finding::good("notification", "inotify is available"),
            Err(error) => Finding::warning(
                "notification",
                format!("inotify is unavailable: {error}"),
                "waiters and holders detect changes only at their next retry or extension",
                "raise fs.inotify.max_user_instances",
            ),
        }
    }

    pub(crate) fn close(&self) {
        self.changes.close();
    }

    /// Returns when what is watched for has come.
    pub(crate) async fn wait(&self, claim: &Claim, what: Watching) -> Result<()> {
        let (mut place, mut was_behind) = (None, false);
        // Readers do not queue: they all wake together, and one would block the writer that it waits for.
        let is_reader = claim.mode == Mode::Shared;
        let permit = if is_reader && what == Watching::Turn { queue::reserve_files() } else { None };
        if what == Watching::Turn && !is_reader {
            let claim = claim.clone();
            let joined = self.executor.run(None, move |locks| match outlook(locks, &claim, what, false)? {
                Outlook::Ask => Ok(None),
                // Without a place, the claim watches the directory, as the first in the queue does.
                Outlook::Wait(_) => Ok(Some(join_queue(locks, &claim.name).unwrap_or_default())),
            });
            let Some(joined) = joined.await? else { return Ok(()) };
            place = joined.map(Arc::new);
        }
        while let Some(own) = place.clone() {
            let Some(before) = self.executor.run(None, move |locks| before(locks, &own)).await? else { break };
            ends(Some(before)).await;
            was_behind = true;
        }
        let name = claim.name.clone();
        let changes = Arc::clone(&self.changes);
        let mut armed = match self.executor.run(None, move |locks| Ok(changes.arm(&directory_of(locks, &name)))).await?
        {
            Ok(armed) => armed,
            // Without a directory there is no grant.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(Error::new(ErrorKind::Unavailable, error.to_string())),
        };
        let mut entries: Option<Armed> = None;
        let reader_token = claim.token.filter(|_| is_reader && what == Watching::Grant);
        loop {
            let watched = claim.clone();
            let changes = Arc::clone(&self.changes);
            let opens_pipe = place.is_some() || permit.is_some();
            let check = move |locks: &Locks| {
                // That directory is created for the first reader, which changes the lock's directory.
                let path = || directory_of(locks, &watched.name).join(ENTRIES);
                let arm = || if what == Watching::Turn { changes.arm(&path()).ok() } else { None };
                Ok((entries.or_else(arm), outlook(locks, &watched, what, opens_pipe)?))
            };
            let outlook;
            (entries, outlook) = self.executor.run(None, check).await?;
            match outlook {
                Outlook::Wait(holder) => tokio::select! {
                    result = self.changed(&mut armed, reader_token, &claim.name) => result?,
                    Some(()) = OptionFuture::from(entries.as_mut().map(Armed::changed)) => {}
                    () = ends(holder) => {}
                },
                // The claim before this one has left the queue to take the lock.
                Outlook::Ask if was_behind => drop(timeout(WAY, armed.changed()).await),
                Outlook::Ask => return Ok(()),
            }
            was_behind = false;
        }
    }

    /// Returns when the lock's directory has changed. For a reader with `token`, skips the covers that include it.
    ///
    /// Every reader that joins wakes all others, so this check is cheap, and is not repeated immediately.
    async fn changed(&self, armed: &mut Armed, token: Option<FencingToken>, name: &LockName) -> Result<()> {
        loop {
            armed.changed().await;
            let Some(token) = token else { return Ok(()) };
            let name = name.clone();
            if !self.executor.run(None, move |locks| is_covered(locks, &name, token)).await? {
                return Ok(());
            }
            sleep(COVER_CHECK_INTERVAL).await;
        }
    }

    /// Returns when the lock's directory has changed, or the processes of its holder have exited.
    pub(crate) async fn wait_for_other_holder(&self, name: &LockName, seen: Option<&Holder>) -> Result<()> {
        let claim = Claim::new(name.clone(), Duration::ZERO);
        let changes = Arc::clone(&self.changes);
        let arm = move |locks: &Locks| match changes.arm(&directory_of(locks, &claim.name)) {
            Ok(armed) => Ok(Some((armed, outlook(locks, &claim, Watching::Turn, true)?, locks.inspect(&claim.name)?))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Error::new(ErrorKind::Unavailable, error.to_string())),
        };
        let (mut armed, outlook, holder) = loop {
            match self.executor.run(None, arm.clone()).await? {
                Some(armed) => break armed,
                None => sleep(MISSING_DIRECTORY_BACKOFF).await,
            }
        };
        if holder.as_ref().map(|holder| &holder.owner) != seen.map(|seen| &seen.owner) {
            return Ok(());
        }
        let life = match outlook {
            Outlook::Wait(life) => life,
            Outlook::Ask => None,
        };
        tokio::select! {
            () = armed.changed() => Ok(()),
            () = ends(life) => Ok(()),
        }
    }
}

/// Puts a claim at the end of the queue for its lock; `None` where there is none.
fn join_queue(locks: &Locks, name: &LockName) -> Result<Option<QueuePlace>> {
    let Some(root) = Root::open(&locks.config)? else { return Ok(None) };
    QueuePlace::last(&Temporaries::of_waiters(&root)?, name)
}

/// The end of the place before this one, if there is one.
fn before(locks: &Locks, place: &QueuePlace) -> Result<Option<File>> {
    let Some(root) = Root::open(&locks.config)? else { return Ok(None) };
    place.before(&Temporaries::of_waiters(&root)?)
}

fn directory_of(locks: &Locks, name: &LockName) -> PathBuf {
    locks.config.directory().join(directory_name(name))
}

/// Returns when nobody has the other end of a pipe any more.
async fn ends(pipe: Option<File>) {
    let Some(Ok(pipe)) = pipe.map(pipe::Receiver::from_file) else { return pending().await };
    // Nothing is ever written to it. It becomes readable when nobody has it open for writing.
    while pipe.readable().await.is_ok() && !matches!(pipe.try_read(&mut [0]), Ok(0)) {}
}
