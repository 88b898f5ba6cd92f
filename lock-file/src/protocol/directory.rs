//! The steps that the protocol is made of.

use std::time::Duration;

use lock_core::{BootTime, OwnerId, Result};

use super::entry_name::EntryName;
use super::generation::Generation;
use super::record::{Damage, Granted, Record};
use crate::liveness::life_file::{HolderLife, Subject};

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
    async fn begin(&self, subject: Subject, deadline: BootTime) -> Result<HolderLife>;

    /// Lets a grant of this process last until `deadline`; false when the kernel knows of none.
    async fn prolong(&self, subject: Subject, deadline: BootTime) -> Result<bool>;

    /// Ends what [`begin`](Self::begin) has started.
    async fn end(&self, subject: Subject);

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

    /// Returns the entries in order. One that is added or removed meanwhile may be missing.
    async fn list_entries(&self) -> Result<Vec<EntryName>>;

    /// Reads an entry, or returns `None` if it is gone.
    async fn read_entry(&self, name: &EntryName) -> Result<Option<Result<Record, Damage>>>;

    /// Stores a complete record as an entry for `subject`, under a name that is never used again.
    async fn add_entry(&self, subject: Subject, record: &Record) -> Result<EntryName>;

    /// Sets [`Record::lasts`] in a reader's entry, to show that the reader was granted its token.
    async fn confirm_entry(&self, name: &EntryName) -> Result<()>;

    /// Removes an entry, if possible.
    async fn remove_entry(&self, name: &EntryName);

    /// Waits up to `limit` before a call's next round, after it has lost `round` of them to other clients.
    fn back_off(&self, round: usize, limit: Duration);
}
