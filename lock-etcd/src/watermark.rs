//! Stores each watermark as a key without a lease.
//!
//! Each write is conditional on the revision or the value that was read, so a delayed or resent write never lowers a
//! watermark.
use std::collections::HashMap;
use std::sync::Mutex;

use etcd_client::{Compare, CompareOp, GetOptions, KeyValue, Txn, TxnOp};
use lock_core::internal::{lock, parse_watermark};
use lock_core::{Error, LockName, Page, Result};

use crate::cluster::HEDGE_DELAY;
use crate::store::Store;

const PAGE_SIZE: i64 = 1000;

/// How many values a client remembers.
const MAX_REMEMBERED: usize = 4096;

/// The last value that this client has seen of each watermark. If a watermark still has that value, raising it takes
/// one request instead of two.
#[derive(Default)]
pub(crate) struct LastValues {
    by_name: Mutex<HashMap<LockName, u64>>,
}

impl LastValues {
    fn get(&self, name: &LockName) -> Option<u64> {
        lock(&self.by_name).get(name).copied()
    }

    fn insert(&self, name: &LockName, value: u64) {
        let mut values = lock(&self.by_name);
        if values.len() == MAX_REMEMBERED {
            values.clear();
        }
        values.insert(name.clone(), value);
    }
}

pub(crate) async fn raise(store: &Store, last_values: &LastValues, name: &LockName, to: u64) -> Result<u64> {
    let value = match last_values.get(name) {
        // The value 0 stands for a missing key, which cannot be compared by value.
        Some(last) if last != 0 && last < to => replace(store, name, last, to).await?,
        _ => read_and_raise(store, name, to).await?,
    };
    last_values.insert(name, value);
    Ok(value)
}

/// Raises a watermark that probably has the value `last`.
async fn replace(store: &Store, name: &LockName, last: u64, to: u64) -> Result<u64> {
    let key = store.keys.watermark(name);
    let is_unchanged = Compare::value(key.as_str(), CompareOp::Equal, last.to_string());
    if write_if(store, is_unchanged, TxnOp::put(key.as_str(), to.to_string(), None)).await? {
        return Ok(to);
    }
    read_and_raise(store, name, to).await.map_err(Error::with_possible_effect)
}

async fn read_and_raise(store: &Store, name: &LockName, to: u64) -> Result<u64> {
    let key = store.keys.watermark(name);
    let mut stored = store.get_one(&key).await?;
    loop {
        let value = match &stored {
            Some(stored) => parse_watermark(name, stored.value())?,
            None => 0,
        };
        if value >= to {
            return Ok(value);
        }
        let revision = stored.map_or(0, |stored| stored.mod_revision());
        if write(store, &key, revision, TxnOp::put(key.as_str(), to.to_string(), None)).await? {
            return Ok(to);
        }
        // The write has lost to another one, which may be an earlier copy of the same request. So if this read fails,
        // the call may still have had an effect.
        stored = store.get_one(&key).await.map_err(Error::with_possible_effect)?;
    }
}

pub(crate) async fn clear(store: &Store, name: &LockName) -> Result<()> {
    let key = store.keys.watermark(name);
    while let Some(stored) = store.get_one(&key).await? {
        if write(store, &key, stored.mod_revision(), TxnOp::delete(key.as_str(), None)).await? {
            break;
        }
    }
    Ok(())
}

pub(crate) async fn list(store: &Store, after: Option<&LockName>) -> Result<Page<LockName>> {
    let prefix = store.keys.watermarks();
    // Appending a zero byte gives the lowest key that sorts after the key of `after`.
    let start = format!("{prefix}{}\0", after.map_or("", LockName::as_str));
    // The end of the range is above every watermark's key, because UTF-8 has no byte 0xff.
    let options = GetOptions::new().with_range([prefix.as_bytes(), &[0xff]].concat());
    let response = store.get(start.as_bytes(), &options.with_keys_only().with_limit(PAGE_SIZE)).await?;

    let name = |stored: &KeyValue| LockName::new(stored.key_str().ok()?.strip_prefix(&prefix)?).ok();
    let mut page = Page::last(Vec::from_iter(response.kvs().iter().filter_map(name)));
    if response.more() {
        page.next = page.items.last().cloned();
    }
    Ok(page)
}

/// Applies `operation` if the key was last modified at `revision`, which is 0 for a missing key.
async fn write(store: &Store, key: &str, revision: i64, operation: TxnOp) -> Result<bool> {
    write_if(store, Compare::mod_revision(key, CompareOp::Equal, revision), operation).await
}

/// Applies `operation` if `condition` holds, and returns whether it did.
async fn write_if(store: &Store, condition: Compare, operation: TxnOp) -> Result<bool> {
    let transaction = Txn::new().when([condition]).and_then([operation]);
    Ok(store.transact(transaction, HEDGE_DELAY).await?.is_some_and(|response| response.value.succeeded()))
}
