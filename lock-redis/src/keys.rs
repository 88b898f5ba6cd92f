//! The names of the keys and channels, which are a part of the stored format.
use std::fmt::{self, Display};
use std::time::Duration;

use lock_core::{LockName, OwnerId};

use crate::config::RedisConfig;
use crate::hash_slot::{hash_tag, slot_of, tag_for};

/// The lifetime of a tombstone, which makes the server reject a late acquire request of a released claim. The kernel
/// can still deliver such a request for two minutes after its socket was closed, and this lifetime is far longer.
pub(crate) const TOMBSTONE_TTL: Duration = Duration::from_secs(15 * 60);

/// Builds the Redis key names for one prefix.
///
/// A lock's key is `<prefix><name>`, which other Redis lock libraries can use too. All other keys have a tab after the
/// prefix. A lock name cannot contain a tab, so a lock's key never collides with one of the other keys.
#[derive(Clone, Debug)]
pub struct Keys {
    prefix: String,
    /// Whether the keys of a lock need a hash tag to be in one slot of a cluster.
    needs_tag: bool,
}

impl Keys {
    pub(crate) fn of(config: &RedisConfig) -> Self {
        Self::new(&config.prefix, config.role().is_in_cluster())
    }

    fn new(prefix: &str, is_in_cluster: bool) -> Self {
        Self { prefix: prefix.to_owned(), needs_tag: is_in_cluster && hash_tag(prefix).is_none() }
    }

    /// Returns the key of a lock, which is also the Pub/Sub channel on which its release is published.
    pub fn lock<'a>(&'a self, name: &'a LockName) -> impl Display + Sync + 'a {
        fmt::from_fn(move |f| write_all(f, [&self.prefix, name.as_str()]))
    }

    /// Returns the key that stores the highest token issued so far. There is one such key for the prefix, or in a
    /// cluster, one for each slot.
    pub(crate) fn highest_token<'a>(&'a self, name: &'a LockName) -> impl Display + Sync + 'a {
        self.auxiliary(name, "highest token", "")
    }

    /// Returns the key of the tombstone of a released claim.
    pub(crate) fn tombstone<'a>(&'a self, name: &'a LockName, owner: OwnerId) -> impl Display + Sync + 'a {
        fmt::from_fn(move |f| {
            self.auxiliary(name, "released ", "").fmt(f)?;
            owner.fmt(f)
        })
    }

    /// Returns the key of a lock's queue of waiters.
    pub(crate) fn queue<'a>(&'a self, name: &'a LockName) -> impl Display + Sync + 'a {
        self.auxiliary(name, "queue ", name.as_str())
    }

    /// Returns the key that names the waiter whose turn it is.
    pub(crate) fn turn<'a>(&'a self, name: &'a LockName) -> impl Display + Sync + 'a {
        self.auxiliary(name, "turn ", name.as_str())
    }

    /// Returns the key of a lock's readers.
    pub(crate) fn readers<'a>(&'a self, name: &'a LockName) -> impl Display + Sync + 'a {
        self.auxiliary(name, "readers ", name.as_str())
    }

    /// Returns the key of a lock's intent. A waiting writer that has no queue entry sets this key to block new readers.
    pub(crate) fn intent<'a>(&'a self, name: &'a LockName) -> impl Display + Sync + 'a {
        self.auxiliary(name, "writer ", name.as_str())
    }

    /// Returns the key of the watermark called `name`.
    pub(crate) fn watermark<'a>(&'a self, name: &'a LockName) -> impl Display + Sync + 'a {
        self.auxiliary(name, "watermark ", name.as_str())
    }

    /// Returns the key of the lock delay's marker. In a cluster, this key is in the same slot as the locks only if the
    /// prefix has a hash tag.
    pub(crate) fn delay_marker(&self) -> impl Display + Sync + '_ {
        fmt::from_fn(move |f| write_all(f, [&self.prefix, "\tdelay"]))
    }

    /// Returns the key that lists the lock delays with which clients have requested locks.
    pub(crate) fn delay_values(&self) -> impl Display + Sync + '_ {
        fmt::from_fn(move |f| write_all(f, [&self.prefix, "\tdelay values"]))
    }

    /// Returns the slot that selects this lock's batch. Locks are batched by slot, because a script can use the keys of
    /// only one slot.
    ///
    /// Returns `None` if batching is pointless, because other locks are unlikely to be in this lock's slot.
    pub(crate) fn batch_slot(&self, name: &LockName) -> Option<u16> {
        if !self.needs_tag {
            // Outside a cluster, or with a hash tag in the prefix, one script can use all locks. So any constant will
            // do.
            Some(0)
        } else if hash_tag(name.as_str()).is_some() {
            Some(slot_of(&self.prefix, name.as_str()))
        } else {
            None
        }
    }

    /// Returns a key that is in the slot of the lock `name`, and ends with `kind` and `suffix`.
    fn auxiliary<'a>(&'a self, name: &'a LockName, kind: &'a str, suffix: &'a str) -> impl Display + Sync + 'a {
        fmt::from_fn(move |f| {
            if self.needs_tag {
                let tag = tag_for(slot_of(&self.prefix, name.as_str()));
                write!(f, "{}\t{{{tag}}}{kind}{suffix}", self.prefix)
            } else {
                write_all(f, [&self.prefix, "\t", kind, suffix])
            }
        })
    }

    /// Returns an auxiliary key for a lock: `<prefix>\t<word> <name>`.
    pub fn beside<'a>(&'a self, name: &'a LockName, word: &'a str) -> impl Display + Sync + 'a {
        fmt::from_fn(move |f| write!(f, "{}\t{word} {name}", self.prefix))
    }

    /// Returns a pattern for the keys of all locks whose names start with `name_prefix`.
    pub(crate) fn pattern(&self, name_prefix: &str) -> String {
        let mut pattern = String::new();
        for c in self.prefix.chars().chain(name_prefix.chars()) {
            if matches!(c, '*' | '?' | '[' | ']' | '\\') {
                pattern.push('\\');
            }
            pattern.push(c);
        }
        pattern + "*"
    }

    /// Returns a pattern that matches the keys of all watermarks, with or without a hash tag.
    pub(crate) fn watermark_pattern(&self) -> String {
        self.pattern("\t") + "watermark *"
    }

    /// Returns the name of the watermark that is stored under `key`, or `None` if `key` is not a watermark's key.
    pub(crate) fn watermark_name(&self, key: &[u8]) -> Option<LockName> {
        let key = std::str::from_utf8(key).ok()?;
        let (_, name) = key.strip_prefix(&self.prefix)?.split_once("watermark ")?;
        let name = LockName::new(name).ok()?;
        let expected = self.watermark(&name).to_string();
        if key == expected { Some(name) } else { None }
    }

    /// Returns the name of the lock that is stored under `key`, or `None` if `key` is not a lock's key.
    pub(crate) fn name(&self, key: &[u8]) -> Option<LockName> {
        let name = std::str::from_utf8(key).ok()?.strip_prefix(&self.prefix)?;
        LockName::new(name).ok()
    }
}

/// Writes `parts` in order, which is faster than `write!`.
fn write_all<const N: usize>(f: &mut fmt::Formatter<'_>, parts: [&str; N]) -> fmt::Result {
    parts.into_iter().try_for_each(|part| f.write_str(part))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_key_of_a_lock_maps_back_to_a_name() {
        for prefix in ["lock:", "", "a*"] {
            let keys = Keys::new(prefix, false);
            let owner = OwnerId::random();
            let name = LockName::new("orders/{1}").unwrap();
            assert_eq!(keys.name(keys.lock(&name).to_string().as_bytes()), Some(name.clone()));
            for key in [keys.highest_token(&name).to_string(), keys.tombstone(&name, owner).to_string()] {
                assert_eq!(keys.name(key.as_bytes()), None, "{key:?}");
            }
            assert_eq!(keys.name(b"\xff"), None);
        }
    }

    #[test]
    fn only_a_cluster_without_a_tag_in_its_prefix_has_other_keys() {
        let name = LockName::new("x").unwrap();
        for (prefix, is_in_cluster, expected) in [
            ("lock:", false, "lock:\thighest token"),
            ("lock:", true, "lock:\t{8930}highest token"),
            ("{locks}:", true, "{locks}:\thighest token"),
        ] {
            assert_eq!(Keys::new(prefix, is_in_cluster).highest_token(&name).to_string(), expected);
        }
    }

    #[test]
    fn a_pattern_escapes_glob_characters() {
        assert_eq!(Keys::new("l*:", false).pattern("a?[b]\\"), r"l\*:a\?\[b\]\\*");
    }
}
