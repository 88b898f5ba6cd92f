//! Reads the highest record of a lock, and confirms that a new one follows it.

use lock_core::{Claim, Error, ErrorKind, FencingToken, Result};

use super::directory::Directory;
use super::generation::Generation;
use super::group_lease::Cover;
use super::live_entries::read_group;
use super::lock_state::Seen;
use super::record::{Damage, Record};
use crate::liveness::clock_id::ClockId;

/// How often a call retries. Each retry means that another client has made progress.
pub(super) const ROUNDS: usize = 16;

/// How often [`look`] reads the record. Readers that come and go replace it all the time.
const CONFIRMATIONS: usize = 64;

/// A claim, and where it comes from.
pub(crate) struct Ask<'a> {
    pub(crate) claim: &'a Claim,
    pub(crate) clock_id: &'a ClockId,
    /// Whether the claim has been released meanwhile.
    pub(crate) released: &'a dyn Fn() -> bool,
    /// Called when the call has ended the grant before that release did.
    pub(crate) ended: &'a dyn Fn(),
}

/// Reads the highest record, and the readers under it. `None` if there is no record at all.
///
/// Between the listing and the read, the record may be removed, and a slow client may link its name again. Readers
/// outlast their generations, so such a record says nothing about them, and is read anew.
pub(crate) async fn look<D: Directory>(directory: &D, clock_id: &ClockId) -> Result<Option<Seen<D::File>>> {
    for _ in 0..CONFIRMATIONS {
        let Some(seen) = read_highest(directory).await? else { return Ok(None) };
        let is_last = directory.list().await?.last() == Some(&seen.generation);
        if is_last && directory.leads_to(seen.generation, &seen.file).await? {
            return with_group(directory, Some(seen), clock_id).await;
        }
    }
    Err(restless(CONFIRMATIONS))
}

/// Like [`look`], but the record may be a stale one. A writer can afford that: its grant ends with its generation.
pub(super) async fn glance<D: Directory>(directory: &D, clock_id: &ClockId) -> Result<Option<Seen<D::File>>> {
    with_group(directory, read_highest(directory).await?, clock_id).await
}

async fn with_group<D: Directory>(
    directory: &D,
    mut seen: Option<Seen<D::File>>,
    clock_id: &ClockId,
) -> Result<Option<Seen<D::File>>> {
    if let Some(seen) = &mut seen {
        seen.group = read_group(directory, seen, clock_id).await?;
    }
    Ok(seen)
}

/// Returns whether the highest record is a cover that includes `token`. This is only a hint.
pub(crate) async fn is_covered<D: Directory>(directory: &D, token: FencingToken, clock_id: &ClockId) -> Result<bool> {
    let cover = read_highest(directory).await?.and_then(|seen| Cover::of(&seen.record.ok()?, seen.now, clock_id));
    Ok(cover.is_some_and(|cover| cover.includes(Generation(token.as_u64()))))
}

async fn read_highest<D: Directory>(directory: &D) -> Result<Option<Seen<D::File>>> {
    for _ in 0..ROUNDS {
        let Some(generation) = directory.list().await?.pop() else { return Ok(None) };
        let now = directory.now().await;
        // A record is removed when a higher one has come.
        if let Some((file, record)) = directory.open(generation).await? {
            let grant = record.as_ref().ok().and_then(|record| record.grant.as_ref()).filter(|grant| grant.held);
            let until = match grant {
                Some(grant) => directory.deadline(grant).await?,
                None => None,
            };
            let is_local = directory.is_local();
            return Ok(Some(Seen { generation, now, record, until, is_local, file, group: None }));
        }
    }
    Err(restless(ROUNDS))
}

/// Links the first record of a lock. If several clients do this concurrently, one succeeds.
pub(super) async fn create<D: Directory>(directory: &D, ask: &Ask<'_>) -> Result<()> {
    let first = Record::free(&ask.claim.name, Generation::FIRST, Generation::FIRST.next(), ask.clock_id);
    directory.link(&first).await.map(drop)
}

/// Returns the generation that the chain has to skip to, if `next` is too low a token for `claim`.
///
/// A client must not link that generation directly: all contenders have to compete for the same name.
pub(super) fn skip_to(claim: &Claim, next: Generation) -> Result<Option<Generation>> {
    let token = next.token()?;
    let higher = claim.above.filter(|above| *above >= token).map(|above| Generation(above.as_u64()).next());
    higher.map(|higher| higher.token().map(|_| higher)).transpose()
}

/// Whether the record that was just linked is the highest, and its predecessor the one that was read. Only then is it a
/// grant. Then its name is on disk if it has to be, and the lower records are gone.
pub(super) async fn settle<D: Directory>(
    directory: &D,
    seen: &Seen<D::File>,
    own: Generation,
    must_reach_disk: bool,
) -> Result<bool> {
    let mut listed = directory.list().await?;
    if listed.pop() != Some(own) || !directory.leads_to(seen.generation, &seen.file).await? {
        return Ok(false);
    }
    if must_reach_disk {
        // The first record is removed only after the directory's own name has been on disk.
        let itself = listed.first() == Some(&Generation::FIRST);
        directory.reserve(own, itself).await?;
    }
    for lower in listed {
        directory.remove(lower).await;
    }
    Ok(true)
}

pub(super) fn already_released() -> Error {
    Error::new(ErrorKind::Unexpected, "the claim was already released; use a new owner ID to acquire the lock again")
}

pub(super) fn of_another_process() -> Error {
    Error::new(ErrorKind::Unexpected, "the lock was acquired by another process, and only that process can extend it")
}

pub(super) fn unknown(why: &str, damage: Option<&Damage>) -> Error {
    let remedy = match damage {
        Some(Damage::NewerFormat) => "upgrade this client to use the lock",
        _ => "if no process still relies on this lock, force-release it with lockctl release --force",
    };
    Error::new(ErrorKind::Denied, format!("{why}; {remedy}"))
}

pub(super) fn in_doubt(error: Error) -> Error {
    Error::new(ErrorKind::Unavailable, format!("cannot confirm that the lock is held: {error}")).with_source(error)
}

pub(super) fn restless(rounds: usize) -> Error {
    Error::new(ErrorKind::Unavailable, format!("the lock changed holders {rounds} times during one operation; retry"))
}
