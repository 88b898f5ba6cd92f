use std::fs::File;
use std::future::pending;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Claim, Error, ErrorKind, Holder, LockName, Result, Watching};
use tokio::net::unix::pipe;
use tokio::time::{sleep, timeout};

use crate::FileBackend;
use crate::liveness::clock_id::ClockId;
use crate::locks::{Locks, at_once};
use crate::protocol;
use crate::protocol::lock_state::LockState;
use crate::storage::directory_name::directory_name;
use crate::storage::root::Root;
use crate::storage::temporaries::Temporaries;
use crate::waiting::inotify::Armed;
use crate::waiting::queue::QueuePlace;

/// How long the way from the queue to the lock may take. A waiter that does not get there has given up or was killed.
const WAY: Duration = Duration::from_millis(50);

/// How often an observer checks whether a lock's first acquisition has created its directory.
const MISSING_DIRECTORY_BACKOFF: Duration = Duration::from_secs(1);

/// What a watch has to wait for.
pub(crate) enum Outlook {
    /// Asking again may give another answer.
    Ask,
    /// It won't, until something changes in the lock's directory or this pipe tells that the holder's processes are
    /// gone.
    Wait(Option<File>),
}

impl FileBackend {
    /// Returns when what is watched for has come.
    pub(crate) async fn wait(&self, claim: &Claim, what: Watching) -> Result<()> {
        let (mut place, mut was_behind) = (None, false);
        if what == Watching::Turn {
            let claim = claim.clone();
            let joined = self.run(None, move |locks| match locks.outlook(&claim, what, false)? {
                Outlook::Ask => Ok(None),
                // Without a place, the claim watches the directory, as the first in the queue does.
                Outlook::Wait(_) => Ok(Some(locks.join_queue(&claim.name).unwrap_or_default())),
            });
            let Some(joined) = joined.await? else { return Ok(()) };
            place = joined.map(Arc::new);
        }
        while let Some(own) = place.clone() {
            let Some(before) = self.run(None, move |locks| locks.before(&own)).await? else { break };
            ends(Some(before)).await;
            was_behind = true;
        }
        let name = claim.name.clone();
        let mut armed = match self.run(None, move |locks| Ok(locks.arm(&name))).await? {
            Ok(armed) => armed,
            // Without a directory there is no grant.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(Error::new(ErrorKind::Unavailable, error.to_string())),
        };
        loop {
            let (claim, in_queue) = (claim.clone(), place.is_some());
            match self.run(None, move |locks| locks.outlook(&claim, what, in_queue)).await? {
                Outlook::Wait(holder) => tokio::select! {
                    () = armed.changed() => {}
                    () = ends(holder) => {}
                },
                // The claim before this one has left the queue to take the lock.
                Outlook::Ask if was_behind => drop(timeout(WAY, armed.changed()).await),
                Outlook::Ask => return Ok(()),
            }
            was_behind = false;
        }
    }

    /// Returns when the lock's directory has changed, or the processes of its holder have exited.
    pub(crate) async fn wait_for_other_holder(&self, name: &LockName, seen: Option<&Holder>) -> Result<()> {
        let claim = Claim::new(name.clone(), Duration::ZERO);
        let arm = move |locks: &Locks| match locks.arm(&claim.name) {
            Ok(armed) => Ok(Some((armed, locks.outlook(&claim, Watching::Turn, true)?, locks.inspect(&claim.name)?))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Error::new(ErrorKind::Unavailable, error.to_string())),
        };
        let (mut armed, outlook, holder) = loop {
            match self.run(None, arm.clone()).await? {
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

impl Locks {
    /// Puts a claim at the end of the queue for its lock; `None` where there is none.
    pub(crate) fn join_queue(&self, name: &LockName) -> Result<Option<QueuePlace>> {
        let Some(root) = Root::open(&self.config)? else { return Ok(None) };
        QueuePlace::last(&Temporaries::of_waiters(&root)?, name)
    }

    /// The end of the place before this one, if there is one.
    pub(crate) fn before(&self, place: &QueuePlace) -> Result<Option<File>> {
        let Some(root) = Root::open(&self.config)? else { return Ok(None) };
        place.before(&Temporaries::of_waiters(&root)?)
    }

    /// Watches the directory of a lock.
    pub(crate) fn arm(&self, name: &LockName) -> io::Result<Armed> {
        self.changes.arm(&self.config.directory().join(directory_name(name)))
    }

    /// Whether asking again may give another answer. Only claims in the queue open the holder's pipe, since it is one
    /// more open file.
    pub(crate) fn outlook(&self, claim: &Claim, what: Watching, in_queue: bool) -> Result<Outlook> {
        self.in_directory(&claim.name, Outlook::Ask, |directory| {
            let Some(seen) = at_once(protocol::look(directory))? else { return Ok(Outlook::Ask) };
            let (is_own, life) = match seen.state(ClockId::here()?) {
                LockState::Free(_) => return Ok(Outlook::Ask),
                LockState::Held(record, _) => {
                    let life = record.grant.as_ref().and_then(|grant| grant.life.as_ref());
                    (record.is_granted_to(claim.owner), life)
                }
                LockState::Unknown(_) => (false, None),
            };
            if is_own == (what == Watching::Turn) {
                return Ok(Outlook::Ask);
            }
            let life = life.filter(|_| in_queue).map(|life| directory.life_file(life)).transpose()?.flatten();
            Ok(Outlook::Wait(life.map(|(file, _)| file)))
        })
    }
}

/// Returns when nobody has the other end of a pipe any more.
async fn ends(pipe: Option<File>) {
    let Some(Ok(pipe)) = pipe.map(pipe::Receiver::from_file) else { return pending().await };
    // Nothing is ever written to it. It becomes readable when nobody has it open for writing.
    while pipe.readable().await.is_ok() && !matches!(pipe.try_read(&mut [0]), Ok(0)) {}
}
