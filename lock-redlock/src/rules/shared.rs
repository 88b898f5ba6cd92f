//! The rules for readers, which mirror `reader.lua` and the Redis backend's `intent.lua`.
use std::collections::BTreeMap;
use std::time::Duration;

use lock_core::OwnerId;

use super::{Action, Decision, Grant, LockRecord, TOKEN_WINDOW};
use crate::micros::micros;

/// The token of the placeholder: the grant that holds the lock on behalf of all readers. No client has this token.
const PLACEHOLDER_TOKEN: u64 = 0;
const PLACEHOLDER_OWNER: &str = "ffffffffffffffffffffffffffffffff";

/// The state that a server stores for a lock that may have readers.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
pub struct SharedRecord {
    /// The record that writers use. While there are readers, it is held by a placeholder with token 0.
    pub record: LockRecord,
    /// The remaining TTL of the writer's grant or of the placeholder.
    pub left: Duration,
    /// Each reader's token and remaining TTL. The entries are valid only while the placeholder exists.
    pub readers: BTreeMap<OwnerId, (u64, Duration)>,
    /// The value that a new reader's token has to exceed while the placeholder exists.
    pub floor: u64,
    /// The waiting writer that blocks new readers, and the remaining TTL of its intent.
    pub intent: Option<(OwnerId, Duration)>,
}

impl SharedRecord {
    /// Returns whether the placeholder exists.
    pub fn is_shared(&self) -> bool {
        self.record.state.held.is_some_and(|held| held.token == PLACEHOLDER_TOKEN)
    }

    /// Returns the token and the remaining TTL of a reader that holds the lock.
    pub fn reader(&self, owner: OwnerId) -> Option<(u64, Duration)> {
        if self.is_shared() { self.readers.get(&owner).copied() } else { None }
    }

    /// Advances the time by `elapsed`, and removes the grants and the intent that expire.
    pub fn pass(&mut self, elapsed: Duration) {
        self.left = self.left.saturating_sub(elapsed);
        if self.left.is_zero() {
            self.record.state.held = None;
        }

        for (_, left) in self.readers.values_mut() {
            *left = left.saturating_sub(elapsed);
        }
        self.readers.retain(|_, (_, left)| !left.is_zero());

        if let Some((_, left)) = &mut self.intent {
            *left = left.saturating_sub(elapsed);
            if left.is_zero() {
                self.intent = None;
            }
        }
    }

    /// Sets or renews the intent of `owner`, or deletes it if `lifetime` is `None`. Does nothing if another writer has
    /// an intent.
    pub fn set_intent(&mut self, owner: OwnerId, lifetime: Option<Duration>) {
        if self.intent.is_none_or(|(writer, _)| writer == owner) {
            self.intent = lifetime.map(|lifetime| (owner, lifetime));
        }
    }

    /// Applies a writer's `action`, or a force-release of any holder. `now` is the server's time in microseconds.
    pub fn decide_for_writer(&mut self, action: Action, ttl: Duration, now: u64) -> Decision {
        if action == Action::TakeAway(None) && self.is_shared() {
            self.record.ended = self.record.state.fence;
        }
        let decision = self.record.decide(action, now);
        if decision == Decision::Yes {
            self.left = if self.record.state.held.is_some() { self.left.max(ttl) } else { Duration::ZERO };
        }
        decision
    }

    /// Applies a reader's `action`. For `stamp`, see [`Instance::ask_shared`](crate::instance::Instance::ask_shared).
    pub fn decide_for_reader(&mut self, action: Action, stamp: u64, ttl: Duration, now: u64) -> Decision {
        let grant = match action {
            Action::Acquire(grant) | Action::Extend(grant) | Action::Restore(grant) => grant,
            Action::Withdraw(grant) => return self.end(|reader| reader == grant, grant.token, now),
            Action::End(grant) => return self.end(|reader| reader.owner == grant.owner, grant.token.max(stamp), now),
            Action::TakeAway(None) => return self.decide_for_writer(action, ttl, now),
            Action::TakeAway(Some(token)) => {
                let decision = self.end(|reader| reader.token == token, token, now);
                self.record.block_restores_up_to(token);
                return decision;
            }
        };

        let floor = if self.is_shared() { self.floor } else { self.record.state.fence };
        let stored_token = self.reader(grant.owner).map(|(token, _)| token);
        if stored_token == Some(grant.token) {
            return self.store(grant, floor, ttl);
        }

        let is_acquire = matches!(action, Action::Acquire(_));
        let window = micros(TOKEN_WINDOW);
        if is_acquire && grant.token.abs_diff(now) > window {
            return Decision::OffTime(now);
        }

        let is_held_by_writer = self.record.state.held.is_some() && !self.is_shared();
        let is_blocked_by_intent = is_acquire && stored_token.is_none() && self.intent.is_some();
        // An extension never creates a grant.
        if is_held_by_writer || action == Action::Extend(grant) || is_blocked_by_intent {
            return Decision::No;
        }

        // No token within the window is above such a floor.
        if is_acquire && floor >= now + window {
            return Decision::OffTime(now);
        }
        let is_stale = if is_acquire {
            grant.token <= floor
        } else {
            // A restore keeps the grant's original token, which may be below the floor by now. So its stamp is compared
            // with the floor instead.
            stamp <= floor || grant.token <= self.record.ended
        };
        let has_later_grant = stored_token.is_some_and(|stored| stored > grant.token);
        if is_stale || has_later_grant {
            return Decision::Below(floor.max(stored_token.unwrap_or(0)));
        }
        self.store(grant, floor, ttl)
    }

    fn store(&mut self, grant: Grant, floor: u64, ttl: Duration) -> Decision {
        if !self.is_shared() {
            self.readers.clear();
            let owner = PLACEHOLDER_OWNER.parse().expect("it is a valid owner ID");
            self.record.state.held = Some(Grant { owner, token: PLACEHOLDER_TOKEN });
        }
        let (token, left) = self.readers.entry(grant.owner).or_default();
        *token = grant.token;
        *left = ttl.max(*left);
        self.left = self.left.max(ttl);
        self.floor = floor;
        self.record.state.fence = self.record.state.fence.max(grant.token);
        Decision::Yes
    }

    /// Removes the matching readers, and rejects proposals and stamps up to `proposed`.
    fn end(&mut self, matches: impl Fn(Grant) -> bool, proposed: u64, now: u64) -> Decision {
        let rejected_up_to = self.record.reject_proposals_up_to(proposed, now);
        if !self.is_shared() {
            return Decision::No;
        }
        self.floor = self.floor.max(rejected_up_to);

        let before = self.readers.len();
        self.readers.retain(|owner, (token, _)| !matches(Grant { owner: *owner, token: *token }));
        self.left = self.readers.values().map(|(_, left)| *left).max().unwrap_or_default();
        if self.readers.is_empty() {
            self.record.state.held = None;
        }
        if self.readers.len() < before { Decision::Yes } else { Decision::No }
    }
}
