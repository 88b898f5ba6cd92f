//! Reads a lock's queue, which consists of its keys in the order of their creation.
use etcd_client::{GetOptions, GetResponse, ResponseHeader, SortOrder, SortTarget, TxnOp};
use lock_core::{Claim, LockName, Mode, Result};

use crate::keys::{Entry, Keys};
use crate::store::Store;

/// The first entry in a lock's queue that is a claim's own, or conflicts with it.
pub(crate) enum Head {
    None,
    Claim(Entry),
    /// The first key is unrelated data with the same prefix, so only the whole queue shows the first claim.
    OtherData,
}

impl Head {
    /// Returns the operation that reads a claim's head. For a reader, it reads the whole queue.
    ///
    /// The server scans all keys that the queue has had since the last compaction, so a request does this only once.
    pub(crate) fn read(keys: &Keys, claim: &Claim) -> TxnOp {
        let options = if claim.mode == Mode::Shared { in_order() } else { in_order().with_limit(1) };
        TxnOp::get(keys.queue(&claim.name), Some(options))
    }

    pub(crate) fn parse(keys: &Keys, claim: &Claim, response: &GetResponse) -> Self {
        if claim.mode == Mode::Shared {
            let owner = claim.owner.to_string();
            let first = entries(keys, response).find(|it| it.mode.conflicts_with(claim.mode) || it.owner == owner);
            return first.map_or(Self::None, Self::Claim);
        }
        match response.kvs().first() {
            None => Self::None,
            Some(kv) => keys.entry(kv).map_or(Self::OtherData, |(_, entry)| Self::Claim(entry)),
        }
    }
}

/// Returns all entries of a lock's queue in order, and the revision at which they were read.
pub(crate) async fn read(store: &Store, name: &LockName) -> Result<(Vec<Entry>, i64)> {
    let response = store.get(store.keys.queue(name).as_bytes(), &in_order()).await?;
    Ok((entries(&store.keys, &response).collect(), response.header().map_or(0, ResponseHeader::revision)))
}

pub(crate) async fn first(store: &Store, name: &LockName) -> Result<Option<Entry>> {
    Ok(read(store, name).await?.0.into_iter().next())
}

/// Returns the entries that hold a lock: the first in its queue, and if that is a reader, the readers that follow it.
pub(crate) async fn holders(store: &Store, name: &LockName) -> Result<Vec<Entry>> {
    let (mut entries, _) = read(store, name).await?;
    entries.truncate(entries.iter().take_while(|entry| entry.mode == Mode::Shared).count().max(1));
    Ok(entries)
}

fn entries(keys: &Keys, response: &GetResponse) -> impl Iterator<Item = Entry> {
    response.kvs().iter().filter_map(|kv| keys.entry(kv)).map(|(_, entry)| entry)
}

fn in_order() -> GetOptions {
    GetOptions::new().with_sort(SortTarget::Create, SortOrder::Ascend).with_prefix()
}
