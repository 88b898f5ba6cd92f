//! Derives the fencing tokens that a client proposes from its wall clock, and corrects that clock if it is wrong.
use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use lock_core::OwnerId;
use lock_core::internal::lock;

use crate::micros::{micros, wall_micros};
use crate::rules::{FENCE_AHEAD, Grant, TOKEN_WINDOW};

#[derive(Debug, Default)]
pub(crate) struct TokenGenerator {
    highest_token: AtomicU64,
    highest_stamp: AtomicU64,
    /// How far the servers' clocks are ahead of the local clock, in microseconds. It stays 0 until the servers reject a
    /// token as too far from their time.
    clock_offset: AtomicI64,
    /// The withdrawn proposals whose tokens may still be ahead of the clock, sorted by owner and then by token.
    withdrawn: Mutex<BTreeSet<Grant>>,
}

impl TokenGenerator {
    /// Returns a token to propose, which exceeds `above` and the owner's withdrawn proposals.
    pub(super) fn next(&self, owner: OwnerId, above: u64) -> u64 {
        let withdrawn = lock(&self.withdrawn);
        let mut token = self.time().max(above + 1);
        while let Some(highest) = highest_within_reach(&withdrawn, Grant { owner, token }) {
            token = highest + 1;
        }
        self.highest_token.fetch_max(token, Ordering::Relaxed);
        token
    }

    /// Returns the value that the next token must exceed, after readers have raised the fence to `fence`. The value is
    /// ahead of `fence`, because the readers may raise the fence further before the retry arrives.
    ///
    /// The lead grows with the `round_trip` of the last request, and never takes the token out of the servers' window.
    pub(super) fn ahead_of(&self, fence: u64, round_trip: Duration) -> u64 {
        let time = self.time();
        let lead = micros(round_trip) * 3 / 2;
        let wanted = fence.max(time) + lead;
        let limit = time + micros(TOKEN_WINDOW) / 2;
        wanted.min(limit).max(fence)
    }

    /// Returns a timestamp for a reader's restore, which exceeds `above`.
    pub(super) fn next_stamp(&self, above: u64) -> u64 {
        let stamp = self.time().max(above + 1);
        self.highest_stamp.fetch_max(stamp, Ordering::SeqCst);
        stamp
    }

    /// Returns the highest stamp that a restore in flight may have.
    pub(super) fn highest_stamp(&self) -> u64 {
        self.highest_stamp.load(Ordering::SeqCst)
    }

    /// Returns the highest token that was proposed and may still be granted.
    pub(super) fn highest_token(&self) -> u64 {
        self.highest_token.load(Ordering::Relaxed)
    }

    /// Derives all further tokens from the servers' time.
    pub(super) fn adjust_clock(&self, server_time: u64) {
        // A proposal that is so far ahead is rejected even if it reaches the servers late. It can never be granted, so
        // it no longer counts as the highest token.
        if self.highest_token() > server_time.saturating_add(micros(FENCE_AHEAD)) {
            self.highest_token.store(server_time, Ordering::Relaxed);
        }
        self.highest_stamp.fetch_min(server_time.saturating_add(micros(TOKEN_WINDOW)), Ordering::SeqCst);
        self.clock_offset.store(server_time.cast_signed() - wall_micros().cast_signed(), Ordering::Relaxed);
    }

    /// Records a withdrawn proposal, so that the owner's next tokens are higher. Otherwise a delayed withdrawal could
    /// delete a later grant of that owner.
    pub(super) fn record_withdrawal(&self, proposal: Grant) {
        let time = self.time();
        let mut withdrawn = lock(&self.withdrawn);
        withdrawn.insert(proposal);
        // Pruning at every call would take quadratic time.
        if withdrawn.len().is_power_of_two() {
            withdrawn.retain(|earlier| earlier.token >= time);
        }
    }

    /// Returns the local time, corrected by its offset from the servers' clocks.
    fn time(&self) -> u64 {
        wall_micros().saturating_add_signed(self.clock_offset.load(Ordering::Relaxed))
    }
}

/// Returns the highest token that the owner of `candidate` has withdrawn, among those at or above `candidate.token`.
/// Tokens that exceed `candidate.token` by more than [`FENCE_AHEAD`] are ignored, because the servers reject them.
fn highest_within_reach(withdrawn: &BTreeSet<Grant>, candidate: Grant) -> Option<u64> {
    let limit = Grant { token: candidate.token.saturating_add(micros(FENCE_AHEAD)), ..candidate };
    withdrawn.range(candidate..=limit).next_back().map(|proposal| proposal.token)
}

#[cfg(test)]
mod tests;
