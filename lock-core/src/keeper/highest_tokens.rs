use std::num::NonZeroUsize;
use std::sync::Mutex;

use lru::LruCache;

use crate::base::lock;
use crate::{Attempt, Contention, FencingToken, Grant, LockName};

/// For how many names a client remembers the highest token: enough for any program's working set, a megabyte at most.
const NAMES: NonZeroUsize = NonZeroUsize::new(8192).expect("not zero");

/// The highest token that this client has seen for each recently used name.
///
/// It is sent with each claim, so that a service that has lost its data grants no lower one.
#[derive(Debug)]
pub(crate) struct HighestTokens(Mutex<LruCache<LockName, FencingToken>>);

impl Default for HighestTokens {
    fn default() -> Self {
        // An initial capacity would be allocated immediately, even for a program with a single lock.
        let mut highest = LruCache::unbounded();
        highest.resize(NAMES);
        Self(Mutex::new(highest))
    }
}

impl HighestTokens {
    pub(crate) fn get(&self, name: &LockName) -> Option<FencingToken> {
        lock(&self.0).get(name).copied()
    }

    pub(super) fn record_attempt(&self, name: &LockName, attempt: &Attempt) {
        match *attempt {
            Attempt::Granted(Grant { token, .. }) | Attempt::Contended(Contention { token: Some(token), .. }) => {
                self.record(name, token);
            }
            Attempt::Contended(_) => {}
        }
    }

    pub(crate) fn record(&self, name: &LockName, token: FencingToken) {
        let mut highest = lock(&self.0);
        match highest.get_mut(name) {
            Some(known) => *known = token.max(*known),
            None => {
                highest.put(name.clone(), token);
            }
        }
    }
}
