//! The hash slots of Redis Cluster.
use std::ops::RangeInclusive;

use crc::{CRC_16_XMODEM, Crc};
use lock_core::internal::Lazy;

/// The number of slots in every cluster.
pub(crate) const SLOTS: u16 = 16384;

static CRC: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);

/// For each slot, the smallest number whose decimal digits hash to it. This is a part of the stored format.
static TAGS: Lazy<Vec<u32>> = Lazy::new(|| {
    let mut tags = vec![None; SLOTS.into()];
    for number in 0..=LARGEST_TAG {
        let slot = hash(&[&number.to_string()]);
        tags[usize::from(slot)].get_or_insert(number);
    }
    tags.into_iter().flatten().collect()
});

/// The largest number in `TAGS`. Every slot is the hash of at least one number from 0 to this one.
const LARGEST_TAG: u32 = 109_757;

/// Returns the slot of the key `<prefix><name>`. If `prefix` contains a `{`, it must contain a whole hash tag.
pub(crate) fn slot_of(prefix: &str, name: &str) -> u16 {
    match hash_tag(prefix).or_else(|| hash_tag(name)) {
        Some(tag) => hash(&[tag]),
        None => hash(&[prefix, name]),
    }
}

/// Returns the key's hash tag: the text between the first `{` and the next `}`, unless that text is empty. If a key has
/// a hash tag, the tag alone determines its slot.
pub(crate) fn hash_tag(key: &str) -> Option<&str> {
    // Most keys are short and have no brace, so this is faster than `split_once`.
    let start = key.bytes().position(|byte| byte == b'{')?;
    let (tag, _) = key[start + 1..].split_once('}')?;
    if tag.is_empty() { None } else { Some(tag) }
}

/// Returns a hash tag that puts a key into `slot`.
pub(crate) fn tag_for(slot: u16) -> u32 {
    TAGS[usize::from(slot)]
}

/// Returns a suffix that puts a lock into `slot`, unless its name or the prefix already has a hash tag.
pub(crate) fn suffix_for(slot: u16) -> String {
    format!(" {{{}}}", tag_for(slot))
}

/// Returns the slots that are in both ranges, if there are any.
pub(crate) fn intersection(one: &RangeInclusive<u16>, other: &RangeInclusive<u16>) -> Option<RangeInclusive<u16>> {
    let start = *one.start().max(other.start());
    let end = *one.end().min(other.end());
    if start <= end { Some(start..=end) } else { None }
}

fn hash(parts: &[&str]) -> u16 {
    let mut digest = CRC.digest();
    for part in parts {
        digest.update(part.as_bytes());
    }
    digest.finalize() % SLOTS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tags_are_those_of_the_stored_format() {
        assert_eq!((slot_of("lock:", "x"), tag_for(5259)), (5259, 8930));
        assert!((0..SLOTS).all(|slot| hash(&[&tag_for(slot).to_string()]) == slot));
        assert_eq!((TAGS.iter().max(), TAGS.iter().sum::<u32>()), (Some(&LARGEST_TAG), 313_131_612));
    }
}
