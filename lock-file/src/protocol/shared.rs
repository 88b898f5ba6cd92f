//! Acquires, extends and releases a lock for a reader.
//!
//! Each reader has an entry with its own deadline in the kernel, and the highest record is the readers' [`GroupLease`].
//! Clients of the current release check the entries. Clients of releases without shared locks wait for the deadline of
//! the group lease.
//!
//! - A reader first adds its entry, and then links a group lease, whose generation becomes the reader's token. If a
//!   writer misses the entry, it tries to link the same generation. So either the reader or the writer succeeds, but
//!   not both.
//! - A reader extends the group lease before it moves its own deadline, and nothing shortens a group lease. So the
//!   group lease outlasts all of its readers.
//! - A reader removes its entry before it checks for other readers. So if the last readers release concurrently, at
//!   least one of them finds that no reader is left, and frees the lock.
//!
//! Readers use up several generations each, so their tokens have gaps. They join a lock one at a time, and the wait for
//! their turn counts against their first lease.

use std::time::Duration;

use lock_core::{Attempt, BootTime, Claim, Contention, Extension, Grant, Release, Result};

use super::directory::Directory;
use super::group_lease::GroupLease;
use super::lock_state::{LiveEntry, LockState, Snapshot};
use super::record::Record;
use super::request::Request;
use super::{chain, errors, intent, live_entries};
use crate::liveness::clock_id::ClockId;
use crate::liveness::life_file::Subject;

/// How many attempts a call makes. The limit is high because readers do not exclude each other, so a call may lose the
/// race for the next generation to many other readers in a row.
pub(super) const MAX_ROUNDS: usize = 32;

/// A reader extends the group lease by `ttl / SLACK_DIVISOR` more than it needs. With this slack, most extensions find
/// the group lease long enough, no matter how many readers there are. So they do not have to link a new record, which
/// would compete with other readers and wake all watches.
const SLACK_DIVISOR: u32 = 10;

/// The longest backoff of an acquire.
const JOIN_BACKOFF: Duration = Duration::from_millis(250);

/// The longest backoff of an extension or a force-release. It is shorter than `JOIN_BACKOFF`, so that these calls have
/// priority over acquires.
pub(super) const BACKOFF: Duration = Duration::from_millis(10);

pub(super) async fn acquire<D: Directory>(directory: &D, request: &Request<'_>) -> Result<Attempt> {
    let Request { claim, clock_id, is_released, .. } = *request;
    for round in 0..MAX_ROUNDS {
        directory.back_off(round, JOIN_BACKOFF.min(claim.ttl / 4));
        let Some(snapshot) = chain::read_confirmed(directory, clock_id).await? else {
            chain::create(directory, request).await?;
            continue;
        };
        let lease = match snapshot.state(clock_id) {
            LockState::Held(_, deadline) => {
                let contention = Contention::new().with_retry_after(deadline.since(snapshot.now));
                return Ok(Attempt::Contended(contention.with_token(snapshot.generation.token()?)));
            }
            LockState::Unknown(reason) => return Err(errors::unknown_holder(&reason, snapshot.record.as_ref().err())),
            LockState::Shared(group, _) => Some(&group.lease),
            LockState::Free(_) => None,
        };

        // An earlier attempt of this claim may already have been granted.
        if let Some(own) = own_grant(directory, &snapshot, claim, clock_id).await? {
            let token = own.entry.record.generation.token()?;
            return Ok(Attempt::Granted(Grant::new(token, own.remaining(snapshot.now))));
        }
        if let Some(writer) = intent::find(directory, snapshot.now, clock_id).await? {
            return Ok(Attempt::Contended(Contention::new().with_retry_after(writer.deadline.since(snapshot.now))));
        }

        let next_record = successor(&snapshot, lease, clock_id)?;
        let generation = next_record.generation;
        if let Some(higher) = chain::skip_to(claim, generation)? {
            directory.link(&Record { next: higher, ..next_record }).await?;
            continue;
        }
        if is_released() {
            return Err(errors::already_released());
        }

        let joined = join(directory, request, &snapshot, lease, next_record).await;
        if matches!(joined, Ok(true)) && !is_released() {
            return Ok(Attempt::Granted(Grant::new(generation.token()?, claim.ttl)));
        }
        // The join failed or the claim was released. Remove the entry before reporting any error, so that a retry never
        // mistakes the entry for a grant.
        let rollback = leave(directory, Subject::Grant(claim.owner), clock_id).await;
        joined?;
        rollback?;
    }
    Err(errors::reader_contention(MAX_ROUNDS))
}

/// Adds a reader's entry with the token of `next_record`, and links a group lease that includes it. Returns `false`
/// after a conflict with another client.
async fn join<D: Directory>(
    directory: &D,
    request: &Request<'_>,
    snapshot: &Snapshot<D::File>,
    current_lease: Option<&GroupLease>,
    next_record: Record,
) -> Result<bool> {
    let Request { claim, clock_id, .. } = *request;
    let subject = Subject::Grant(claim.owner);
    let deadline = snapshot.now + claim.ttl;
    let group_deadline = deadline + claim.ttl / SLACK_DIVISOR;
    let new_lease = match current_lease {
        Some(lease) => lease.extended_to(group_deadline),
        None => GroupLease::new(next_record.generation, group_deadline),
    };

    let life = directory.publish_deadline(subject, deadline).await?;
    let entry = Record { is_confirmed: false, ..next_record.with_grant(claim, snapshot.now, life) };
    let entry_name = directory.add_entry(subject, &entry).await?;
    let is_replaced = replace_record(directory, snapshot, Some(&new_lease), clock_id).await?;
    if is_replaced {
        directory.confirm_entry(&entry_name).await?;
    }
    Ok(is_replaced)
}

pub(super) async fn extend<D: Directory>(directory: &D, request: &Request<'_>) -> Result<Extension> {
    let Request { claim, clock_id, is_released, on_grant_ended } = *request;
    let subject = Subject::Grant(claim.owner);
    for round in 0..MAX_ROUNDS {
        directory.back_off(round, BACKOFF);
        let Some(snapshot) = chain::read_confirmed(directory, clock_id).await? else { return Ok(Extension::Lost) };
        let Some(own) = own_grant(directory, &snapshot, claim, clock_id).await? else { return Ok(Extension::Lost) };
        let remaining = own.remaining(snapshot.now);
        if claim.ttl <= remaining {
            return Ok(Extension::extended(remaining));
        }

        let deadline = snapshot.now + claim.ttl;
        let is_group_lease_long_enough = own.lease.is_exact && own.lease.deadline >= deadline;
        if !is_group_lease_long_enough {
            let longer = own.lease.extended_to(deadline + claim.ttl / SLACK_DIVISOR);
            let is_replaced = replace_record(directory, &snapshot, Some(&longer), clock_id).await?;
            if !is_replaced {
                continue;
            }
        }

        let is_own_process = directory.extend_deadline(subject, deadline).await?;
        if !is_own_process {
            return Err(errors::held_by_another_process());
        }
        let in_time = directory.now().await < own.entry.deadline;
        if in_time && !is_released() {
            return Ok(Extension::extended(claim.ttl));
        }

        // The grant has expired or was released. Leave the group, so that the new deadline does not keep the lock held.
        if in_time {
            // The grant was still valid, so this call ends it on behalf of the release.
            on_grant_ended();
        }
        leave(directory, subject, clock_id).await?;
        return Ok(Extension::Lost);
    }
    Err(errors::reader_contention(MAX_ROUNDS))
}

pub(super) async fn release<D: Directory>(directory: &D, claim: &Claim, clock_id: &ClockId) -> Result<Release> {
    let was_held = match chain::read_confirmed(directory, clock_id).await? {
        Some(snapshot) => own_grant(directory, &snapshot, claim, clock_id).await?.is_some(),
        None => false,
    };
    leave(directory, Subject::Grant(claim.owner), clock_id).await?;
    Ok(if was_held { Release::Released } else { Release::NotHeld })
}

/// The entry of a reader that holds the lock, and the group lease that includes it.
struct ReaderGrant<'a> {
    entry: LiveEntry,
    lease: &'a GroupLease,
}

impl ReaderGrant<'_> {
    fn remaining(&self, now: BootTime) -> Duration {
        self.entry.deadline.min(self.lease.deadline).since(now)
    }
}

async fn own_grant<'a, D: Directory>(
    directory: &D,
    snapshot: &'a Snapshot<D::File>,
    claim: &Claim,
    clock_id: &ClockId,
) -> Result<Option<ReaderGrant<'a>>> {
    let Some(group) = &snapshot.group else { return Ok(None) };
    let entry = live_entries::find_reader(directory, snapshot, claim.owner, clock_id).await?;
    Ok(entry.map(|entry| ReaderGrant { entry, lease: &group.lease }))
}

/// Ends a reader's grant, and frees the lock if no other reader remains.
async fn leave<D: Directory>(directory: &D, reader: Subject, clock_id: &ClockId) -> Result<()> {
    live_entries::end(directory, reader).await?;
    free_if_unused(directory, clock_id).await;
    Ok(())
}

/// Replaces a group lease that has no live reader with a free record.
///
/// Errors, such as a full disk, are ignored. Their only effect is that older clients have to wait until the group lease
/// expires.
pub(super) async fn free_if_unused<D: Directory>(directory: &D, clock_id: &ClockId) {
    for _ in 0..MAX_ROUNDS {
        let snapshot = match chain::read_confirmed(directory, clock_id).await {
            Ok(Some(snapshot)) => snapshot,
            // The listing may have missed a record that was being replaced.
            Ok(None) => continue,
            Err(_) => return,
        };
        let is_unused = snapshot.group.as_ref().is_some_and(|group| group.first.is_none());
        if !is_unused {
            return;
        }
        let Ok(is_replaced) = replace_record(directory, &snapshot, None, clock_id).await else { return };
        if is_replaced {
            return;
        }
    }
}

/// Returns the record that follows the one in `snapshot`. The new record stores `lease`, or is free if `lease` is
/// `None`.
fn successor<F>(snapshot: &Snapshot<F>, lease: Option<&GroupLease>, clock_id: &ClockId) -> Result<Record> {
    let predecessor =
        snapshot.record.as_ref().map_err(|damage| errors::unknown_holder("the record is unreadable", Some(damage)))?;
    let free = predecessor.successor(clock_id);
    free.generation.check_is_token()?;
    match lease {
        Some(lease) => Ok(lease.stored_in(free, snapshot.now)),
        None => Ok(free),
    }
}

/// Links and commits the [`successor`]. Returns `false` if another client may have linked a record first.
pub(super) async fn replace_record<D: Directory>(
    directory: &D,
    snapshot: &Snapshot<D::File>,
    lease: Option<&GroupLease>,
    clock_id: &ClockId,
) -> Result<bool> {
    let next = successor(snapshot, lease, clock_id)?;
    let is_linked = directory.link(&next).await?;
    if !is_linked {
        return Ok(false);
    }
    chain::commit(directory, snapshot, next.generation, next.needs_sync()).await
}
