//! Force-releases a lock by linking a higher record. The holder notices that record at its next check.

use lock_core::{Error, ErrorKind, FencingToken, LockName, Release, Result};

use super::directory::Directory;
use super::generation::Generation;
use super::group_lease::{GroupLease, MAX_ENDED};
use super::lock_state::{LockState, ReaderGroup, Snapshot};
use super::record::{Damage, Record};
use super::{chain, errors, live_entries, shared};
use crate::liveness::clock_id::ClockId;

/// Ends all grants of a lock. If `only` is set, ends only the grants with that token.
pub(crate) async fn force_release<D: Directory>(
    directory: &D,
    name: &LockName,
    only: Option<FencingToken>,
    clock_id: &ClockId,
) -> Result<Release> {
    for _ in 0..chain::MAX_ROUNDS {
        let Some(snapshot) = chain::read_confirmed(directory, clock_id).await? else { return Ok(Release::NotHeld) };
        match snapshot.state(clock_id) {
            LockState::Free(_) => {
                // If all readers have exited, their group lease still blocks older clients, so free it.
                if snapshot.group.is_some() {
                    shared::free_if_unused(directory, clock_id).await;
                }
                return Ok(Release::NotHeld);
            }
            LockState::Shared(group, _) => return release_readers(directory, group, only, clock_id).await,
            // This client cannot read which tokens a record in a newer format has reserved. A successor could repeat
            // one of them, so refuse the force-release.
            LockState::Unknown(reason) if matches!(snapshot.record, Err(Damage::NewerFormat)) => {
                return Err(errors::unknown_holder(&reason, Some(&Damage::NewerFormat)));
            }
            LockState::Held(..) | LockState::Unknown(_) => {}
        }

        let successor = match &snapshot.record {
            Ok(record) => record.successor(clock_id),
            // A damaged record does not show whether the lock is held, so trust the operator who requested the
            // force-release, and replace the record.
            Err(_) => {
                let generation = snapshot.generation.next();
                Record::free(name, generation, generation.next(), clock_id)
            }
        };
        if only.is_some_and(|only| Generation(only.as_u64()) != snapshot.generation) {
            return Ok(Release::NotHeld);
        }
        successor.generation.check_is_token()?;

        // Once the successor exists, the grant that was read has ended.
        let is_linked = directory.link(&successor).await?;
        if is_linked {
            return Ok(Release::Released);
        }
    }
    Err(errors::too_many_changes(chain::MAX_ROUNDS))
}

/// Ends the grants of all readers in the group `target`. If `only` is set, ends only the grants with that token.
async fn release_readers<D: Directory>(
    directory: &D,
    target: &ReaderGroup,
    only: Option<FencingToken>,
    clock_id: &ClockId,
) -> Result<Release> {
    let only = only.map(|token| Generation(token.as_u64()));
    // A force-release by token reports `NotHeld` until it has found a reader with that token.
    let mut outcome = if only.is_none() { Release::Released } else { Release::NotHeld };
    // A round may take effect even though `replace_record` reports a conflict. So each round first checks whether the
    // targeted readers still hold the lock.
    for round in 0..shared::MAX_ROUNDS {
        directory.back_off(round, shared::BACKOFF);
        let Some(snapshot) = chain::read_confirmed(directory, clock_id).await? else { continue };
        let group = match &snapshot.group {
            Some(group) if group.lease.first == target.lease.first => group,
            // The targeted group has ended.
            _ => return Ok(outcome),
        };

        // With `None`, the new record is free, which ends all readers.
        let mut remaining_lease = None;
        if let Some(token) = only {
            let Some(lease) = lease_without(directory, &snapshot, group, token, clock_id).await? else {
                return Ok(outcome);
            };
            remaining_lease = Some(lease);
        }
        outcome = Release::Released;

        let is_replaced = shared::replace_record(directory, &snapshot, remaining_lease.as_ref(), clock_id).await?;
        if is_replaced {
            shared::free_if_unused(directory, clock_id).await;
            return Ok(outcome);
        }
    }
    Err(errors::reader_contention(shared::MAX_ROUNDS))
}

/// Returns a group lease that excludes the readers with `token`, or `None` if there are no such readers.
async fn lease_without<D: Directory>(
    directory: &D,
    snapshot: &Snapshot<D::File>,
    group: &ReaderGroup,
    token: Generation,
    clock_id: &ClockId,
) -> Result<Option<GroupLease>> {
    let has_live_reader = async |token: Generation| {
        let names = group.entries.iter().filter(|name| name.token == token);
        live_entries::first_live(directory, names, snapshot.now, clock_id).await.map(|entry| entry.is_some())
    };
    if !group.lease.includes(token) || !has_live_reader(token).await? {
        return Ok(None);
    }
    // Keep an earlier force-released token in the list only while a reader with that token is still live.
    let mut ended = vec![token];
    for earlier in &group.lease.ended {
        if has_live_reader(*earlier).await? {
            ended.push(*earlier);
        }
    }
    if ended.len() > MAX_ENDED {
        let message = format!("{MAX_ENDED} force-released readers have not expired yet; retry, or release all readers");
        return Err(Error::new(ErrorKind::Unavailable, message).without_effect());
    }
    Ok(Some(GroupLease { ended, ..group.lease.clone() }))
}
