//! The calls of a reader.
//!
//! Each reader has an entry with its own deadline in the kernel, and the highest record is their [`Cover`]. Current
//! clients check the entries, and older ones wait for the cover's deadline.
//!
//! - A reader adds its entry before it links the cover whose generation is its token. A writer that has missed the
//!   entry competes for the same generation, so only one of them succeeds.
//! - An extension lengthens the cover before it moves the reader's deadline, and nothing shortens a cover. So a cover
//!   outlasts all of its readers.
//! - A reader ends its entry before it checks for others. So of readers that leave concurrently, at least one finds
//!   none and frees the lock.

use std::time::Duration;

use lock_core::{Attempt, Claim, Contention, Error, ErrorKind, Extension, FencingToken, Grant, Release, Result};

use super::chain::{Ask, already_released, create, look, of_another_process, settle, skip_to, unknown};
use super::directory::Directory;
use super::generation::Generation;
use super::group_lease::{Cover, MAX_ENDED};
use super::lock_state::{Group, LiveEntry, LockState, Seen};
use super::record::Record;
use super::{intent, live_entries};
use crate::liveness::clock_id::ClockId;
use crate::liveness::life_file::Subject;

/// How often a call starts over. Readers do not refuse each other, so a call has to outlast a crowd of them.
const ROUNDS: usize = 32;

/// A reader lengthens the cover by this fraction of its TTL more than it needs. So however many readers there are, few
/// extensions have to compete for a new cover, which also wakes all watches.
const SLACK_DIVISOR: u32 = 10;

/// The longest backoff of an acquire, and the shorter one that gives the other calls priority.
const JOIN_BACKOFF: Duration = Duration::from_millis(250);
const BACKOFF: Duration = Duration::from_millis(10);

pub(super) async fn acquire<D: Directory>(directory: &D, ask: &Ask<'_>) -> Result<Attempt> {
    let Ask { claim, clock_id, released, .. } = *ask;
    let subject = Subject::Grant(claim.owner);
    for round in 0..ROUNDS {
        directory.back_off(round, JOIN_BACKOFF.min(claim.ttl / 4));
        let Some(seen) = look(directory, clock_id).await? else {
            create(directory, ask).await?;
            continue;
        };
        let cover = match seen.state(clock_id) {
            LockState::Held(_, deadline) => {
                let contention = Contention::new().with_retry_after(deadline.since(seen.now));
                return Ok(Attempt::Contended(contention.with_token(seen.generation.token()?)));
            }
            LockState::Unknown(why) => return Err(unknown(&why, seen.record.as_ref().err())),
            LockState::Shared(group, _) => Some(&group.cover),
            LockState::Free(_) => None,
        };
        if let Some((cover, own)) = own_grant(directory, &seen, claim, clock_id).await? {
            let left = own.deadline.min(cover.deadline).since(seen.now);
            return Ok(Attempt::Granted(Grant::new(own.record.generation.token()?, left)));
        }
        if let Some(writer) = intent::find(directory, seen.now, clock_id).await? {
            return Ok(Attempt::Contended(Contention::new().with_retry_after(writer.deadline.since(seen.now))));
        }
        let (next, _) = successor(&seen, cover, clock_id)?;
        let token = next.generation;
        if let Some(higher) = skip_to(claim, token)? {
            directory.link(&Record { next: higher, ..next }).await?;
            continue;
        }
        if released() {
            return Err(already_released());
        }
        let deadline = seen.now + claim.ttl;
        let covered = deadline + claim.ttl / SLACK_DIVISOR;
        let cover = cover.map_or_else(|| Cover::new(token, covered), |cover| cover.until(covered));
        let join = async {
            let life = directory.begin(subject, deadline).await?;
            let entry = Record { lasts: false, ..next.granted(claim, seen.now, life) };
            let entry = directory.add_entry(subject, &entry).await?;
            if !replace(directory, &seen, Some(&cover), clock_id).await? {
                return Ok(false);
            }
            directory.confirm_entry(&entry).await.map(|()| true)
        };
        let has_joined = join.await;
        if matches!(has_joined, Ok(true)) && !released() {
            return Ok(Attempt::Granted(Grant::new(token.token()?, claim.ttl)));
        }
        // Also after an error, so that a retry never mistakes the entry for a grant.
        let left = leave(directory, subject, clock_id).await;
        has_joined.and(left)?;
    }
    Err(crowded())
}

pub(super) async fn extend<D: Directory>(directory: &D, ask: &Ask<'_>) -> Result<Extension> {
    let Ask { claim, clock_id, released, ended } = *ask;
    let subject = Subject::Grant(claim.owner);
    for round in 0..ROUNDS {
        directory.back_off(round, BACKOFF);
        let Some(seen) = look(directory, clock_id).await? else { return Ok(Extension::Lost) };
        let Some((cover, own)) = own_grant(directory, &seen, claim, clock_id).await? else {
            return Ok(Extension::Lost);
        };
        let left = own.deadline.min(cover.deadline).since(seen.now);
        if claim.ttl <= left {
            return Ok(Extension::extended(left));
        }
        let deadline = seen.now + claim.ttl;
        if !cover.is_exact || cover.deadline < deadline {
            let longer = cover.until(deadline + claim.ttl / SLACK_DIVISOR);
            if !replace(directory, &seen, Some(&longer), clock_id).await? {
                continue;
            }
        }
        if !directory.prolong(subject, deadline).await? {
            return Err(of_another_process());
        }
        let in_time = directory.now().await < own.deadline;
        if in_time && !released() {
            return Ok(Extension::extended(claim.ttl));
        }
        if in_time {
            ended();
        }
        return leave(directory, subject, clock_id).await.map(|()| Extension::Lost);
    }
    Err(crowded())
}

pub(super) async fn release<D: Directory>(directory: &D, claim: &Claim, clock_id: &ClockId) -> Result<Release> {
    let was_held = match look(directory, clock_id).await? {
        Some(seen) => own_grant(directory, &seen, claim, clock_id).await?.is_some(),
        None => false,
    };
    leave(directory, Subject::Grant(claim.owner), clock_id).await?;
    Ok(if was_held { Release::Released } else { Release::NotHeld })
}

/// Ends the readers of `target`, or those with the token `only`.
pub(super) async fn force_release<D: Directory>(
    directory: &D,
    target: &Group,
    only: Option<FencingToken>,
    clock_id: &ClockId,
) -> Result<Release> {
    let only = only.map(|token| Generation(token.as_u64()));
    let mut release = if only.is_none() { Release::Released } else { Release::NotHeld };
    // Each round checks whether the previous one has taken effect.
    for round in 0..ROUNDS {
        directory.back_off(round, BACKOFF);
        let Some(seen) = look(directory, clock_id).await? else { continue };
        let group = seen.group.as_ref().filter(|group| group.cover.first == target.cover.first);
        let Some(group) = group else { return Ok(release) };
        let cover = match only {
            Some(token) => match cover_without(directory, &seen, group, token, clock_id).await? {
                Some(cover) => Some(cover),
                None => return Ok(release),
            },
            None => None,
        };
        release = Release::Released;
        if replace(directory, &seen, cover.as_ref(), clock_id).await? {
            free_if_unused(directory, clock_id).await;
            return Ok(release);
        }
    }
    Err(crowded())
}

/// Returns a cover that ends the readers with `token`, or `None` if there are none.
async fn cover_without<D: Directory>(
    directory: &D,
    seen: &Seen<D::File>,
    group: &Group,
    token: Generation,
    clock_id: &ClockId,
) -> Result<Option<Cover>> {
    let is_live = async |token: Generation| {
        let names = group.entries.iter().filter(|name| name.token == token);
        live_entries::first_live(directory, names, seen.now, clock_id).await.map(|entry| entry.is_some())
    };
    if !group.cover.includes(token) || !is_live(token).await? {
        return Ok(None);
    }
    let mut ended = vec![token];
    for earlier in &group.cover.ended {
        if is_live(*earlier).await? {
            ended.push(*earlier);
        }
    }
    if ended.len() > MAX_ENDED {
        let message = format!("{MAX_ENDED} force-released readers have not expired yet; retry, or release all readers");
        return Err(Error::new(ErrorKind::Unavailable, message).without_effect());
    }
    Ok(Some(Cover { ended, ..group.cover.clone() }))
}

async fn own_grant<'a, D: Directory>(
    directory: &D,
    seen: &'a Seen<D::File>,
    claim: &Claim,
    clock_id: &ClockId,
) -> Result<Option<(&'a Cover, LiveEntry)>> {
    let own = live_entries::find(directory, seen, claim.owner, clock_id).await?;
    Ok(seen.group.as_ref().map(|group| &group.cover).zip(own))
}

/// Ends a reader, and frees the lock if it was the last.
async fn leave<D: Directory>(directory: &D, reader: Subject, clock_id: &ClockId) -> Result<()> {
    live_entries::end(directory, reader).await?;
    free_if_unused(directory, clock_id).await;
    Ok(())
}

/// Replaces a cover without readers. If that fails, as on a full disk, only older clients wait for its deadline.
pub(super) async fn free_if_unused<D: Directory>(directory: &D, clock_id: &ClockId) {
    for _ in 0..ROUNDS {
        let Ok(seen) = look(directory, clock_id).await else { return };
        let Some(seen) = seen else { continue };
        let is_unused = seen.group.as_ref().is_some_and(|group| group.first.is_none());
        if !is_unused || !matches!(replace(directory, &seen, None, clock_id).await, Ok(false)) {
            return;
        }
    }
}

/// Like [`Record::successor`], for a record that is `cover`, or else free.
fn successor<F>(seen: &Seen<F>, cover: Option<&Cover>, clock_id: &ClockId) -> Result<(Record, bool)> {
    let predecessor = seen.record.as_ref().map_err(|damage| unknown("the record is unreadable", Some(damage)))?;
    let (free, must_reach_disk) = predecessor.successor(clock_id);
    free.generation.token()?;
    Ok((if let Some(cover) = cover { cover.on(free, seen.now) } else { free }, must_reach_disk))
}

/// Links the [`successor`]. Returns `false` if it cannot confirm that no other client has linked a record first.
async fn replace<D: Directory>(
    directory: &D,
    seen: &Seen<D::File>,
    cover: Option<&Cover>,
    clock_id: &ClockId,
) -> Result<bool> {
    let (next, must_reach_disk) = successor(seen, cover, clock_id)?;
    Ok(directory.link(&next).await? && settle(directory, seen, next.generation, must_reach_disk).await?)
}

fn crowded() -> Error {
    Error::new(ErrorKind::Unavailable, format!("other readers changed the lock {ROUNDS} times in a row; retry"))
}
