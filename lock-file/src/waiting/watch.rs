use std::fs::File;
use std::future::pending;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use lock_core::{Claim, Error, ErrorKind, FencingToken, Holder, LockName, Mode, Result, Watching};
use tokio::net::unix::pipe;
use tokio::time::{sleep, timeout};

use crate::FileBackend;
use crate::liveness::clock_id::ClockId;
use crate::locks::{Locks, at_once};
use crate::protocol::lock_state::LockState;
use crate::protocol::record::Record;
use crate::protocol::{self, intent, is_covered, readers};
use crate::storage::directory_name::directory_name;
use crate::storage::entries::ENTRIES;
use crate::storage::root::Root;
use crate::storage::temporaries::Temporaries;
use crate::waiting::inotify::Armed;
use crate::waiting::queue::{self, QueuePlace};

/// How long the way from the queue to the lock may take. A waiter that does not get there has given up or was killed.
const WAY: Duration = Duration::from_millis(50);

/// How often an observer checks whether a lock's first acquisition has created its directory.
const MISSING_DIRECTORY_BACKOFF: Duration = Duration::from_secs(1);

/// How often a reader checks at most whether it was force-released.
const COVER_CHECK_INTERVAL: Duration = Duration::from_millis(100);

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
        // Readers do not queue: they all wake together, and one would block the writer that it waits for.
        let is_reader = claim.mode == Mode::Shared;
        let permit = if is_reader && what == Watching::Turn { queue::reserve_files() } else { None };
        if what == Watching::Turn && !is_reader {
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
        let mut entries: Option<Armed> = None;
        let reader_token = claim.token.filter(|_| is_reader && what == Watching::Grant);
        loop {
            let watched = claim.clone();
            let opens_pipe = place.is_some() || permit.is_some();
            let check = move |locks: &Locks| {
                // That directory is created for the first reader, which changes the lock's directory.
                let arm = || if what == Watching::Turn { locks.arm_entries(&watched.name).ok() } else { None };
                Ok((entries.or_else(arm), locks.outlook(&watched, what, opens_pipe)?))
            };
            let outlook;
            (entries, outlook) = self.run(None, check).await?;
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
            let check = move |locks: &Locks| {
                locks.in_directory(&name, false, |directory| at_once(is_covered(directory, token, ClockId::here()?)))
            };
            if !self.run(None, check).await? {
                return Ok(());
            }
            sleep(COVER_CHECK_INTERVAL).await;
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

    fn arm_entries(&self, name: &LockName) -> io::Result<Armed> {
        self.changes.arm(&self.config.directory().join(directory_name(name)).join(ENTRIES))
    }

    /// Returns what `claim` has to wait for. The pipe is one more open file, so not every claim `opens_pipe`.
    pub(crate) fn outlook(&self, claim: &Claim, what: Watching, opens_pipe: bool) -> Result<Outlook> {
        self.in_directory(&claim.name, Outlook::Ask, |directory| {
            let here = ClockId::here()?;
            let Some(seen) = at_once(protocol::look(directory, here))? else { return Ok(Outlook::Ask) };
            let wait_for = |record: &Record| {
                let life = record.grant.as_ref().and_then(|grant| grant.life.as_ref()).filter(|_| opens_pipe);
                let pipe = life.map(|life| directory.life_file(life)).transpose()?.flatten();
                Ok(Outlook::Wait(pipe.map(|(file, _)| file)))
            };
            let is_reader = claim.mode == Mode::Shared;
            let state = seen.state(here);
            let is_own = match state {
                LockState::Held(record, _) => record.is_granted_to(claim.owner),
                _ => is_reader && at_once(readers::find(directory, &seen, claim.owner, here))?.is_some(),
            };
            if is_own == (what == Watching::Turn) {
                return Ok(Outlook::Ask);
            }
            match state {
                _ if is_own => Ok(Outlook::Wait(None)),
                LockState::Unknown(_) => Ok(Outlook::Wait(None)),
                LockState::Held(record, _) => wait_for(record),
                _ if is_reader => match at_once(intent::find(directory, seen.now, here))? {
                    Some(writer) => wait_for(&writer.record),
                    None => Ok(Outlook::Ask),
                },
                // The writer's next request creates its intent.
                LockState::Shared(..) if claim.may_queue && claim.place.is_none() => Ok(Outlook::Ask),
                LockState::Shared(_, first) => wait_for(&first.record),
                LockState::Free(_) => Ok(Outlook::Ask),
            }
        })
    }
}

/// Returns when nobody has the other end of a pipe any more.
async fn ends(pipe: Option<File>) {
    let Some(Ok(pipe)) = pipe.map(pipe::Receiver::from_file) else { return pending().await };
    // Nothing is ever written to it. It becomes readable when nobody has it open for writing.
    while pipe.readable().await.is_ok() && !matches!(pipe.try_read(&mut [0]), Ok(0)) {}
}
