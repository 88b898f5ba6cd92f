//! Reads a lock's queue, which consists of its keys in the order of their creation.
use etcd_client::{GetOptions, GetResponse, ResponseHeader, SortOrder, SortTarget};
use lock_core::{Claim, LockName, Mode, Result};

use crate::keys::{Entry, Keys};
use crate::store::Store;

/// A conflicting entry ahead of a claim. The claim cannot acquire the lock before this key is deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Predecessor {
    pub(crate) owner: String,
    pub(crate) revision: i64,
}

impl Predecessor {
    /// Returns the last entry that conflicts with `mode`, given the entries from the last to the first.
    pub(crate) fn among(mut ahead: impl Iterator<Item = Entry>, mode: Mode) -> Option<Self> {
        let entry = ahead.find(|entry| entry.mode.conflicts_with(mode))?;
        Some(Self { owner: entry.owner, revision: entry.revision })
    }
}

/// A writer with at most this many keys ahead watches the whole queue, and is granted the lock without another request.
/// It needs a few hand-offs to set up that watch. A higher number would send each deletion to more waiters.
pub(crate) const FEW: usize = 3;

/// What a refused claim waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Blocker {
    /// The deletion of this key. For a reader, that is the last writer ahead. For a writer, [`FEW`] keys are between.
    Key(Predecessor),
    /// The deletion of all keys ahead of a writer, of which there are at most [`FEW`].
    FewKeys,
}

impl Blocker {
    /// Returns the blocker of a claim in `mode`, given the entries ahead of it from the last to the first.
    pub(crate) fn among(ahead: impl Iterator<Item = Entry>, mode: Mode) -> Option<Self> {
        if mode == Mode::Shared {
            return Predecessor::among(ahead, mode).map(Self::Key);
        }
        let mut ahead = ahead.peekable();
        ahead.peek()?;
        Some(Predecessor::among(ahead.skip(FEW), mode).map_or(Self::FewKeys, Self::Key))
    }
}

/// What one read shows of the keys ahead of a claim.
pub(crate) enum Ahead {
    NoConflict,
    Conflict(Blocker),
    /// One of the last keys is unrelated data with the same prefix. The caller has to read the whole queue to find the
    /// blocker.
    OtherData,
}

impl Ahead {
    /// Returns the options for reading a queue from its end. A writer needs only the last keys, whereas a reader
    /// needs all keys.
    ///
    /// For such a read, the server scans all keys that the queue has had since the last compaction. So each request
    /// contains only one such read.
    pub(crate) fn options(claim: &Claim) -> GetOptions {
        let options = sorted(SortOrder::Descend);
        if claim.mode == Mode::Shared { options } else { options.with_limit(FEW as i64 + 1) }
    }

    pub(crate) fn parse(keys: &Keys, claim: &Claim, response: &GetResponse) -> Self {
        let ahead = Vec::from_iter(entries(keys, response));
        if claim.mode != Mode::Shared && ahead.len() < response.kvs().len() {
            return Self::OtherData;
        }
        Blocker::among(ahead.into_iter(), claim.mode).map_or(Self::NoConflict, Self::Conflict)
    }
}

/// The entries of a lock's queue in order, and the revision at which they were read.
pub(crate) struct Snapshot {
    pub(crate) entries: Vec<Entry>,
    pub(crate) revision: i64,
}

pub(crate) async fn read(store: &Store, name: &LockName) -> Result<Snapshot> {
    read_with(store, name, sorted(SortOrder::Ascend)).await
}

/// Reads the start of a queue, up to and including the key that the revision `created` has created.
pub(crate) async fn read_up_to(store: &Store, name: &LockName, created: i64) -> Result<Snapshot> {
    read_with(store, name, sorted(SortOrder::Ascend).with_max_create_revision(created)).await
}

async fn read_with(store: &Store, name: &LockName, options: GetOptions) -> Result<Snapshot> {
    let response = store.get(store.keys.queue(name).as_bytes(), &options).await?;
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
