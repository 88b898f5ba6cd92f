//! Finds the live entries of a lock, and removes the dead ones on the way.
//!
//! `now` must have been read before the call. An entry that has expired by then can never be extended.

use lock_core::{BootTime, OwnerId, Result};

use super::directory::Directory;
use super::entry_name::EntryName;
use super::group_lease::Cover;
use super::lock_state::{Group, LiveEntry, LockState, Seen};
use crate::liveness::clock_id::ClockId;
use crate::liveness::life_file::Subject;

enum EntryState {
    Live(Box<LiveEntry>),
    Dead,
    /// It is damaged, or from another machine.
    Unknown,
}

async fn check<D: Directory>(directory: &D, name: &EntryName, now: BootTime, here: &ClockId) -> Result<EntryState> {
    let Some(record) = directory.read_entry(name).await? else { return Ok(EntryState::Dead) };
    let until = match record.as_ref().ok().and_then(|record| record.grant.as_ref()) {
        Some(grant) => directory.deadline(grant).await?,
        None => None,
    };
    let is_local = directory.is_local();
    let seen = Seen { generation: name.token, now, record, until, is_local, file: (), group: None };
    Ok(match seen.state(here) {
        LockState::Held(record, deadline) => EntryState::Live(Box::new(LiveEntry { record: record.clone(), deadline })),
        LockState::Free(_) => {
            directory.remove_entry(name).await;
            EntryState::Dead
        }
        LockState::Shared(..) | LockState::Unknown(_) => EntryState::Unknown,
    })
}

/// Returns the first of `names` that is live.
pub(super) async fn first_live<D: Directory>(
    directory: &D,
    names: impl IntoIterator<Item = &EntryName>,
    now: BootTime,
    here: &ClockId,
) -> Result<Option<LiveEntry>> {
    for name in names {
        match check(directory, name, now, here).await? {
            EntryState::Live(entry) => return Ok(Some(*entry)),
            // Torn by a crash of the machine. Only a reader's entry is needed for mutual exclusion.
            EntryState::Unknown if !name.is_reader() => directory.remove_entry(name).await,
            EntryState::Unknown | EntryState::Dead => {}
        }
    }
    Ok(None)
}

/// Returns the value for [`Seen::group`].
pub(super) async fn read_group<D: Directory>(
    directory: &D,
    seen: &Seen<D::File>,
    here: &ClockId,
) -> Result<Option<Group>> {
    let cover = seen.record.as_ref().ok().and_then(|record| Cover::of(record, seen.now, here));
    let Some(cover) = cover else { return Ok(None) };
    let mut entries = directory.list_entries().await?;
    // A reader with a higher token still has to link it, and competes for that with the caller.
    entries.retain(|name| name.token <= seen.generation);
    let mut is_known = true;
    for name in entries.iter().filter(|name| name.is_reader()) {
        match (check(directory, name, seen.now, here).await?, cover.includes(name.token)) {
            (EntryState::Live(first), true) => return Ok(Some(Group { cover, entries, first: Some(*first) })),
            (EntryState::Unknown, true) => is_known = false,
            (EntryState::Unknown, false) => directory.remove_entry(name).await,
            (EntryState::Live(_) | EntryState::Dead, _) => {}
        }
    }
    Ok(is_known.then_some(Group { cover, entries, first: None }))
}

impl Group {
    /// Returns the entries of the readers that hold the lock if they are live.
    pub(super) fn members(&self) -> impl Iterator<Item = &EntryName> {
        self.entries.iter().filter(|name| name.is_reader() && self.cover.includes(name.token))
    }
}

/// Returns the grant of the reader `owner`, if it holds the lock.
pub(crate) async fn find<D: Directory>(
    directory: &D,
    seen: &Seen<D::File>,
    owner: OwnerId,
    here: &ClockId,
) -> Result<Option<LiveEntry>> {
    let LockState::Shared(group, first) = seen.state(here) else { return Ok(None) };
    if first.record.is_granted_to(owner) {
        return Ok(Some(first.clone()));
    }
    first_live(directory, group.members().filter(|name| name.subject == Subject::Grant(owner)), seen.now, here).await
}

/// Returns up to `limit` readers that hold the lock, in the order of their tokens.
///
/// An entry that is not confirmed blocks writers too, but its token may be another reader's.
pub(crate) async fn holders<D: Directory>(
    directory: &D,
    group: &Group,
    limit: usize,
    now: BootTime,
    here: &ClockId,
) -> Result<Vec<LiveEntry>> {
    let mut readers = Vec::new();
    for name in group.members() {
        readers.extend(first_live(directory, [name], now, here).await?.filter(|reader| reader.record.lasts));
        if readers.len() == limit {
            break;
        }
    }
    Ok(readers)
}

/// Ends `subject` and removes its entries. The removal comes last, since it notifies the watches.
pub(super) async fn end<D: Directory>(directory: &D, subject: Subject) -> Result<()> {
    directory.end(subject).await;
    for name in directory.list_entries().await?.iter().filter(|name| name.subject == subject) {
        directory.remove_entry(name).await;
    }
    Ok(())
}
