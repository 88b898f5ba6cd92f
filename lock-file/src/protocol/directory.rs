//! The file system operations that the protocol consists of.

use std::time::Duration;

use lock_core::{BootTime, OwnerId, Result};

use super::entry_name::EntryName;
use super::generation::Generation;
use super::record::{Damage, Record, StoredGrant};
use crate::liveness::life_file::{LifeSlot, Subject};

/// A record, and the open file from which it was read.
pub(crate) struct OpenRecord<F> {
    pub(crate) file: F,
    pub(crate) record: Result<Record, Damage>,
}

/// The result of reading an entry.
#[expect(clippy::large_enum_variant, reason = "nearly every entry is valid")]
pub(crate) enum StoredEntry {
    Missing,
    Damaged,
    Valid(Record),
}

/// Which directories to sync.
#[derive(Clone, Copy)]
pub(crate) enum SyncScope {
    /// The lock's directory, which makes the names of its records durable.
    Directory,
    /// The lock's directory and its parent. Syncing the parent makes the name of the lock's directory durable.
    DirectoryAndParent,
}

/// The directory of one lock: on disk, or in memory for the interleaving tests.
pub(crate) trait Directory {
    /// The open file of a record. While it is open, no other file can get its inode number, so `is_same_file` is
    /// reliable.
    type File;

    /// Returns whether the file system is known to belong to this machine alone.
    fn is_local(&self) -> bool {
        false
    }

    /// Returns the generations that have a record, in ascending order.
    async fn list(&self) -> Result<Vec<Generation>>;

    /// Reads the clock that all records refer to.
    async fn now(&self) -> BootTime;

    /// Reads a record, or returns `None` if it was removed.
    async fn open(&self, generation: Generation) -> Result<Option<OpenRecord<Self::File>>>;

    /// Atomically stores a record under the name of its generation. Returns `false` if the name is taken.
    async fn link(&self, record: &Record) -> Result<bool>;

    /// Publishes in this process's life file that `subject` lasts until `deadline`.
    async fn publish_deadline(&self, subject: Subject, deadline: BootTime) -> Result<LifeSlot>;

    /// Moves the published deadline of `subject`. Returns `false` if this process has published none.
    async fn extend_deadline(&self, subject: Subject, deadline: BootTime) -> Result<bool>;

    /// Removes the published deadline of `subject`, which ends the grant or intent.
    async fn remove_deadline(&self, subject: Subject);

    /// Returns the current deadline of a grant, or `None` if it was removed or its processes have exited.
    async fn read_deadline(&self, grant: &StoredGrant) -> Result<Option<BootTime>>;

    /// Returns whether the name of this generation still refers to `file`.
    async fn is_same_file(&self, generation: Generation, file: &Self::File) -> Result<bool>;

    /// Marks the record of this generation as free if `owner` holds it, and returns whether it did so.
    async fn mark_free(&self, generation: Generation, owner: OwnerId) -> Result<bool>;

    /// Syncs the directories in `scope` to disk.
    async fn sync(&self, scope: SyncScope) -> Result<()>;

    /// Syncs the directories in `scope`, and then sets [`Record::is_confirmed`] in this generation's record. After
    /// that, records whose tokens are in the range that this record has reserved need no sync.
    async fn reserve_tokens(&self, generation: Generation, scope: SyncScope) -> Result<()>;

    /// Removes a superseded record, if possible.
    async fn remove(&self, generation: Generation);

    /// Returns the names of the entries, sorted by token. An entry that is added or removed concurrently may be
    /// missing.
    async fn list_entries(&self) -> Result<Vec<EntryName>>;

    async fn read_entry(&self, name: &EntryName) -> Result<StoredEntry>;

    /// Stores a complete record as an entry for `subject`, under a name that is never used again.
    async fn add_entry(&self, subject: Subject, record: &Record) -> Result<EntryName>;

    /// Sets [`Record::is_confirmed`] in a reader's entry, to show that the reader was granted its token.
    async fn confirm_entry(&self, name: &EntryName) -> Result<()>;

    /// Removes an entry, if possible.
    async fn remove_entry(&self, name: &EntryName);

    /// Sleeps for up to `limit` before a retry. Round 0 is a call's first attempt, and is not delayed.
    fn back_off(&self, round: usize, limit: Duration);
}
