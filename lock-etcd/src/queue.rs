use etcd_client::{GetOptions, GetResponse, KeyValue, SortOrder, SortTarget, TxnOp};
use lock_core::{Claim, LockName, Mode, Result};

use crate::EtcdBackend;
use crate::cluster::hedging::HEDGE_DELAY;
use crate::keys::Entry;

/// The first entry in a lock's queue that is a claim's own, or conflicts with it.
#[derive(Debug)]
pub(crate) enum First {
    Empty,
    Claim(Entry),
    /// Somebody keeps other things under the same beginning, so the first claim has to be looked for.
    OtherData,
}

impl EtcdBackend {
    /// The part of a transaction that reads a claim's [`First`]. For a reader, that is the whole queue.
    ///
    /// The server goes through all keys that the queue has had since the last compaction, so once per request is
    /// enough.
    pub(crate) fn look_at_first(&self, claim: &Claim) -> TxnOp {
        let all = in_order().with_prefix();
        TxnOp::get(self.keys.queue(&claim.name), Some(if claim.mode == Mode::Shared { all } else { all.with_limit(1) }))
    }

    /// Reads the answer to that.
    pub(crate) fn first(&self, claim: &Claim, response: &GetResponse) -> First {
        if claim.mode == Mode::Shared {
            let owner = claim.owner.to_string();
            let mut entries = response.kvs().iter().filter_map(|kv| self.entry(kv));
            let first = entries.find(|entry| entry.mode.conflicts_with(claim.mode) || entry.owner == owner);
            return first.map_or(First::Empty, First::Claim);
        }
        match response.kvs().first() {
            None => First::Empty,
            Some(kv) => self.entry(kv).map_or(First::OtherData, First::Claim),
        }
    }

    /// All entries in the queue of a lock, in order, and the revision at which that was so.
    pub(crate) async fn queue(&self, name: &LockName) -> Result<(Vec<Entry>, i64)> {
        let response = self.get(&self.keys.queue(name), in_order().with_prefix()).await?;
        let revision = response.header().map_or(0, etcd_client::ResponseHeader::revision);
        Ok((response.kvs().iter().filter_map(|kv| self.entry(kv)).collect(), revision))
    }

    /// Returns the entries that hold a lock: the first in its queue, and if that is a reader, those that follow it.
    pub(crate) async fn holding_entries(&self, name: &LockName) -> Result<Vec<Entry>> {
        let (mut entries, _) = self.queue(name).await?;
        entries.truncate(entries.iter().take_while(|entry| entry.mode == Mode::Shared).count().max(1));
        Ok(entries)
    }

    pub(crate) async fn get(&self, key: &impl AsRef<[u8]>, options: GetOptions) -> Result<GetResponse> {
        let key = key.as_ref();
        let response = self.cluster.request(HEDGE_DELAY, |connection| {
            let options = options.clone();
            // However many keys there are.
            let mut keys = connection.client.kv_client().max_decoding_message_size(usize::MAX);
            async move { keys.get(key, Some(options)).await }
        });
        Ok(response.await?.value)
    }

    pub(crate) fn entry(&self, kv: &KeyValue) -> Option<Entry> {
        self.keys.entry(kv).map(|(_, entry)| entry)
    }
}

fn in_order() -> GetOptions {
    GetOptions::new().with_sort(SortTarget::Create, SortOrder::Ascend)
}

/// The part of a transaction that reads one key. No read uses `keys_only`, with which etcd 3.7 omits the lease.
pub(crate) fn get_key(key: &str) -> TxnOp {
    TxnOp::get(key, None)
}
