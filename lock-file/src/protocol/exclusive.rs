//! The calls of a writer, and force-release.

use lock_core::{Attempt, Claim, Contention, Extension, FencingToken, Grant, LockName, Release, Result};

use super::chain::{
    Ask, ROUNDS, already_released, create, glance, in_doubt, look, of_another_process, restless, settle, skip_to,
    unknown,
};
use super::directory::Directory;
use super::lock_state::LockState;
use super::record::{Damage, Record};
use super::{intent, shared};
use crate::liveness::clock_id::ClockId;
use crate::liveness::life_file::Subject;

/// Takes the lock if it is free.
pub(crate) async fn acquire<D: Directory>(directory: &D, ask: &Ask<'_>) -> Result<Attempt> {
    let Ask { claim, clock_id, released, .. } = *ask;
    for _ in 0..ROUNDS {
        let Some(seen) = glance(directory, clock_id).await? else {
            create(directory, ask).await?;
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
            LockState::Shared(_, reader) => {
                let mut contention = Contention::new().with_retry_after(reader.deadline.since(seen.now));
                contention.place = claim.may_queue.then(intent::place);
                return Ok(Attempt::Contended(contention));
            }
            LockState::Unknown(why) => return Err(unknown(&why, seen.record.as_ref().err())),
            LockState::Free(record) => record,
        };
        let (successor, must_reach_disk) = predecessor.successor(clock_id);
        let next = successor.generation;
        let token = next.token()?;
        if let Some(higher) = skip_to(claim, next)? {
            directory.link(&Record { next: higher, ..successor }).await?;
            continue;
        }
        if released() {
            return Err(already_released());
        }
        let life = directory.begin(Subject::Grant(claim.owner), seen.now + claim.ttl).await?;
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

/// Extends the grant to another ttl.
pub(crate) async fn extend<D: Directory>(directory: &D, ask: &Ask<'_>) -> Result<Extension> {
    let Ask { claim, clock_id, released, ended } = *ask;
    let Some(seen) = glance(directory, clock_id).await? else { return Ok(Extension::Lost) };
    let old_deadline = match seen.state(clock_id) {
        LockState::Held(record, deadline) if record.is_granted_to(claim.owner) => deadline,
        _ => return Ok(Extension::Lost),
    };
    let left = old_deadline.since(seen.now);
    if claim.ttl <= left {
        return Ok(Extension::extended(left));
    }
    if !directory.prolong(Subject::Grant(claim.owner), seen.now + claim.ttl).await? {
        return Err(of_another_process());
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
    let Some(seen) = glance(directory, clock_id).await? else { return Ok(Release::NotHeld) };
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
        let Some(seen) = look(directory, clock_id).await? else { return Ok(Release::NotHeld) };
        let successor = match (seen.state(clock_id), &seen.record) {
            (LockState::Free(_), _) => {
                // The cover of readers that have died still blocks older clients.
                if seen.group.is_some() {
                    shared::free_if_unused(directory, clock_id).await;
                }
                return Ok(Release::NotHeld);
            }
            (LockState::Shared(group, _), _) => return shared::force_release(directory, group, only, clock_id).await,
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
    Err(restless(ROUNDS))
}
