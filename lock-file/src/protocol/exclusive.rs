//! Acquires, extends and releases a lock for a writer.

use lock_core::{Attempt, Claim, Contention, Extension, Grant, Release, Result};

use super::chain::{self, MAX_ROUNDS};
use super::directory::{Directory, SyncScope};
use super::lock_state::LockState;
use super::record::Record;
use super::request::Request;
use super::{errors, intent};
use crate::liveness::clock_id::ClockId;
use crate::liveness::life_file::Subject;

/// Acquires the lock if it is free.
pub(crate) async fn acquire<D: Directory>(directory: &D, request: &Request<'_>) -> Result<Attempt> {
    let Request { claim, clock_id, is_released, .. } = *request;
    for _ in 0..MAX_ROUNDS {
        let Some(snapshot) = chain::read_unconfirmed(directory, clock_id).await? else {
            chain::create(directory, request).await?;
            continue;
        };
        let predecessor = match snapshot.state(clock_id) {
            LockState::Held(record, deadline) => {
                let remaining = deadline.since(snapshot.now);
                let token = snapshot.generation.token()?;
                if !record.is_granted_to(claim.owner) {
                    return Ok(Attempt::Contended(Contention::new().with_retry_after(remaining).with_token(token)));
                }
                if claim.unsure {
                    // An earlier attempt of this claim has linked the record. That attempt may have failed before it
                    // synced the directory, so sync it now.
                    directory.sync(SyncScope::DirectoryAndParent).await?;
                }
                return Ok(Attempt::Granted(Grant::new(token, remaining)));
            }
            LockState::Shared(_, reader) => {
                let mut contention = Contention::new().with_retry_after(reader.deadline.since(snapshot.now));
                if claim.may_queue {
                    contention.place = Some(intent::place());
                }
                return Ok(Attempt::Contended(contention));
            }
            LockState::Unknown(reason) => return Err(errors::unknown_holder(&reason, snapshot.record.as_ref().err())),
            LockState::Free(record) => record,
        };

        let successor = predecessor.successor(clock_id);
        let needs_sync = successor.needs_sync();
        let next = successor.generation;
        let token = next.token()?;
        if let Some(higher) = chain::skip_to(claim, next)? {
            directory.link(&Record { next: higher, ..successor }).await?;
            continue;
        }
        if is_released() {
            return Err(errors::already_released());
        }

        let life = directory.publish_deadline(Subject::Grant(claim.owner), snapshot.now + claim.ttl).await?;
        let is_linked = directory.link(&successor.with_grant(claim, snapshot.now, life)).await?;
        if !is_linked {
            continue;
        }

        // From here on, the claim may hold the lock even if a step fails.
        let committed = chain::commit(directory, &snapshot, next, needs_sync).await;
        if matches!(committed, Ok(true)) && !is_released() {
            return Ok(Attempt::Granted(Grant::new(token, claim.ttl)));
        }
        // The commit failed or the claim was released, so withdraw the record before retrying or reporting an error.
        directory.mark_free(next, claim.owner).await.map_err(errors::in_doubt)?;
        committed.map_err(errors::in_doubt)?;
    }
    Ok(Attempt::Contended(Contention::new()))
}

/// Extends the claim's grant so that it lasts for at least `claim.ttl` from now.
pub(crate) async fn extend<D: Directory>(directory: &D, request: &Request<'_>) -> Result<Extension> {
    let Request { claim, clock_id, is_released, on_grant_ended } = *request;
    let Some(snapshot) = chain::read_unconfirmed(directory, clock_id).await? else { return Ok(Extension::Lost) };
    let old_deadline = match snapshot.state(clock_id) {
        LockState::Held(record, deadline) if record.is_granted_to(claim.owner) => deadline,
        _ => return Ok(Extension::Lost),
    };
    let remaining = old_deadline.since(snapshot.now);
    if claim.ttl <= remaining {
        return Ok(Extension::extended(remaining));
    }

    let is_own_process = directory.extend_deadline(Subject::Grant(claim.owner), snapshot.now + claim.ttl).await?;
    if !is_own_process {
        return Err(errors::held_by_another_process());
    }
    let in_time = directory.now().await < old_deadline;
    let is_highest = directory.list().await.map_err(errors::in_doubt)?.last() == Some(&snapshot.generation);
    let is_extended = in_time && is_highest;
    if is_extended && !is_released() {
        return Ok(Extension::extended(claim.ttl));
    }

    // The grant has expired, was superseded or was released. Mark it as free, so that the new deadline does not keep
    // the lock held.
    let freed = directory.mark_free(snapshot.generation, claim.owner).await.map_err(errors::in_doubt)?;
    if freed && is_extended {
        // The grant was still valid, so this call has ended it on behalf of the release.
        on_grant_ended();
    }
    Ok(Extension::Lost)
}

/// Ends the claim's grant.
pub(crate) async fn release<D: Directory>(directory: &D, claim: &Claim, clock_id: &ClockId) -> Result<Release> {
    let Some(snapshot) = chain::read_unconfirmed(directory, clock_id).await? else { return Ok(Release::NotHeld) };
    if !snapshot.record.as_ref().is_ok_and(|record| record.is_granted_to(claim.owner)) {
        return Ok(Release::NotHeld);
    }
    let is_held = matches!(snapshot.state(clock_id), LockState::Held(..));
    // Mark even an expired grant as free: an interrupted extension may have revived it.
    let freed = directory.mark_free(snapshot.generation, claim.owner).await?;
    Ok(if is_held && freed { Release::Released } else { Release::NotHeld })
}
