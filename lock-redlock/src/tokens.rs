use std::collections::BTreeSet;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use lock_core::{Clock, OwnerId};

use crate::rules::{FENCE_AHEAD, Grant, micros};

/// Where a client's tokens come from: its wall clock, in microseconds, and what the servers say of it.
#[derive(Debug, Default)]
pub(crate) struct Tokens {
    newest: AtomicU64,
    /// By how much the servers' clocks are ahead of ours, once they have refused a token for it.
    behind: AtomicI64,
    /// The withdrawn proposals that are ahead of the clock, and could therefore come up again.
    withdrawn: Mutex<BTreeSet<(u64, OwnerId)>>,
}

impl Tokens {
    /// A token to propose, above all known tokens of the name.
    pub(crate) fn next(&self, owner: OwnerId, above: u64) -> u64 {
        let withdrawn = self.withdrawn();
        let mut token = self.time().max(above + 1);
        while withdrawn.contains(&(token, owner)) {
            token += 1;
        }
        self.newest.fetch_max(token, Ordering::Relaxed);
        token
    }

    /// The highest token that was proposed and may still be granted.
    pub(crate) fn newest(&self) -> u64 {
        self.newest.load(Ordering::Relaxed)
    }

    /// Follows the servers' time from now on.
    pub(crate) fn follow(&self, servers_time: u64) {
        // A token that far ahead is refused even if it arrives later.
        if self.newest() > servers_time.saturating_add(micros(FENCE_AHEAD)) {
            self.newest.store(servers_time, Ordering::Relaxed);
        }
        self.behind.store(servers_time.cast_signed() - now().cast_signed(), Ordering::Relaxed);
    }

    /// Ensures that a proposal is not repeated, since its delayed withdrawal would delete the grant.
    pub(crate) fn retire(&self, proposal: Grant) {
        let time = self.time();
        let mut withdrawn = self.withdrawn();
        withdrawn.insert((proposal.token, proposal.owner));
        while withdrawn.first().is_some_and(|(token, _)| *token < time) {
            withdrawn.pop_first();
        }
    }

    fn time(&self) -> u64 {
        now().saturating_add_signed(self.behind.load(Ordering::Relaxed))
    }

    fn withdrawn(&self) -> MutexGuard<'_, BTreeSet<(u64, OwnerId)>> {
        self.withdrawn.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the local wall clock in the unit of tokens.
pub(crate) fn now() -> u64 {
    micros(Clock::wall().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default())
}
