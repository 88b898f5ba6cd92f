use std::num::NonZeroUsize;
use std::sync::Mutex;

use lru::LruCache;

use crate::base::lock;
use crate::{Attempt, Contention, FencingToken, Grant, LockName};

/// The number of names for which a client remembers the highest token. That is enough for any program's working set,
/// and needs at most a megabyte.
const NAMES: NonZeroUsize = NonZeroUsize::new(8192).expect("not zero");

/// The highest token that this client has seen for each recently used name.
///
/// The token is sent with each claim, so that even a service that has lost its data does not grant a lower token.
#[derive(Debug)]
pub(crate) struct HighestTokens(Mutex<LruCache<LockName, FencingToken>>);

impl Default for HighestTokens {
    fn default() -> Self {
        // Start unbounded and then resize. `LruCache::new` would allocate the whole capacity immediately, even for a
        // program with a single lock.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_name_is_forgotten_only_beyond_the_limit() {
        let name = |number: usize| LockName::new(number.to_string()).unwrap();
        for (names, oldest) in [(NAMES.get(), Some(FencingToken::MAX)), (NAMES.get() + 1, None)] {
            let highest = HighestTokens::default();
            (0..names).for_each(|number| highest.record(&name(number), FencingToken::MAX));
            assert_eq!(highest.get(&name(0)), oldest);
        }
    }
}
