//! Finds the live entries of a lock, and removes the dead ones on the way.
//!
//! Callers must read the clock for `now` before the entries are read. An entry that had already expired at `now` can
//! never be extended successfully, so it is safe to remove.

use lock_core::{BootTime, OwnerId, Result};

use super::directory::{Directory, StoredEntry};
use super::entry_name::EntryName;
use super::group_lease::GroupLease;
use super::lock_state::{LiveEntry, LockState, ReaderGroup, Snapshot};
use crate::liveness::clock_id::ClockId;
use crate::liveness::life_file::Subject;

enum EntryState {
    Live(Box<LiveEntry>),
    Dead,
    /// The entry is damaged, or from another machine.
    Unknown,
}

/// Reads an entry, and removes it if it is dead.
async fn read_and_remove_if_dead<D: Directory>(
    directory: &D,
    name: &EntryName,
    now: BootTime,
    here: &ClockId,
) -> Result<EntryState> {
    let record = match directory.read_entry(name).await? {
        StoredEntry::Missing => return Ok(EntryState::Dead),
        StoredEntry::Damaged => return Ok(EntryState::Unknown),
        StoredEntry::Valid(record) => record,
    };
    let deadline = match &record.grant {
        Some(grant) => directory.read_deadline(grant).await?,
        None => None,
    };

    // An entry expires by the same rules as the record of a writer.
    let is_local = directory.is_local();
    let snapshot =
        Snapshot { generation: name.token, now, record: Ok(record), deadline, is_local, file: (), group: None };
    Ok(match snapshot.state(here) {
        LockState::Held(record, deadline) => EntryState::Live(Box::new(LiveEntry { record: record.clone(), deadline })),
        LockState::Free(_) => {
            directory.remove_entry(name).await;
            EntryState::Dead
        }
        LockState::Shared(..) | LockState::Unknown(_) => EntryState::Unknown,
    })
}

/// Returns the first live entry among `names`. Removes the dead entries that come before it.
pub(super) async fn first_live<D: Directory>(
    directory: &D,
    names: impl IntoIterator<Item = &EntryName>,
    now: BootTime,
    here: &ClockId,
) -> Result<Option<LiveEntry>> {
    for name in names {
        if let Some(entry) = read_if_live(directory, name, now, here).await? {
            return Ok(Some(entry));
        }
    }
    Ok(None)
}

/// Returns the entry `name` if it is live, and removes it if it is dead.
async fn read_if_live<D: Directory>(
    directory: &D,
    name: &EntryName,
    now: BootTime,
    here: &ClockId,
) -> Result<Option<LiveEntry>> {
    match read_and_remove_if_dead(directory, name, now, here).await? {
        EntryState::Live(entry) => return Ok(Some(*entry)),
        // A machine crash can leave an intent incomplete. Removing an intent is safe, because mutual exclusion depends
        // only on the readers' entries.
        EntryState::Unknown if !name.is_reader() => directory.remove_entry(name).await,
        EntryState::Unknown | EntryState::Dead => {}
    }
    Ok(None)
}

/// Reads the readers of the group lease in `snapshot`. See [`Snapshot::group`] for when this returns `None`.
pub(super) async fn read_group<D: Directory>(
    directory: &D,
    snapshot: &Snapshot<D::File>,
    here: &ClockId,
) -> Result<Option<ReaderGroup>> {
    let Ok(record) = &snapshot.record else { return Ok(None) };
    let Some(lease) = GroupLease::from_record(record, snapshot.now, here) else { return Ok(None) };
    let mut entries = directory.list_entries().await?;
    // Ignore entries with a token above the snapshot's generation. When the snapshot was taken, such a reader had not
    // linked its generation, so the caller can still win that generation.
    entries.retain(|name| name.token <= snapshot.generation);

    let mut has_unknown_member = false;
    for name in entries.iter().filter(|name| name.is_reader()) {
        let is_member = lease.includes(name.token);
        match read_and_remove_if_dead(directory, name, snapshot.now, here).await? {
            EntryState::Live(first) if is_member => {
                return Ok(Some(ReaderGroup { lease, entries, first: Some(*first) }));
            }
            EntryState::Unknown if is_member => has_unknown_member = true,
            EntryState::Unknown => directory.remove_entry(name).await,
            EntryState::Live(_) | EntryState::Dead => {}
        }
    }
    if has_unknown_member {
        return Ok(None);
    }
    Ok(Some(ReaderGroup { lease, entries, first: None }))
}

impl ReaderGroup {
    /// Returns the readers' entries that the group lease includes. Each of these readers holds the lock as long as its
    /// entry is live.
    pub(super) fn members(&self) -> impl Iterator<Item = &EntryName> {
        self.entries.iter().filter(|name| name.is_reader() && self.lease.includes(name.token))
    }
}

/// Returns the grant of the reader `owner`, if it holds the lock.
pub(crate) async fn find_reader<D: Directory>(
    directory: &D,
    snapshot: &Snapshot<D::File>,
    owner: OwnerId,
    here: &ClockId,
) -> Result<Option<LiveEntry>> {
    let LockState::Shared(group, first) = snapshot.state(here) else { return Ok(None) };
    if first.record.is_granted_to(owner) {
        return Ok(Some(first.clone()));
    }
    let own_entries = group.members().filter(|name| name.subject == Subject::Grant(owner));
    first_live(directory, own_entries, snapshot.now, here).await
}

/// Returns up to `limit` readers that hold the lock, in the order of their tokens.
///
/// Unconfirmed entries are omitted. Such an entry does block writers, but its reader may lose the race for its token to
/// another reader.
pub(crate) async fn holders<D: Directory>(
    directory: &D,
    group: &ReaderGroup,
    limit: usize,
    now: BootTime,
    here: &ClockId,
) -> Result<Vec<LiveEntry>> {
    let mut readers = Vec::new();
    for name in group.members() {
        if let Some(reader) = read_if_live(directory, name, now, here).await?
            && reader.record.is_confirmed
        {
            readers.push(reader);
        }
        if readers.len() == limit {
            break;
        }
    }
    Ok(readers)
}

/// Ends the grant or intent `subject` by removing its deadline, and then removes its entries. Removing an entry wakes
/// the watches, so the deadline has to be gone by then.
pub(super) async fn end<D: Directory>(directory: &D, subject: Subject) -> Result<()> {
    directory.remove_deadline(subject).await;
    for name in directory.list_entries().await?.iter().filter(|name| name.subject == subject) {
        directory.remove_entry(name).await;
    }
    Ok(())
}
