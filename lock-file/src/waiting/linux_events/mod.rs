//! Waits for kernel events on Linux. inotify reports changes in a lock's directory, and the end of file on a FIFO
//! reports that the process that kept it open has exited.

mod inotify;
mod place;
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
use tokio::time::sleep;

use self::inotify::{Changes, Subscription};
pub(crate) use self::queue::Queues;
use self::queue::TURN;
use crate::blocking_calls::Locks;
use crate::executor::Executor;
use crate::storage::directory_name::directory_name;
use crate::storage::entry_directory::ENTRIES;
use crate::waiting::readiness::{self, LifeFile, Readiness, is_in_group};

/// How often `wait_for_other_holder` checks whether a lock's directory exists yet. The first acquire creates it.
const MISSING_DIRECTORY_BACKOFF: Duration = Duration::from_secs(1);

/// The minimum time between a reader's checks for a force-release.
const GROUP_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The result of [`Watcher::check`].
struct Checked {
    readiness: Readiness,
    /// The subscription to the lock's directory of entries.
    entries: Option<Subscription>,
}

/// A subscription to a lock's directory, and the state of the lock just after subscribing.
struct Observation {
    subscription: Subscription,
    readiness: Readiness,
    holder: Option<Holder>,
}

/// The watches of one backend.
#[derive(Debug)]
pub(crate) struct Watcher {
    executor: Executor,
    queues: Arc<Queues>,
    changes: Arc<Changes>,
}

impl Watcher {
    pub(crate) const NOTICE: Notice = Notice::Push;

    pub(crate) fn new(executor: Executor, queues: &Arc<Queues>) -> Self {
        Self { executor, queues: Arc::clone(queues), changes: Arc::default() }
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

    /// Returns when another request for `claim` may get a different result.
    pub(crate) async fn wait(&self, claim: &Claim, what: Watching) -> Result<()> {
        if what != Watching::Turn {
            return self.watch_lock(claim, what, LifeFile::Skip).await;
        }
        if claim.mode != Mode::Shared {
            return self.wait_in_queue(claim).await;
        }
        // Readers do not queue, for two reasons. They can all acquire the lock together, so they should all wake
        // together. And a reader that waits for a writer would block that writer if it were ahead of it in the queue.
        let permit = place::reserve_files();
        let life_file = if permit.is_some() { LifeFile::Open } else { LifeFile::Skip };
        self.watch_lock(claim, what, life_file).await
    }

    /// Waits for a writer's turn. Only the first two waiters watch the lock, so a release does not wake the others.
    async fn wait_in_queue(&self, claim: &Claim) -> Result<()> {
        loop {
            let queues = Arc::clone(&self.queues);
            let writer = claim.clone();
            let Some(mut ahead) = self.executor.run(None, move |locks| queues.nearest_pipes(locks, &writer)).await?
            else {
                return self.watch_lock(claim, Watching::Turn, LifeFile::Skip).await;
            };
            match (ahead.pop(), ahead.pop()) {
                (None, _) => return self.watch_lock(claim, Watching::Turn, LifeFile::Open).await,
                (first, None) => tokio::select! {
                    () = closed(first) => {}
                    result = self.wait_for_missed_turn(claim) => return result,
                },
                (one, other) => tokio::select! {
                    () = closed(one) => {}
                    () = closed(other) => {}
                },
            }
        }
    }

    /// Returns once the first waiter has had the time to acquire the lock.
    async fn wait_for_missed_turn(&self, claim: &Claim) -> Result<()> {
        self.watch_lock(claim, Watching::Turn, LifeFile::Skip).await?;
        sleep(TURN).await;
        Ok(())
    }

    /// Checks the lock after each event, until the claim is [ready](Readiness::Ready).
    async fn watch_lock(&self, claim: &Claim, what: Watching, life_file: LifeFile) -> Result<()> {
        let name = claim.name.clone();
        let changes = Arc::clone(&self.changes);
        let subscription = self.executor.run(None, move |locks| subscribe_to_lock(&changes, locks, &name)).await?;
        // A lock without a directory is not held. So a waiter can acquire it and a holder has lost it, and either watch
        // returns.
        let Some(mut records) = subscription else { return Ok(()) };
        let mut entries: Option<Subscription> = None;
        let is_holding_reader = claim.mode == Mode::Shared && what == Watching::Grant;
        let reader_token = if is_holding_reader { claim.token } else { None };

        loop {
            let checked = self.check(claim, what, life_file, entries).await?;
            entries = checked.entries;
            match checked.readiness {
                Readiness::Pending { life_file: blocker_life_file } => tokio::select! {
                    result = self.changed(&mut records, reader_token, &claim.name) => result?,
                    Some(()) = OptionFuture::from(entries.as_mut().map(Subscription::changed)) => {}
                    () = closed(blocker_life_file) => {}
                },
                Readiness::Ready => return Ok(()),
            }
        }
    }

    /// Checks the lock. A waiter first subscribes to the directory of entries, unless it has already done so.
    async fn check(
        &self,
        claim: &Claim,
        what: Watching,
        life_file: LifeFile,
        mut entries: Option<Subscription>,
    ) -> Result<Checked> {
        let claim = claim.clone();
        let changes = Arc::clone(&self.changes);
        let check = move |locks: &Locks| {
            if entries.is_none() && what == Watching::Turn {
                // Subscribing fails until the first reader creates the directory of entries. That creation is a change
                // in the lock's directory, so it triggers another check, which subscribes again.
                entries = changes.subscribe(&directory_of(locks, &claim.name).join(ENTRIES)).ok();
            }
            let readiness = readiness::check(locks, &claim, what, life_file)?;
            Ok(Checked { readiness, entries })
        };
        self.executor.run(None, check).await
    }

    /// Returns when the lock's directory has changed. `reader_token` is set for a reader that holds the lock. A change
    /// is then ignored if the group lease still includes that token.
    ///
    /// Every reader that joins wakes all other readers. To limit the load, the check of the group lease lists no
    /// entries, and runs at most once per `GROUP_CHECK_INTERVAL`.
    async fn changed(
        &self,
        subscription: &mut Subscription,
        reader_token: Option<FencingToken>,
        name: &LockName,
    ) -> Result<()> {
        loop {
            subscription.changed().await;
            let Some(token) = reader_token else { return Ok(()) };
            let name = name.clone();
            if !self.executor.run(None, move |locks| is_in_group(locks, &name, token)).await? {
                return Ok(());
            }
            sleep(GROUP_CHECK_INTERVAL).await;
        }
    }

    /// Returns immediately if the lock's holder is no longer `last_holder`. Otherwise returns when the lock's directory
    /// has changed, or the holder's processes have exited.
    pub(crate) async fn wait_for_other_holder(&self, name: &LockName, last_holder: Option<&Holder>) -> Result<()> {
        // This claim never acquires the lock. It only lets `readiness::check` open the holder's life file.
        let claim = Claim::new(name.clone(), Duration::ZERO);
        let changes = Arc::clone(&self.changes);
        let observe = move |locks: &Locks| {
            let Some(subscription) = subscribe_to_lock(&changes, locks, &claim.name)? else { return Ok(None) };
            let readiness = readiness::check(locks, &claim, Watching::Turn, LifeFile::Open)?;
            let holder = locks.inspect(&claim.name)?;
            Ok(Some(Observation { subscription, readiness, holder }))
        };
        let Observation { mut subscription, readiness, holder } = loop {
            match self.executor.run(None, observe.clone()).await? {
                Some(observation) => break observation,
                None => sleep(MISSING_DIRECTORY_BACKOFF).await,
            }
        };

        let current_owner = holder.as_ref().map(|holder| &holder.owner);
        let last_owner = last_holder.map(|last_holder| &last_holder.owner);
        if current_owner != last_owner {
            return Ok(());
        }
        let life_file = match readiness {
            Readiness::Pending { life_file } => life_file,
            Readiness::Ready => None,
        };
        tokio::select! {
            () = subscription.changed() => Ok(()),
            () = closed(life_file) => Ok(()),
        }
    }
}

/// Subscribes to the changes of a lock's directory. Returns `None` if the directory does not exist.
fn subscribe_to_lock(changes: &Changes, locks: &Locks, name: &LockName) -> Result<Option<Subscription>> {
    match changes.subscribe(&directory_of(locks, name)) {
        Ok(subscription) => Ok(Some(subscription)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::new(ErrorKind::Unavailable, error.to_string())),
    }
}

fn directory_of(locks: &Locks, name: &LockName) -> PathBuf {
    locks.config.directory().join(directory_name(name))
}

/// Returns when no process has `pipe` open for writing any more. Never returns if there is no usable pipe.
async fn closed(pipe: Option<File>) {
    let Some(file) = pipe else { return pending().await };
    let Ok(receiver) = pipe::Receiver::from_file(file) else { return pending().await };
    // Nothing is ever written to the pipe, so the only real event is the end of file.
    while receiver.readable().await.is_ok() {
        let is_end_of_file = matches!(receiver.try_read(&mut [0]), Ok(0));
        if is_end_of_file {
            return;
        }
    }
}
