//! Reads the highest record of a lock, and confirms that a newly linked record is its successor. A lock's records, in
//! the order of their generations, form its *chain*.

use lock_core::{Claim, FencingToken, Result};

use super::directory::{Directory, OpenRecord, SyncScope};
use super::errors;
use super::generation::Generation;
use super::group_lease::GroupLease;
use super::live_entries::read_group;
use super::lock_state::Snapshot;
use super::record::Record;
use super::request::Request;
use crate::liveness::clock_id::ClockId;

/// How many attempts a call makes. Each retry means that another client has made progress.
pub(super) const MAX_ROUNDS: usize = 16;

/// How many attempts [`read_confirmed`] makes. The limit is high because every reader that joins replaces the highest
/// record.
const MAX_READS: usize = 64;

/// Reads the highest record and its readers, and confirms that the record is current. Returns `None` for a new lock.
///
/// Between the listing and the read, the record may be removed, and a slow client may link its name again. The file
/// that is read is then a stale record. A reader's grant stays valid when higher generations are linked, so a stale
/// record does not show whether readers hold the lock. In that case, the read is retried.
pub(crate) async fn read_confirmed<D: Directory>(
    directory: &D,
    clock_id: &ClockId,
) -> Result<Option<Snapshot<D::File>>> {
    for _ in 0..MAX_READS {
        let Some(mut snapshot) = read_highest(directory).await? else { return Ok(None) };
        let is_highest = directory.list().await?.last() == Some(&snapshot.generation);
        if is_highest && directory.is_same_file(snapshot.generation, &snapshot.file).await? {
            snapshot.group = read_group(directory, &snapshot, clock_id).await?;
            return Ok(Some(snapshot));
        }
    }
    Err(errors::too_many_changes(MAX_READS))
}

/// Like [`read_confirmed`], but may return a stale record. That suffices for a writer, because a writer's grant ends as
/// soon as a higher generation is linked.
pub(super) async fn read_unconfirmed<D: Directory>(
    directory: &D,
    clock_id: &ClockId,
) -> Result<Option<Snapshot<D::File>>> {
    let Some(mut snapshot) = read_highest(directory).await? else { return Ok(None) };
    snapshot.group = read_group(directory, &snapshot, clock_id).await?;
    Ok(Some(snapshot))
}

/// Returns whether the highest record is a group lease that includes `token`. The result is only a hint, because the
/// record is not confirmed to be current.
pub(crate) async fn is_in_group<D: Directory>(directory: &D, token: FencingToken, clock_id: &ClockId) -> Result<bool> {
    let Some(snapshot) = read_highest(directory).await? else { return Ok(false) };
    let Ok(record) = &snapshot.record else { return Ok(false) };
    let lease = GroupLease::from_record(record, snapshot.now, clock_id);
    Ok(lease.is_some_and(|lease| lease.includes(Generation(token.as_u64()))))
}

async fn read_highest<D: Directory>(directory: &D) -> Result<Option<Snapshot<D::File>>> {
    for _ in 0..MAX_ROUNDS {
        let Some(generation) = directory.list().await?.pop() else { return Ok(None) };
        let now = directory.now().await;
        // If the record is gone, a higher one has replaced it.
        let Some(OpenRecord { file, record }) = directory.open(generation).await? else { continue };
        let deadline = match &record {
            Ok(Record { grant: Some(grant), .. }) if grant.held => directory.read_deadline(grant).await?,
            _ => None,
        };
        let is_local = directory.is_local();
        return Ok(Some(Snapshot { generation, now, record, deadline, is_local, file, group: None }));
    }
    Err(errors::too_many_changes(MAX_ROUNDS))
}

/// Links the first record of a lock. If several clients do this concurrently, one succeeds.
pub(super) async fn create<D: Directory>(directory: &D, request: &Request<'_>) -> Result<()> {
    let first = Record::free(&request.claim.name, Generation::FIRST, Generation::FIRST.next(), request.clock_id);
    directory.link(&first).await.map(drop)
}

/// Returns `None` if `next` is a high enough token for `claim`. Otherwise returns the first generation above
/// `claim.above`, to which the chain has to skip.
///
/// A client must not link that generation directly, because all contenders have to compete for the same name. Instead,
/// it links a free record as `next`, which names the higher generation as its successor.
pub(super) fn skip_to(claim: &Claim, next: Generation) -> Result<Option<Generation>> {
    let token = next.token()?;
    let Some(above) = claim.above else { return Ok(None) };
    if token > above {
        return Ok(None);
    }
    let higher = Generation(above.as_u64()).next();
    higher.check_is_token()?;
    Ok(Some(higher))
}

/// Confirms the record that the caller has just linked as generation `own`. Then syncs the directory if `needs_sync` is
/// set, and removes the lower records.
///
/// Returns `false` if `own` is not the highest record, or if its predecessor is no longer the file that was read. In
/// that case, `own` grants nothing.
pub(super) async fn commit<D: Directory>(
    directory: &D,
    predecessor: &Snapshot<D::File>,
    own: Generation,
    needs_sync: bool,
) -> Result<bool> {
    let mut generations = directory.list().await?;
    let highest = generations.pop();
    if highest != Some(own) || !directory.is_same_file(predecessor.generation, &predecessor.file).await? {
        return Ok(false);
    }
    if needs_sync {
        // Clients remove the first record only after they have synced the parent directory. So while that record
        // exists, the name of the lock's directory may not be durable yet.
        let is_new_lock = generations.first() == Some(&Generation::FIRST);
        let scope = if is_new_lock { SyncScope::DirectoryAndParent } else { SyncScope::Directory };
        directory.reserve_tokens(own, scope).await?;
    }
    for lower in generations {
        directory.remove(lower).await;
    }
    Ok(true)
}
