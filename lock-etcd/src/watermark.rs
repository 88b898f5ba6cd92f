//! Stores each watermark as a key without a lease.
//!
//! Each write requires the revision that was read, so a delayed or resent one has no effect.
use etcd_client::{Compare, CompareOp, GetOptions, KeyValue, Txn, TxnOp};
use lock_core::internal::parse_watermark;
use lock_core::{Error, LockName, Page, Result};

use crate::EtcdBackend;
use crate::cluster::hedging::HEDGE_DELAY;

const PAGE_SIZE: i64 = 1000;

pub(crate) async fn raise(etcd: &EtcdBackend, name: &LockName, to: u64) -> Result<u64> {
    let key = etcd.keys.watermark(name);
    let mut stored = read(etcd, &key).await?;
    loop {
        let value = stored.as_ref().map_or(Ok(0), |stored| parse_watermark(name, stored.value()))?;
        if value >= to {
            return Ok(value);
        }
        let revision = stored.map_or(0, |stored| stored.mod_revision());
        if write(etcd, &key, revision, TxnOp::put(key.as_str(), to.to_string(), None)).await? {
            return Ok(to);
        }
        // The conflict may be with an earlier copy of this write.
        stored = read(etcd, &key).await.map_err(Error::with_possible_effect)?;
    }
}

pub(crate) async fn clear(etcd: &EtcdBackend, name: &LockName) -> Result<()> {
    let key = etcd.keys.watermark(name);
    while let Some(stored) = read(etcd, &key).await? {
        if write(etcd, &key, stored.mod_revision(), TxnOp::delete(key.as_str(), None)).await? {
            break;
        }
    }
    Ok(())
}

pub(crate) async fn list(etcd: &EtcdBackend, after: Option<&LockName>) -> Result<Page<LockName>> {
    let prefix = etcd.keys.watermarks();
    let start = format!("{prefix}{}\0", after.map_or("", LockName::as_str));
    // UTF-8 has no byte 0xff.
    let options = GetOptions::new().with_range([prefix.as_bytes(), &[0xff]].concat());
    let response = etcd.get(&start, options.with_keys_only().with_limit(PAGE_SIZE)).await?;
    let name = |stored: &KeyValue| LockName::new(stored.key_str().ok()?.strip_prefix(&prefix)?).ok();
    let mut page = Page::last(Vec::from_iter(response.kvs().iter().filter_map(name)));
    page.next = page.items.last().filter(|_| response.more()).cloned();
    Ok(page)
}

async fn read(etcd: &EtcdBackend, key: &str) -> Result<Option<KeyValue>> {
    Ok(etcd.get(&key, GetOptions::new()).await?.take_kvs().pop())
}

/// Applies `operation` if the key was last modified at `revision`, which is 0 for a missing key.
async fn write(etcd: &EtcdBackend, key: &str, revision: i64, operation: TxnOp) -> Result<bool> {
    let transaction = Txn::new().when([Compare::mod_revision(key, CompareOp::Equal, revision)]).and_then([operation]);
    Ok(etcd.transact(transaction, HEDGE_DELAY).await?.is_some_and(|response| response.value.succeeded()))
}
