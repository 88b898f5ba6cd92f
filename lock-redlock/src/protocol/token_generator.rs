use std::collections::BTreeSet;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use lock_core::{Clock, OwnerId};

use crate::rules::{FENCE_AHEAD, Grant, TOKEN_WINDOW, micros};

/// Where a client's tokens come from: its wall clock, in microseconds, and what the servers say of it.
#[derive(Debug, Default)]
pub(crate) struct Tokens {
    newest: AtomicU64,
    newest_stamp: AtomicU64,
    /// By how much the servers' clocks are ahead of ours, once they have refused a token for it.
    behind: AtomicI64,
    /// The withdrawn proposals that the clock may not have passed yet.
    withdrawn: Mutex<BTreeSet<(OwnerId, u64)>>,
}

impl Tokens {
    /// A token to propose, above all known tokens of the name.
    pub(crate) fn next(&self, owner: OwnerId, above: u64) -> u64 {
        let withdrawn = self.withdrawn();
        let mut token = self.time().max(above + 1);
        // Servers reject a proposal that is even further ahead.
        let within_reach = |token: u64| (owner, token)..=(owner, token.saturating_add(micros(FENCE_AHEAD)));
        while let Some((_, earlier)) = withdrawn.range(within_reach(token)).next_back() {
            token = earlier + 1;
        }
        self.newest.fetch_max(token, Ordering::Relaxed);
        token
    }

    /// Returns what to exceed after losing to readers, which may raise the fence further until the retry arrives.
    ///
    /// The lead follows the `round_trip` of the last try, and never takes the token out of the servers' window.
    pub(crate) fn ahead_of(&self, fence: u64, round_trip: Duration) -> u64 {
        let time = self.time();
        (fence.max(time) + micros(round_trip) * 3 / 2).min(time + micros(TOKEN_WINDOW) / 2).max(fence)
    }

    /// Returns a stamp for a reader's restore.
    pub(crate) fn stamp(&self, above: u64) -> u64 {
        let stamp = self.time().max(above + 1);
        self.newest_stamp.fetch_max(stamp, Ordering::SeqCst);
        stamp
    }

    /// Returns the highest stamp that a restore in flight may have.
    pub(crate) fn newest_stamp(&self) -> u64 {
        self.newest_stamp.load(Ordering::SeqCst)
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
        self.newest_stamp.fetch_min(servers_time.saturating_add(micros(TOKEN_WINDOW)), Ordering::SeqCst);
        self.behind.store(servers_time.cast_signed() - now().cast_signed(), Ordering::Relaxed);
    }

    /// Keeps the owner's next tokens above a withdrawn proposal, whose delayed requests could delete a grant.
    pub(crate) fn retire(&self, proposal: Grant) {
        let time = self.time();
        let mut withdrawn = self.withdrawn();
        withdrawn.insert((proposal.owner, proposal.token));
        // Pruning at every call would take quadratic time.
        if withdrawn.len().is_power_of_two() {
            withdrawn.retain(|(_, token)| *token >= time);
        }
    }

    fn time(&self) -> u64 {
        now().saturating_add_signed(self.behind.load(Ordering::Relaxed))
    }

    fn withdrawn(&self) -> MutexGuard<'_, BTreeSet<(OwnerId, u64)>> {
        self.withdrawn.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the local wall clock in the unit of tokens.
pub(crate) fn now() -> u64 {
    micros(Clock::wall().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default())
}
