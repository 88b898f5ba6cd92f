//! The steps of every call. Their order is the protocol.
//!
//! A lock is a directory of records, one per generation, of which the highest counts. Nobody waits inside an operating
//! system's lock; two that act at once meet in one of three atomic steps: a name is linked once, a deadline moves, and one digit
//! says that a record is free. The deadlines are the kernel's to keep, and a grant ends at once when its processes do.
//! Everything else is an order in which to look:
//!
//! - The clock is read before the deadline. If the deadline had passed by that earlier look at the clock, no extension can have come
//!   before the look; and an extension counts only if its clock, read after it took effect, is still before
//!   the old deadline. So never both.
//! - The kernel knows of a grant before its record has a name. Otherwise whoever read the record in between would take the
//!   holder for dead.
//! - After a record is linked, the directory is listed again: somebody slow may have linked a name that was long used and
//!   removed. Whoever is not the highest then steps back.
//! - Then the predecessor is looked at again: it must be the very file that was read. A listing is no snapshot where it takes
//!   several system calls: of a directory in which others add and remove, it may miss the highest. But they remove the lowest
//!   first, so whoever was missed has removed the predecessor before.
//! - The highest record is never removed, so its generation, the token, is never given out twice.
//!
//! The steps are `async` for one reason: a test runs this very code over a directory in memory and stops it between any two
//! of them, in every possible order. On disk no step waits.

pub(crate) mod generation;
pub(crate) mod lock_state;
pub(crate) mod record;

use lock_core::{
    Attempt, BootTime, Claim, Contention, Error, ErrorKind, Extension, FencingToken, Grant, LockName, OwnerId, Release,
    Result,
};

use crate::liveness::clock_id::ClockId;
use crate::liveness::holder_life::HolderLife;
use crate::protocol::generation::Generation;
use crate::protocol::lock_state::{LockState, Seen};
use crate::protocol::record::{Damage, Granted, Record};

/// How often a call starts over. Each time somebody else has made progress, so after this many times there is a crowd.
const ROUNDS: usize = 16;

/// The directory of one lock, as far as the steps need it.
pub(crate) trait Directory {
    /// An opened record. While it is open, no other file is given its inode number.
    type File;

    /// Returns whether the file system is known to belong to this machine alone.
    fn is_local(&self) -> bool {
        false
    }

    /// The generations that are there, in order.
    async fn list(&self) -> Result<Vec<Generation>>;

    /// The time on the clock that all records refer to.
    async fn now(&self) -> BootTime;

    /// Reads a record. `None` if it is gone.
    async fn open(&self, generation: Generation) -> Result<Option<(Self::File, Result<Record, Damage>)>>;

    /// Puts a complete record under its name, unless the name is taken.
    async fn link(&self, record: &Record) -> Result<bool>;

    /// Lets the kernel know that this process has a grant until `deadline`.
    async fn begin(&self, owner: OwnerId, deadline: BootTime) -> Result<HolderLife>;

    /// Lets a grant of this process last until `deadline`; false when the kernel knows of none.
    async fn prolong(&self, owner: OwnerId, deadline: BootTime) -> Result<bool>;

    /// Until when a grant lasts; `None` when its processes are gone.
    async fn deadline(&self, grant: &Granted) -> Result<Option<BootTime>>;

    /// Whether the name of this generation still leads to `file`.
    async fn leads_to(&self, generation: Generation, file: &Self::File) -> Result<bool>;

    /// Marks the record of this generation as free if it belongs to this owner. Returns whether it did and was held.
    async fn free(&self, generation: Generation, owner: OwnerId) -> Result<bool>;

    /// Brings the names in this directory to disk, and with `itself` the directory's own name too.
    async fn persist(&self, itself: bool) -> Result<()>;

    /// Brings the name of this record to disk in the same way, and notes in the record that its reservation is there.
    /// Then the records after it need not reach the disk.
    async fn reserve(&self, generation: Generation, itself: bool) -> Result<()>;

    /// Removes a record that no longer counts, if possible.
    async fn remove(&self, generation: Generation);
}

/// A claim, and where it comes from.
pub(crate) struct Ask<'a> {
    pub(crate) claim: &'a Claim,
    pub(crate) clock_id: &'a ClockId,
    /// Whether the claim has been released meanwhile.
    pub(crate) released: &'a dyn Fn() -> bool,
    /// Called when the call has ended the grant before that release did.
    pub(crate) ended: &'a dyn Fn(),
}

/// Reads the highest record. `None` if there is none at all.
pub(crate) async fn look<D: Directory>(directory: &D) -> Result<Option<Seen<D::File>>> {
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
            return Ok(Some(Seen { generation, now, record, until, is_local: directory.is_local(), file }));
        }
    }
    Err(restless())
}

/// Takes the lock if it is free.
pub(crate) async fn acquire<D: Directory>(directory: &D, ask: &Ask<'_>) -> Result<Attempt> {
    let Ask { claim, clock_id, released, .. } = *ask;
    for _ in 0..ROUNDS {
        let Some(seen) = look(directory).await? else {
            // If several do this at once, one succeeds.
            let first = Record::free(&claim.name, Generation::FIRST, Generation::FIRST.next(), clock_id);
            directory.link(&first).await?;
            continue;
        };
        let predecessor = match seen.state(clock_id) {
            LockState::Held(record, deadline) => {
                let (left, token) = (deadline.since(seen.now), seen.generation.token()?);
                if !record.is_granted_to(claim.owner) {
                    return Ok(Attempt::Contended(Contention::new().with_retry_after(left).with_token(token)));
                }
                if claim.unsure {
                    // The call that took it may have failed before this step.
                    directory.persist(true).await?;
                }
                return Ok(Attempt::Granted(Grant::new(token, left)));
            }
            LockState::Unknown(why) => return Err(unknown(&why, seen.record.as_ref().err())),
            LockState::Free(record) => record,
        };
        let (successor, must_reach_disk) = predecessor.successor(clock_id);
        let next = successor.generation;
        let token = next.token()?;
        if let Some(above) = claim.above.filter(|above| *above >= token) {
            // Nobody is allowed to just take a higher number: the next name is where all who ask must meet.
            let higher = Generation(above.as_u64()).next();
            higher.token()?;
            directory.link(&Record { next: higher, ..successor }).await?;
            continue;
        }
        if released() {
            return Err(already_released());
        }
        let life = directory.begin(claim.owner, seen.now + claim.ttl).await?;
        if !directory.link(&successor.granted(claim, seen.now, life)).await? {
            continue;
        }
        // From here on an error no longer means that nothing happened.
        let settled = settle(directory, &seen, next, must_reach_disk).await;
        if matches!(settled, Ok(true)) && !released() {
            return Ok(Attempt::Granted(Grant::new(token, claim.ttl)));
        }
        directory.free(next, claim.owner).await.map_err(in_doubt)?;
        settled.map_err(in_doubt)?;
    }
    Ok(Attempt::Contended(Contention::new()))
}

/// Whether the record that was just linked is the highest, and its predecessor the one that was read. Only then is it a
/// grant. Then its name is on disk if it has to be, and the lower records are gone.
async fn settle<D: Directory>(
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

/// Extends the grant to another ttl.
pub(crate) async fn extend<D: Directory>(directory: &D, ask: &Ask<'_>) -> Result<Extension> {
    let Ask { claim, clock_id, released, ended } = *ask;
    let Some(seen) = look(directory).await? else { return Ok(Extension::Lost) };
    let old_deadline = match seen.state(clock_id) {
        LockState::Held(record, deadline) if record.is_granted_to(claim.owner) => deadline,
        _ => return Ok(Extension::Lost),
    };
    let left = old_deadline.since(seen.now);
    if claim.ttl <= left {
        return Ok(Extension::extended(left));
    }
    if !directory.prolong(claim.owner, seen.now + claim.ttl).await? {
        return Err(Error::new(
            ErrorKind::Unexpected,
            "the lock was acquired by another process, and only that process can extend it",
        ));
    }
    let in_time = directory.now().await < old_deadline;
    let is_highest = directory.list().await.map_err(in_doubt)?.last() == Some(&seen.generation);
    let is_extended = in_time && is_highest;
    if is_extended && !released() {
        return Ok(Extension::extended(claim.ttl));
    }
    if directory.free(seen.generation, claim.owner).await.map_err(in_doubt)? && is_extended {
        ended();
    }
    Ok(Extension::Lost)
}

/// Ends the claim's grant.
pub(crate) async fn release<D: Directory>(directory: &D, claim: &Claim, clock_id: &ClockId) -> Result<Release> {
    let Some(seen) = look(directory).await? else { return Ok(Release::NotHeld) };
    if !seen.record.as_ref().is_ok_and(|record| record.is_granted_to(claim.owner)) {
        return Ok(Release::NotHeld);
    }
    let is_held = matches!(seen.state(clock_id), LockState::Held(..));
    // Even if it has run out: a call that was stopped half-way may have revived it.
    let freed = directory.free(seen.generation, claim.owner).await?;
    Ok(if is_held && freed { Release::Released } else { Release::NotHeld })
}

/// Takes the lock away: adds a generation without a holder, which the present holder finds above its own.
pub(crate) async fn force_release<D: Directory>(
    directory: &D,
    name: &LockName,
    only: Option<FencingToken>,
    clock_id: &ClockId,
) -> Result<Release> {
    for _ in 0..ROUNDS {
        let Some(seen) = look(directory).await? else { return Ok(Release::NotHeld) };
        let successor = match (seen.state(clock_id), &seen.record) {
            (LockState::Free(_), _) => return Ok(Release::NotHeld),
            // Only that record knows which tokens are reserved, so a successor could repeat one.
            (LockState::Unknown(why), Err(newer @ Damage::NewerFormat)) => return Err(unknown(&why, Some(newer))),
            (_, Ok(record)) => record.successor(clock_id).0,
            // What the files can't tell, a person has decided.
            (_, Err(_)) => Record::free(name, seen.generation.next(), seen.generation.next().next(), clock_id),
        };
        if only.is_some_and(|only| only.as_u64() != seen.generation.0) {
            return Ok(Release::NotHeld);
        }
        successor.generation.token()?;
        // Once this record is there, the grant that was seen is over.
        if directory.link(&successor).await? {
            return Ok(Release::Released);
        }
    }
    Err(restless())
}

fn already_released() -> Error {
    Error::new(ErrorKind::Unexpected, "the claim was already released; use a new owner ID to acquire the lock again")
}

fn unknown(why: &str, damage: Option<&Damage>) -> Error {
    let remedy = match damage {
        Some(Damage::NewerFormat) => "upgrade this client to use the lock",
        _ => "if no process still relies on this lock, force-release it with lockctl release --force",
    };
    Error::new(ErrorKind::Denied, format!("{why}; {remedy}"))
}

fn in_doubt(error: Error) -> Error {
    Error::new(ErrorKind::Unavailable, format!("cannot confirm that the lock is held: {error}")).with_source(error)
}

fn restless() -> Error {
    Error::new(ErrorKind::Unavailable, format!("the lock changed holders {ROUNDS} times during one operation; retry"))
}

#[cfg(test)]
mod interleavings;
