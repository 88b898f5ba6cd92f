//! Maps the order of lock names to ranges of keys.
//!
//! Names and keys sort differently, because a key has a tab for each slash in the name, and a slash after the name.
//! After a common stem, the next character sorts like this:
//!
//! | | first | second | third | last |
//! | --- | --- | --- | --- | --- |
//! | names | the end | space to `.` | a slash | `0` and above |
//! | keys | a slash | space to `.` | the end | `0` and above |
use std::ops::Range;

use lock_core::LockName;

use crate::keys::Keys;

pub(crate) type KeyRange = Range<Vec<u8>>;

/// Returns the range of the keys of all locks whose names begin with `prefix`.
pub(crate) fn with_prefix(keys: &Keys, prefix: &str) -> KeyRange {
    let start = keys.name_prefix(prefix).into_bytes();
    // UTF-8 has no byte 0xff, and etcd rejects an empty key.
    [&start[..], &[0]].concat()..[&start[..], &[0xff]].concat()
}

/// Splits `ranges` into those of the names up to and including `name`, and those of the names after it.
pub(crate) fn split(keys: &Keys, ranges: Vec<KeyRange>, name: &LockName) -> [Vec<KeyRange>; 2] {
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
