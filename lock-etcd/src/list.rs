//! Lists locks in pages, in the order of their names.
//!
//! Names and keys sort differently, because a key has a tab for each slash in the name, and a slash after the name.
//! After a common stem, the next character sorts like this:
//!
//! | | first | second | third | last |
//! | --- | --- | --- | --- | --- |
//! | names | the end | space to `.` | a slash | `0` and above |
//! | keys | a slash | space to `.` | the end | `0` and above |
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use etcd_client::GetOptions;
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use lock_core::{Holder, LockName, Page, Result};
use tokio::time::Instant;

use crate::inspect::{CONCURRENT_READS, holder};
use crate::keys::{Entry, Keys};
use crate::store::Store;

/// The maximum number of locks in a page.
const PAGE_NAMES: usize = 1000;

/// How long a page reads leases before it ends early, to stay within the caller's timeout on a slow network.
const PAGE_TIME: Duration = Duration::from_secs(1);

type KeyRange = Range<Vec<u8>>;

/// Returns a page of the locks whose names begin with `prefix`, in the order of their names.
pub(crate) async fn list(store: &Store, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
    let mut ranges = vec![with_prefix(&store.keys, prefix)];
    if let Some(after) = after {
        [_, ranges] = split(&store.keys, ranges, after);
    }
    let found = first_locks(store, ranges).await?;
    let count = found.len();
    let deadline = Instant::now() + PAGE_TIME;
    let in_time = found.into_iter().enumerate().take_while(|(index, _)| *index == 0 || Instant::now() < deadline);
    let holders = stream::iter(in_time).map(|(_, (name, entry))| holder(&store.cluster, name, entry));
    let mut page = Page::<Holder>::last(holders.buffered(CONCURRENT_READS).try_collect().await?);
    if count == PAGE_NAMES || page.items.len() < count {
        page.next = page.items.last().map(|holder| holder.name.clone());
    }
    Ok(page)
}

/// Returns the [`PAGE_NAMES`] lowest names in these ranges, each with the first entry of its queue.
async fn first_locks(store: &Store, mut unread: Vec<KeyRange>) -> Result<BTreeMap<LockName, Entry>> {
    let mut found = BTreeMap::new();
    let mut limit = 2 * PAGE_NAMES as i64;
    while !unread.is_empty() {
        for (mut locks, rest) in try_join_all(unread.drain(..).map(|range| read(store, range, limit))).await? {
            found.append(&mut locks);
            unread.extend(rest);
        }
        if let Some(last) = found.keys().nth(PAGE_NAMES - 1).cloned() {
            found.retain(|name, _| *name <= last);
            [unread, _] = split(&store.keys, unread, &last);
        }
        // Long queues and other data then take few round trips.
        limit *= 2;
    }
    Ok(found)
}

/// Reads up to `limit` keys. Returns the first entry of each queue that was read whole, and the range that is left.
async fn read(store: &Store, range: KeyRange, limit: i64) -> Result<(BTreeMap<LockName, Entry>, Option<KeyRange>)> {
    let response = store.get(&range.start, &GetOptions::new().with_range(&*range.end).with_limit(limit)).await?;
    let mut first = BTreeMap::<LockName, Entry>::new();
    for (name, entry) in response.kvs().iter().filter_map(|kv| store.keys.entry(kv)) {
        if first.get(&name).is_none_or(|earlier| entry.revision < earlier.revision) {
            first.insert(name, entry);
        }
    }
    let Some(last) = response.kvs().last().filter(|_| response.more()) else { return Ok((first, None)) };
    let mut start = last.key().to_vec();
    // Parts of a queue that were read at different revisions could show a waiter as the holder.
    if let Some(partial) = first.keys().find(|name| start.starts_with(store.keys.queue(name).as_bytes())).cloned() {
        first.remove(&partial);
        start = store.keys.queue(&partial).into_bytes();
    }
    Ok((first, Some(start..range.end)))
}

/// Returns the range of the keys of all locks whose names begin with `prefix`.
fn with_prefix(keys: &Keys, prefix: &str) -> KeyRange {
    let start = keys.name_prefix(prefix).into_bytes();
    // UTF-8 has no byte 0xff, and etcd rejects an empty key.
    [&start[..], &[0]].concat()..[&start[..], &[0xff]].concat()
}

/// Splits `ranges` into those of the names up to and including `name`, and those of the names after it.
fn split(keys: &Keys, ranges: Vec<KeyRange>, name: &LockName) -> [Vec<KeyRange>; 2] {
    let boundaries = boundaries(keys, name.as_str());
    let mut sides = [Vec::new(), Vec::new()];
    for Range { mut start, end } in ranges {
        for (index, boundary) in boundaries.iter().chain([&end]).enumerate() {
            let boundary = boundary.min(&end);
            if start < *boundary {
                sides[index % 2].push(start..boundary.clone());
                start = boundary.clone();
            }
        }
    }
    sides
}

/// Returns, in order, the keys at which a scan passes from names up to `name` to names after it, or back.
fn boundaries(keys: &Keys, name: &str) -> Vec<Vec<u8>> {
    let mut boundaries = Vec::new();
    for (index, next) in name.char_indices().map(|(index, next)| (index, Some(next))).chain([(name.len(), None)]) {
        let bytes: &[u8] = match next {
            // Of the keys with this stem, only the lock's own queue is not after it.
            None => b"\t/0",
            // The stem's own queue, and the characters below the slash, have earlier names but later keys.
            Some('/') => b"\n0",
            // A slash has later names but earlier keys. For the stem's own queue it is the reverse.
            Some(..'/') => b"\t\n/0",
            Some(_) => continue,
        };
        let stem = keys.name_prefix(&name[..index]);
        boundaries.extend(bytes.iter().map(|byte| [stem.as_bytes(), &[*byte]].concat()));
    }
    boundaries.sort_unstable();
    boundaries
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_is_on_the_side_of_its_name() {
        let parts = ["", " ", ".", "/", "0", "é"];
        let names = parts.map(|a| parts.map(|b| parts.map(|c| LockName::new([a, b, c].concat()))));
        let names = Vec::from_iter(names.into_iter().flatten().flatten().flatten());
        for keys in ["lock/", ""].map(Keys::new) {
            for pivot in &names {
                let sides = split(&keys, vec![with_prefix(&keys, "")], pivot);
                for name in &names {
                    let key = (keys.queue(name) + "1f").into_bytes();
                    let found = sides.each_ref().map(|side| side.iter().filter(|range| range.contains(&key)).count());
                    assert_eq!(found, if name <= pivot { [1, 0] } else { [0, 1] }, "{name:?} and {pivot:?}");
                }
            }
        }
    }
}
