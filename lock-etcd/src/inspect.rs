use std::collections::BTreeMap;
use std::time::Duration;

use etcd_client::GetOptions;
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use lock_core::{Holder, LockName, Page, Result, report_progress};
use tokio::time::Instant;

use crate::EtcdBackend;
use crate::keys::Entry;
use crate::list::{self, KeyRange};

/// How many leases are looked at together.
const AT_ONCE: usize = 32;

/// The maximum number of locks in a page.
const PAGE_NAMES: usize = 1000;

/// How long a page reads leases before it ends early, to stay within the caller's timeout on a slow network.
const PAGE_TIME: Duration = Duration::from_secs(1);

pub(crate) async fn inspect(etcd: &EtcdBackend, name: &LockName) -> Result<Option<Holder>> {
    match etcd.queue(name).await?.0.into_iter().next() {
        Some(first) => etcd.holder(name.clone(), first).await.map(Some),
        None => Ok(None),
    }
}

pub(crate) async fn holders(etcd: &EtcdBackend, name: &LockName) -> Result<Vec<Holder>> {
    let holders = stream::iter(etcd.holding_entries(name).await?).map(|entry| etcd.holder(name.clone(), entry));
    holders.buffered(AT_ONCE).inspect(|_| report_progress()).try_collect().await
}

pub(crate) async fn queued_claims(etcd: &EtcdBackend, name: &LockName) -> Result<Vec<Holder>> {
    Ok(etcd.queue(name).await?.0.iter().map(|entry| describe(name.clone(), entry)).collect())
}

fn describe(name: LockName, entry: &Entry) -> Holder {
    let claim = Holder::new(name, &*entry.owner).with_mode(entry.mode);
    match entry.about.parse() {
        Ok(about) => claim.with_about(&about),
        Err(_) => claim,
    }
}

/// Returns a page of the locks whose names begin with `prefix`, in the order of their names.
pub(crate) async fn list(etcd: &EtcdBackend, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
    let mut ranges = vec![list::with_prefix(&etcd.keys, prefix)];
    if let Some(after) = after {
        [_, ranges] = list::split(&etcd.keys, ranges, after);
    }
    let found = first_locks(etcd, ranges).await?;
    let count = found.len();
    let deadline = Instant::now() + PAGE_TIME;
    let in_time = found.into_iter().enumerate().take_while(|(index, _)| *index == 0 || Instant::now() < deadline);
    let holders = stream::iter(in_time).map(|(_, (name, entry))| etcd.holder(name, entry));
    let mut page = Page::<Holder>::last(holders.buffered(AT_ONCE).try_collect().await?);
    if count == PAGE_NAMES || page.items.len() < count {
        page.next = page.items.last().map(|holder| holder.name.clone());
    }
    Ok(page)
}

/// Returns the [`PAGE_NAMES`] lowest names in these ranges, each with the first entry of its queue.
async fn first_locks(etcd: &EtcdBackend, mut unread: Vec<KeyRange>) -> Result<BTreeMap<LockName, Entry>> {
    let mut found = BTreeMap::new();
    let mut limit = 2 * PAGE_NAMES as i64;
    while !unread.is_empty() {
        for (mut locks, rest) in try_join_all(unread.drain(..).map(|range| read(etcd, range, limit))).await? {
            found.append(&mut locks);
            unread.extend(rest);
        }
        if let Some(last) = found.keys().nth(PAGE_NAMES - 1).cloned() {
            found.retain(|name, _| *name <= last);
            [unread, _] = list::split(&etcd.keys, unread, &last);
        }
        // Long queues and other data then take few round trips.
        limit *= 2;
    }
    Ok(found)
}

/// Reads up to `limit` keys. Returns the first entry of each queue that was read whole, and the range that is left.
async fn read(
    etcd: &EtcdBackend,
    range: KeyRange,
    limit: i64,
) -> Result<(BTreeMap<LockName, Entry>, Option<KeyRange>)> {
    let response = etcd.get(&range.start, GetOptions::new().with_range(&*range.end).with_limit(limit)).await?;
    let mut first = BTreeMap::<LockName, Entry>::new();
    for (name, entry) in response.kvs().iter().filter_map(|kv| etcd.keys.entry(kv)) {
        if first.get(&name).is_none_or(|earlier| entry.revision < earlier.revision) {
            first.insert(name, entry);
        }
    }
    let Some(last) = response.kvs().last().filter(|_| response.more()) else { return Ok((first, None)) };
    let mut start = last.key().to_vec();
    // Parts of a queue that were read at different revisions could show a waiter as the holder.
    if let Some(partial) = first.keys().find(|name| start.starts_with(etcd.keys.queue(name).as_bytes())).cloned() {
        first.remove(&partial);
        start = etcd.keys.queue(&partial).into_bytes();
    }
    Ok((first, Some(start..range.end)))
}

/// Who has what.
impl EtcdBackend {
    async fn holder(&self, name: LockName, entry: Entry) -> Result<Holder> {
        let mut holder = describe(name, &entry).with_token(entry.token()?);
        holder.remaining = self.look_at_lease(entry.lease).await?.map(|(_, left)| left).or(Some(Duration::ZERO));
        Ok(holder)
    }
}
