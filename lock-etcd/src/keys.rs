//! The stored format: the keys and values of claims, tombstones and watermarks.
use etcd_client::KeyValue;
use lock_core::{Claim, FencingToken, LockName, Mode, OwnerId, Result};

/// The start of a reader's value. The mode is stored in the value, since other clients would ignore a key whose name
/// contained it.
const SHARED: &str = "shared ";

/// The lease ID of a key that has no lease.
const NO_LEASE: i64 = 0;

/// The number of hexadecimal digits in an owner ID.
const OWNER_ID_DIGITS: usize = 32;

/// How much of a value is kept. Only another program writes a longer one.
const MAX_VALUE_BYTES: usize = 4096;

/// Builds and parses the keys under the configured prefix.
///
/// The queue of a lock consists of all keys that begin with `<prefix><name>/`, as with other clients. A slash in a
/// lock's name would put that lock's keys into the queue of another lock. So each slash is stored as a tab, which no
/// name contains.
pub(crate) struct Keys {
    pub(crate) prefix: String,
}

/// A key in the queue of a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// The last segment of the key.
    pub(crate) owner: String,
    /// The revision that created the key. It determines the order in the queue, and is the fencing token.
    pub(crate) revision: i64,
    /// The ID of the lease that the key is attached to.
    pub(crate) lease: i64,
    /// The description of the claim's process.
    pub(crate) about: String,
    pub(crate) mode: Mode,
}

impl Entry {
    /// Returns the fencing token that this entry has when it holds the lock.
    pub(crate) fn token(&self) -> Result<FencingToken> {
        FencingToken::new(self.revision.unsigned_abs())
    }
}

/// Returns the value of a claim's key.
pub(crate) fn value(claim: &Claim) -> String {
    let mode_prefix = if claim.mode == Mode::Shared { SHARED } else { "" };
    format!("{mode_prefix}{}", claim.about)
}

impl Keys {
    pub(crate) fn new(prefix: &str) -> Self {
        Self { prefix: prefix.to_owned() }
    }

    /// The common prefix of the keys of all locks whose names begin with `name`.
    pub(crate) fn name_prefix(&self, name: &str) -> String {
        format!("{}{}", self.prefix, name.replace('/', "\t"))
    }

    /// The common prefix of the keys in a lock's queue.
    pub(crate) fn queue(&self, name: &LockName) -> String {
        self.name_prefix(name.as_str()) + "/"
    }

    /// The key of a claim.
    pub(crate) fn claim(&self, claim: &Claim) -> String {
        format!("{}{}", self.queue(&claim.name), claim.owner)
    }

    /// The key of a released claim's tombstone. Its line feed distinguishes it from the keys of locks, which contain
    /// none.
    pub(crate) fn tombstone(&self, owner: OwnerId) -> String {
        format!("{}\nreleased/{owner}", self.prefix)
    }

    /// The key of a watermark.
    pub(crate) fn watermark(&self, name: &LockName) -> String {
        self.watermarks() + name.as_str()
    }

    /// The common prefix of the keys of all watermarks.
    pub(crate) fn watermarks(&self) -> String {
        format!("{}\nwatermark/", self.prefix)
    }

    /// A key for diagnostics to read, which the user's permissions on the prefix cover. The prefix itself cannot serve
    /// as that key, since it may be empty.
    pub(crate) fn probe(&self) -> String {
        format!("{}\nprobe", self.prefix)
    }

    /// Returns the lock that a key belongs to and its queue entry, or `None` for unrelated data.
    pub(crate) fn entry(&self, kv: &KeyValue) -> Option<(LockName, Entry)> {
        let (name, owner) = self.parse(kv.key_str().ok()?, kv.lease())?;
        let value = String::from_utf8_lossy(kv.value().get(..MAX_VALUE_BYTES).unwrap_or(kv.value()));
        // Only a key that this crate has written can be a reader. Another client's key, such as a candidate in an
        // election, can have any value, including one that starts with `SHARED`.
        let (mode, about) = match value.strip_prefix(SHARED) {
            Some(about) if is_owner_id(owner) => (Mode::Shared, about.to_owned()),
            _ => (Mode::Exclusive, value.into_owned()),
        };
        Some((name, Entry { owner: owner.to_owned(), revision: kv.create_revision(), lease: kv.lease(), about, mode }))
    }

    /// Returns the lock and the owner of a key that is attached to `lease`.
    pub(crate) fn parse<'a>(&self, key: &'a str, lease: i64) -> Option<(LockName, &'a str)> {
        let (stored_name, owner) = key.strip_prefix(&self.prefix)?.rsplit_once('/')?;
        // A key without a lease would never expire, so it is unrelated data rather than a claim.
        if lease == NO_LEASE {
            return None;
        }
        // The last segment of a claim's key is an owner ID if this crate wrote it, and the lease ID if another client
        // did.
        let is_claim = is_owner_id(owner) || owner == format!("{lease:x}");
        if !is_claim || stored_name.contains('/') {
            return None;
        }
        let name = LockName::new(stored_name.replace('\t', "/")).ok()?;
        Some((name, owner))
    }
}

fn is_owner_id(text: &str) -> bool {
    text.len() == OWNER_ID_DIGITS && text.bytes().all(|c| matches!(c, b'0'..=b'9' | b'a'..=b'f'))
}
