//! The rules for readers, which mirror `reader.lua` and the Redis backend's `intent.lua`.
use std::collections::BTreeMap;
use std::time::Duration;

use lock_core::OwnerId;

use super::{Action, Decision, FENCE_AHEAD, Grant, LockRecord, TOKEN_WINDOW};
use crate::micros::micros;

/// The state that a server stores for a lock that may have readers.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
pub struct SharedRecord {
    /// The record that writers use. While there are readers, it is held by a placeholder with token 0.
    pub record: LockRecord,
    /// The remaining TTL of the writer's grant or of the placeholder.
    pub left: Duration,
    /// Each reader's token and remaining TTL. They count only while the placeholder exists.
    pub readers: BTreeMap<OwnerId, (u64, Duration)>,
    /// The value that a new reader's token has to exceed while the placeholder exists.
    pub floor: u64,
    /// The waiting writer that blocks new readers, and for how long.
    pub intent: Option<(OwnerId, Duration)>,
}

impl SharedRecord {
    /// Returns whether the placeholder exists.
    pub fn is_shared(&self) -> bool {
        self.record.state.held.is_some_and(|held| held.token == 0)
    }

    /// Returns the token and the remaining TTL of a reader that holds the lock.
    pub fn reader(&self, owner: OwnerId) -> Option<(u64, Duration)> {
        self.readers.get(&owner).copied().filter(|_| self.is_shared())
    }

    /// Advances the time by `elapsed`, and removes the grants and the intent that expire.
    pub fn pass(&mut self, elapsed: Duration) {
        let count_down = |left: &mut Duration| {
            *left = left.saturating_sub(elapsed);
            !left.is_zero()
        };
        if !count_down(&mut self.left) {
            self.record.state.held = None;
        }
        self.readers.retain(|_, (_, left)| count_down(left));
        self.intent.take_if(|(_, left)| !count_down(left));
    }

    /// Sets or renews the intent of `owner`, or deletes it if `lifetime` is `None`. Another writer's is kept.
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
            self.left = self.record.state.held.map_or(Duration::ZERO, |_| self.left.max(ttl));
        }
        decision
    }

    /// Applies a reader's `action`. For `stamp`, see [`Instance::ask_shared`](crate::instance::Instance::ask_shared).
    pub fn decide_for_reader(&mut self, action: Action, stamp: u64, ttl: Duration, now: u64) -> Decision {
        let (grant, is_new) = match action {
            Action::Acquire(grant) => (grant, true),
            Action::Extend(grant) | Action::Restore(grant) => (grant, false),
            Action::Withdraw(grant) => return self.end(|reader| reader == grant, grant.token, now),
            Action::End(grant) => return self.end(|reader| reader.owner == grant.owner, grant.token.max(stamp), now),
            Action::TakeAway(None) => return self.decide_for_writer(action, ttl, now),
            Action::TakeAway(Some(token)) => {
                let decision = self.end(|reader| reader.token == token, token, now);
                if token <= self.record.state.fence {
                    self.record.ended = self.record.ended.max(token);
                }
                return decision;
            }
        };
        let floor = if self.is_shared() { self.floor } else { self.record.state.fence };
        let own = self.reader(grant.owner).map(|(token, _)| token);
        let window = micros(TOKEN_WINDOW);
        let is_stale = if is_new { grant.token <= floor } else { stamp <= floor || grant.token <= self.record.ended };
        if own == Some(grant.token) {
            self.store(grant, floor, ttl)
        } else if is_new && grant.token.abs_diff(now) > window {
            Decision::OffTime(now)
        } else if (self.record.state.held.is_some() && !self.is_shared())
            || action == Action::Extend(grant)
            || (is_new && own.is_none() && self.intent.is_some())
        {
            Decision::No
        } else if is_new && floor >= now + window {
            Decision::OffTime(now)
        } else if is_stale || own > Some(grant.token) {
            Decision::Below(floor.max(own.unwrap_or(0)))
        } else {
            self.store(grant, floor, ttl)
        }
    }

    fn store(&mut self, grant: Grant, floor: u64, ttl: Duration) -> Decision {
        if !self.is_shared() {
            self.readers.clear();
            let owner = "f".repeat(32).parse().expect("it is a valid owner ID");
            self.record.state.held = Some(Grant { owner, token: 0 });
        }
        let reader = self.readers.entry(grant.owner).or_default();
        *reader = (grant.token, reader.1.max(ttl));
        self.left = self.left.max(ttl);
        self.floor = floor;
        self.record.state.fence = self.record.state.fence.max(grant.token);
        Decision::Yes
    }

    /// Removes the matching readers, and rejects proposals and stamps up to `proposed`.
    fn end(&mut self, matches: impl Fn(Grant) -> bool, proposed: u64, now: u64) -> Decision {
        let proposed = if proposed > now + micros(FENCE_AHEAD) { now } else { proposed };
        self.record.state.fence = self.record.state.fence.max(proposed);
        if !self.is_shared() {
            return Decision::No;
        }
        self.floor = self.floor.max(proposed);
        let before = self.readers.len();
        self.readers.retain(|owner, (token, _)| !matches(Grant { owner: *owner, token: *token }));
        self.left = self.readers.values().map(|(_, left)| *left).max().unwrap_or_default();
        self.record.state.held.take_if(|_| self.readers.is_empty());
        if self.readers.len() < before { Decision::Yes } else { Decision::No }
    }
}
