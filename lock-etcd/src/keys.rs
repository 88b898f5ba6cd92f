use etcd_client::KeyValue;
use lock_core::{Claim, FencingToken, LockName, OwnerId, Result};

/// The names of the keys.
///
/// The queue of a lock consists of all keys that begin with `<prefix><name>/`, as with other clients. A slash in a name
/// would put it into the queue of another lock, so it is written as a tab, which no name has.
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    prefix: String,
}

/// A key in the queue of a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// Its own part of the key.
    pub(crate) owner: String,
    /// The revision in which it was created. It decides the order in the queue, and is the token of the grant.
    pub(crate) revision: i64,
    /// With which it ends.
    pub(crate) lease: i64,
    /// What its claim says of itself.
    pub(crate) about: String,
}

impl Entry {
    /// The token of its grant, once it has one.
    pub(crate) fn token(&self) -> Result<FencingToken> {
        FencingToken::new(self.revision.unsigned_abs())
    }
}

impl Keys {
    pub(crate) fn new(prefix: &str) -> Self {
        Self { prefix: prefix.to_owned() }
    }

    /// The common beginning of the keys of all locks whose names begin with `of_name`.
    pub(crate) fn beginning(&self, of_name: &str) -> String {
        format!("{}{}", self.prefix, of_name.replace('/', "\t"))
    }

    /// The common beginning of the keys in a lock's queue.
    pub(crate) fn queue(&self, name: &LockName) -> String {
        self.beginning(name.as_str()) + "/"
    }

    /// The key of a claim.
    pub(crate) fn claim(&self, claim: &Claim) -> String {
        format!("{}{}", self.queue(&claim.name), claim.owner)
    }

    /// The mark that a claim has been released. No lock's key has a line feed.
    pub(crate) fn released(&self, owner: OwnerId) -> String {
        format!("{}\nreleased/{owner}", self.prefix)
    }

    /// A key that diagnostics can read with the permissions of the prefix. The prefix itself may be empty.
    pub(crate) fn probe(&self) -> String {
        format!("{}\nprobe", self.prefix)
    }

    /// The lock to which a key belongs, and its entry in the queue. `None` for other people's data.
    pub(crate) fn entry(&self, kv: &KeyValue) -> Option<(LockName, Entry)> {
        let (name, owner) = self.parse(kv.key_str().ok()?, kv.lease())?;
        let about = String::from_utf8_lossy(kv.value()).into_owned();
        Some((name, Entry { owner: owner.to_owned(), revision: kv.create_revision(), lease: kv.lease(), about }))
    }

    /// Returns the lock and the owner of a key that is attached to `lease`.
    pub(crate) fn parse<'a>(&self, key: &'a str, lease: i64) -> Option<(LockName, &'a str)> {
        let (name, owner) = key.strip_prefix(&self.prefix)?.rsplit_once('/')?;
        let is_claim = owner.len() == 32 && owner.bytes().all(|c| matches!(c, b'0'..=b'9' | b'a'..=b'f'));
        // Other clients name a key after its lease. A key without a lease is data, since it would never end.
        if lease == 0 || !(is_claim || owner == format!("{lease:x}")) {
            return None;
        }
        Some((LockName::new(name.replace('\t', "/")).ok().filter(|_| !name.contains('/'))?, owner))
    }
}
