//! Lists locks in pages, in the order of their names.
//!
//! Names and keys sort differently, because a key has a tab for each slash in the name, and a slash after the name.
//! Consider names that share their first characters, the stem. The table shows how these names, and how their keys, are
//! ordered by what follows the stem in the name:
//!
//! | | first | second | third | last |
//! | --- | --- | --- | --- | --- |
//! | order of names | the end of the name | space to `.` | a slash | `0` and above |
//! | order of keys | a slash | space to `.` | the end of the name | `0` and above |
use std::collections::BTreeMap;
use std::mem;
use std::ops::Range;
use std::time::Duration;

use etcd_client::GetOptions;
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use lock_core::{Holder, LockName, Page, Result, report_progress};
use lock_net::TooLarge;
use tokio::time::Instant;

use crate::inspect::{CONCURRENT_READS, holder};
use crate::keys::{Entry, Keys};
use crate::store::Store;

/// The maximum number of locks in a page.
const PAGE_NAMES: usize = 1000;

/// How long the leases of a page's locks are read. After that the page ends early, to stay within the caller's timeout
/// on a slow network.
const PAGE_TIME: Duration = Duration::from_secs(1);

/// This many keys fit in a response even if each has the largest value that etcd accepts by default.
const FEW_KEYS: i64 = 16;

type KeyRange = Range<Vec<u8>>;

/// Returns a page of the locks whose names begin with `prefix`, in the order of their names.
pub(crate) async fn list(store: &Store, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
    let mut ranges = vec![with_prefix(&store.keys, prefix)];
    if let Some(after) = after {
        ranges = split(&store.keys, ranges, after).after;
    }
    let found = first_locks(store, ranges).await?;
    let count = found.len();

    // The page ends at the deadline, but always includes the first lock, so that a listing makes progress.
    let deadline = Instant::now() + PAGE_TIME;
    let in_time = found.into_iter().enumerate().take_while(|(index, _)| *index == 0 || Instant::now() < deadline);
    let holders = stream::iter(in_time).map(|(_, (name, entry))| holder(&store.cluster, name, entry));
    let mut page = Page::<Holder>::last(holders.buffered(CONCURRENT_READS).try_collect().await?);

    let may_have_more = count == PAGE_NAMES || page.items.len() < count;
    if may_have_more {
        page.next = page.items.last().map(|holder| holder.name.clone());
    }
    Ok(page)
}

/// Returns the [`PAGE_NAMES`] lowest names in these ranges, each with the first entry of its queue.
async fn first_locks(store: &Store, mut unread: Vec<KeyRange>) -> Result<BTreeMap<LockName, Entry>> {
    let mut found = BTreeMap::new();
    let mut limit = 2 * PAGE_NAMES as i64;
    let mut too_large = Vec::new();
    while !unread.is_empty() {
        let ranges = mem::take(&mut unread);
        let chunks = match try_join_all(ranges.iter().map(|range| read(store, range.clone(), limit))).await {
            // If the same ranges are too large again, they start with a queue that fits in no response.
            Err(error) if error.has_marker::<TooLarge>() && ranges != too_large => {
                too_large.clone_from(&ranges);
                unread = ranges;
                limit = FEW_KEYS;
                continue;
            }
            chunks => chunks?,
        };
        for mut chunk in chunks {
            found.append(&mut chunk.locks);
            unread.extend(chunk.unread);
        }
        // Once the page is full, only names up to its last one still matter.
        if let Some(last) = found.keys().nth(PAGE_NAMES - 1).cloned() {
            found.retain(|name, _| *name <= last);
            unread = split(&store.keys, unread, &last).up_to;
        }
        // Double the limit, so that even long queues and unrelated data need only a few round trips.
        limit *= 2;
        report_progress();
    }
    Ok(found)
}

/// The result of reading the start of a key range.
struct Chunk {
    /// The first entry of each queue that was read completely.
    locks: BTreeMap<LockName, Entry>,
    /// The rest of the range.
    unread: Option<KeyRange>,
}

/// Reads up to `limit` keys.
async fn read(store: &Store, range: KeyRange, limit: i64) -> Result<Chunk> {
    let response = store.get(&range.start, &GetOptions::new().with_range(&*range.end).with_limit(limit)).await?;
    let mut locks = BTreeMap::<LockName, Entry>::new();
    for (name, entry) in response.kvs().iter().filter_map(|kv| store.keys.entry(kv)) {
        if locks.get(&name).is_none_or(|earlier| entry.revision < earlier.revision) {
            locks.insert(name, entry);
        }
    }

    let mut next_key = match response.kvs().last() {
        Some(last) if response.more() => last.key().to_vec(),
        _ => return Ok(Chunk { locks, unread: None }),
    };
    // If the read ended within a queue, the next read starts at the beginning of that queue. Combining parts of a queue
    // that were read at different revisions could show a waiter as the holder.
    let partial = locks.keys().find(|name| next_key.starts_with(store.keys.queue(name).as_bytes())).cloned();
    if let Some(partial) = partial {
        locks.remove(&partial);
        next_key = store.keys.queue(&partial).into_bytes();
    }
    Ok(Chunk { locks, unread: Some(next_key..range.end) })
}

/// Returns the range of the keys of all locks whose names begin with `prefix`.
fn with_prefix(keys: &Keys, prefix: &str) -> KeyRange {
    let stem = keys.name_prefix(prefix);
    // The start has a zero byte appended, because the stem may be empty and etcd rejects an empty key. The end is above
    // every key with this stem, because UTF-8 has no byte 0xff.
    append(&stem, 0)..append(&stem, 0xff)
}

fn append(stem: &str, byte: u8) -> Vec<u8> {
    [stem.as_bytes(), &[byte]].concat()
}

/// The key ranges on the two sides of a name.
#[derive(Default)]
struct Sides {
    /// The keys of the name itself and of all earlier names.
    up_to: Vec<KeyRange>,
    after: Vec<KeyRange>,
}

/// Splits `ranges` at `name`.
fn split(keys: &Keys, ranges: Vec<KeyRange>, name: &LockName) -> Sides {
    let boundaries = boundaries(keys, name.as_str());
    let mut sides = Sides::default();
    for Range { mut start, end } in ranges {
        // The side changes at each boundary.
        let mut is_after = false;
        for boundary in boundaries.iter().chain([&end]) {
            let part_end = boundary.min(&end);
            if start < *part_end {
                let side = if is_after { &mut sides.after } else { &mut sides.up_to };
                side.push(start..part_end.clone());
                start = part_end.clone();
            }
            is_after = !is_after;
        }
    }
    sides
}

/// Returns the sorted keys at which the side changes. A scan in key order starts among the names up to `name`, reaches
/// names after `name` at the first boundary, returns to names up to `name` at the second, and so on.
fn boundaries(keys: &Keys, name: &str) -> Vec<Vec<u8>> {
    // Each constant is a range of the byte that follows a stem in a key. This range selects the keys of the names that
    // continue the stem with a slash, which is stored as a tab.
    const SLASH: Range<u8> = b'\t'..b'\n';
    // This range selects the keys of the lock whose name is the stem itself.
    const OWN_QUEUE: Range<u8> = b'/'..b'0';

    let mut boundaries = Vec::new();
    let mut add = |stem: &str, bytes: &[u8]| {
        let stem = keys.name_prefix(stem);
        boundaries.extend(bytes.iter().map(|byte| append(&stem, *byte)));
    };
    for (index, next) in name.char_indices() {
        let stem = &name[..index];
        if next == '/' {
            // Two groups sort before `name` by name, but after it by key: the names that continue the stem with a
            // character below the slash, and the stem itself.
            add(stem, &[SLASH.end, OWN_QUEUE.end]);
        } else if next < '/' {
            // The names that continue the stem with a slash sort after `name` by name, but before it by key. The stem
            // itself sorts before `name` by name, but after it by key.
            add(stem, &[SLASH.start, SLASH.end, OWN_QUEUE.start, OWN_QUEUE.end]);
        }
    }
    // All keys that begin with the whole name belong to later names, except for the lock's own queue.
    add(name, &[SLASH.start, OWN_QUEUE.start, OWN_QUEUE.end]);
    boundaries.sort_unstable();
    boundaries
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns all valid names of up to three characters, built from the slash and from characters that sort on either
    /// side of it.
    fn short_names() -> Vec<LockName> {
        let parts = ["", " ", ".", "/", "0", "é"];
        let mut names = Vec::new();
        for first in parts {
            for second in parts {
                for third in parts {
                    names.extend(LockName::new([first, second, third].concat()).ok());
                }
            }
        }
        names
    }

    #[test]
    fn each_key_is_on_the_side_of_its_name() {
        let names = short_names();
        for keys in ["lock/", ""].map(Keys::new) {
            for pivot in &names {
                let sides = split(&keys, vec![with_prefix(&keys, "")], pivot);
                for name in &names {
                    let key = (keys.queue(name) + "1f").into_bytes();
                    let count = |side: &[KeyRange]| side.iter().filter(|range| range.contains(&key)).count();
                    let expected = if name <= pivot { [1, 0] } else { [0, 1] };
                    assert_eq!([count(&sides.up_to), count(&sides.after)], expected, "{name:?} and {pivot:?}");
                }
            }
        }
    }
}
