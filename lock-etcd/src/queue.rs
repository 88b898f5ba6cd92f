//! Reads a lock's queue, which consists of its keys in the order of their creation.
use etcd_client::{GetOptions, GetResponse, ResponseHeader, SortOrder, SortTarget};
use lock_core::{Claim, LockName, Mode, Result};

use crate::keys::{Entry, Keys};
use crate::store::Store;

/// The last conflicting entry ahead of a claim. The claim cannot acquire the lock before this key is deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Predecessor {
    pub(crate) owner: String,
    pub(crate) revision: i64,
}

impl Predecessor {
    /// Returns the predecessor of a claim in `mode`, given the entries ahead of it from the last to the first.
    pub(crate) fn among(mut ahead: impl Iterator<Item = Entry>, mode: Mode) -> Option<Self> {
        let entry = ahead.find(|entry| entry.mode.conflicts_with(mode))?;
        Some(Self { owner: entry.owner, revision: entry.revision })
    }
}

/// What one read shows of the keys ahead of a claim.
pub(crate) enum Ahead {
    NoConflict,
    Conflict(Predecessor),
    /// The last key is unrelated data with the same prefix. The caller has to read the whole queue to find the
    /// predecessor.
    OtherData,
}

impl Ahead {
    /// Returns the options for reading a queue from its end. A writer needs only the last key, whereas a reader needs
    /// all keys.
    ///
    /// For such a read, the server scans all keys that the queue has had since the last compaction. So each request
    /// contains only one such read.
    pub(crate) fn options(claim: &Claim) -> GetOptions {
        let options = sorted(SortOrder::Descend);
        if claim.mode == Mode::Shared { options } else { options.with_limit(1) }
    }

    pub(crate) fn parse(keys: &Keys, claim: &Claim, response: &GetResponse) -> Self {
        match Predecessor::among(entries(keys, response), claim.mode) {
            Some(predecessor) => Self::Conflict(predecessor),
            None if claim.mode == Mode::Shared || response.kvs().is_empty() => Self::NoConflict,
            None => Self::OtherData,
        }
    }
}

/// All entries of a lock's queue in order, and the revision at which they were read.
pub(crate) struct Snapshot {
    pub(crate) entries: Vec<Entry>,
    pub(crate) revision: i64,
}

pub(crate) async fn read(store: &Store, name: &LockName) -> Result<Snapshot> {
    let response = store.get(store.keys.queue(name).as_bytes(), &sorted(SortOrder::Ascend)).await?;
    Ok(Snapshot {
        entries: entries(&store.keys, &response).collect(),
        revision: response.header().map_or(0, ResponseHeader::revision),
    })
}

pub(crate) async fn first(store: &Store, name: &LockName) -> Result<Option<Entry>> {
    Ok(read(store, name).await?.entries.into_iter().next())
}

/// Returns the entries that hold a lock: the first in its queue, and if that is a reader, the readers that follow it.
pub(crate) async fn holders(store: &Store, name: &LockName) -> Result<Vec<Entry>> {
    let mut entries = read(store, name).await?.entries;
    let leading_readers = entries.iter().take_while(|entry| entry.mode == Mode::Shared).count();
    entries.truncate(leading_readers.max(1));
    Ok(entries)
}

fn entries(keys: &Keys, response: &GetResponse) -> impl Iterator<Item = Entry> {
    response.kvs().iter().filter_map(|kv| keys.entry(kv)).map(|(_, entry)| entry)
}

fn sorted(order: SortOrder) -> GetOptions {
    GetOptions::new().with_sort(SortTarget::Create, order).with_prefix()
}
