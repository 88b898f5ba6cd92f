//! The rules by which a single server decides a request, as a deterministic state machine without I/O.
//!
//! [`LockRecord::decide`] mirrors the Lua scripts that run on a real server. The in-memory test servers and the model
//! checker call it directly. [`LockState::decide`] mirrors the scripts of release 064b90e, whose clients can use the
//! same servers.
mod shared;

use std::time::Duration;

use lock_core::OwnerId;

#[doc(hidden)]
pub use self::shared::SharedRecord;
use crate::micros::micros;

/// The maximum distance between a proposed fencing token and the server's time. Both are in microseconds since the Unix
/// epoch.
///
/// Clients derive tokens from their own clocks, so the window stops a client with a wrong clock from exhausting a
/// lock's tokens. It also keeps tokens increasing after a server loses its data: by the time the server's votes count
/// again, all earlier tokens are outside the window.
pub const TOKEN_WINDOW: Duration = Duration::from_secs(10);

/// How far ahead of the server's time a [fence](LockState::fence) may be raised without a grant. This is
/// [`TOKEN_WINDOW`] plus 2 s for a request in flight.
pub const FENCE_AHEAD: Duration = Duration::from_secs(12);

/// The state that a server stores for one lock name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
pub struct LockRecord {
    /// The current grant and the fence.
    pub state: LockState,
    /// Grants with a token up to and including this one cannot be restored. Unlike the fence, this value is not raised
    /// by a proposal, because a proposal may fail to reach a quorum.
    pub ended: u64,
}

/// The part of a [`LockRecord`] that clients of all versions use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct LockState {
    /// The grant that holds the lock on this server, if any.
    pub held: Option<Grant>,
    /// The fence: the high-water mark of the lock's tokens on this server. Each new grant must have a higher token.
    pub fence: u64,
}

/// A grant of a lock. The owner of a claim may receive several grants, each with a different token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Grant {
    /// The owner of the grant.
    pub owner: OwnerId,
    /// The fencing token of the grant.
    pub token: u64,
}

/// An operation that a client requests from a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Action {
    /// Grants the lock if it is free, or extends this grant if the server already stores it.
    Acquire(Grant),
    /// Extends this grant if the server stores it. Never creates a grant.
    Extend(Grant),
    /// Copies a grant that a majority stores to a server that lacks it.
    Restore(Grant),
    /// Removes this failed proposal, and rejects delayed proposals up to its token. A later grant of the same owner is
    /// not affected.
    Withdraw(Grant),
    /// Releases the owner's grant, and rejects in-flight proposals up to this token.
    End(Grant),
    /// Force-releases the current grant, or only the grant with the given token, and prevents it from being restored.
    TakeAway(Option<u64>),
}

impl Action {
    pub(crate) fn ends_grant(self) -> bool {
        matches!(self, Self::Withdraw(_) | Self::End(_) | Self::TakeAway(_))
    }
}

/// A server's decision on an [`Action`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Decision {
    /// The action succeeded: the grant is stored or, for an action that removes a grant, was removed.
    Yes,
    /// Another owner holds the lock, or there is no matching grant to extend or remove.
    No,
    /// The lock is free, but the token is too low. Contains the server's fence.
    Below(u64),
    /// The token or the fence is too far from the server's clock. Contains the server's time in microseconds.
    OffTime(u64),
}

impl LockRecord {
    /// Applies `action` and returns the decision. `now` is the server's time in microseconds.
    ///
    /// The caller must first remove the grant if it has expired.
    pub fn decide(&mut self, action: Action, now: u64) -> Decision {
        let LockState { held, fence } = self.state;
        let window = micros(TOKEN_WINDOW);
        match action {
            Action::Acquire(grant) | Action::Extend(grant) | Action::Restore(grant) if held == Some(grant) => {
                Decision::Yes
            }
            Action::Extend(_) => Decision::No,
            // The time is checked even if the lock is held. The client then corrects its token, instead of withdrawing
            // it and thereby raising the fence to a wrong value.
            Action::Acquire(grant) if grant.token.abs_diff(now) > window => Decision::OffTime(now),
            Action::Acquire(grant) | Action::Restore(grant) if held.is_some_and(|held| held.owner != grant.owner) => {
                Decision::No
            }
            // No token within the window is above this fence.
            Action::Acquire(_) if fence >= now + window => Decision::OffTime(now),
            Action::Restore(grant) if held.is_none() => self.grant_if_above(grant, self.ended),
            Action::Acquire(grant) | Action::Restore(grant) => self.grant_if_above(grant, fence),
            Action::Withdraw(grant) => {
                self.reject_proposals_up_to(grant.token, now);
                self.remove_if(|held| held == grant)
            }
            Action::End(grant) => {
                self.reject_proposals_up_to(grant.token, now);
                self.block_restores_up_to(grant.token);
                self.remove_if(|held| held.owner == grant.owner)
            }
            Action::TakeAway(only) => {
                let held_token = held.map_or(0, |held| held.token);
                let token = only.unwrap_or(held_token);
                self.reject_proposals_up_to(token, now);
                self.block_restores_up_to(token);
                self.remove_if(|held| held.token == token)
            }
        }
    }

    fn grant_if_above(&mut self, grant: Grant, above: u64) -> Decision {
        if grant.token <= above {
            return Decision::Below(self.state.fence);
        }
        self.state = LockState { held: Some(grant), fence: self.state.fence.max(grant.token) };
        Decision::Yes
    }

    /// Raises the fence to `token`, or only to `now` if the token is too far ahead. Returns whichever of the two values
    /// was used.
    fn reject_proposals_up_to(&mut self, token: u64, now: u64) -> u64 {
        // A token that is too far ahead needs no fence, because it is outside the window anyway. Making it the fence
        // would block all clients.
        let limit = if token > now + micros(FENCE_AHEAD) { now } else { token };
        self.state.fence = self.state.fence.max(limit);
        limit
    }

    /// Marks the grants up to `token` as ended. A token that was too far ahead to raise the fence is ignored.
    fn block_restores_up_to(&mut self, token: u64) {
        if token <= self.state.fence {
            self.ended = self.ended.max(token);
        }
    }

    fn remove_if(&mut self, matches: impl Fn(Grant) -> bool) -> Decision {
        let removed = self.state.held.take_if(|held| matches(*held));
        if removed.is_some() { Decision::Yes } else { Decision::No }
    }
}

impl LockState {
    /// Applies `action` like [`LockRecord::decide`], but by the rules of release 064b90e: a grant cannot be restored if
    /// the fence is at or above its token.
    pub fn decide(&mut self, action: Action, now: u64) -> Decision {
        match action {
            Action::Acquire(grant) | Action::Extend(grant) | Action::Restore(grant) if self.held == Some(grant) => {
                Decision::Yes
            }
            Action::Extend(_) => Decision::No,
            Action::Acquire(grant) | Action::Restore(grant) => {
                // A claim's next grant may replace its earlier one.
                if self.held.is_some_and(|held| held.owner != grant.owner) {
                    return Decision::No;
                }
                if grant.token <= self.fence {
                    return Decision::Below(self.fence);
                }
                if matches!(action, Action::Acquire(_)) && grant.token.abs_diff(now) > micros(TOKEN_WINDOW) {
                    return Decision::OffTime(now);
                }
                *self = Self { held: Some(grant), fence: grant.token };
                Decision::Yes
            }
            Action::Withdraw(grant) | Action::End(grant) => {
                self.fence = self.fence.max(grant.token.min(now + micros(FENCE_AHEAD)));
                // A withdrawal does not affect a later grant of the same owner.
                let is_exempt = |held: &Grant| matches!(action, Action::Withdraw(_)) && held.token > grant.token;
                let ended = self.held.take_if(|held| held.owner == grant.owner && !is_exempt(held));
                if ended.is_some() { Decision::Yes } else { Decision::No }
            }
            Action::TakeAway(only) => {
                let ended = self.held.take_if(|held| only.is_none_or(|token| held.token == token));
                let ended_token = ended.map_or(0, |ended| ended.token);
                let token = only.unwrap_or(ended_token);
                self.fence = self.fence.max(token.min(now + micros(FENCE_AHEAD)));
                if ended.is_some() { Decision::Yes } else { Decision::No }
            }
        }
    }
}

#[cfg(test)]
mod tests;
