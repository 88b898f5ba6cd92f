//! What one server decides, as a pure function.
//!
//! [`LockRecord::decide`] does what the scripts do on a real server. The in-memory servers and the model run it
//! directly. [`LockState::decide`] does what the scripts of 064b90e clients do.
use std::time::Duration;

use lock_core::OwnerId;

/// How far a new token may lie from the server's time, both in microseconds.
///
/// A token comes from a client's clock. So a client with a wrong clock can't use up the tokens of a name for everybody.
/// And tokens keep rising when a server has forgotten the last one: by the time its votes count again, all earlier
/// tokens are out of reach.
pub const TOKEN_WINDOW: Duration = Duration::from_secs(10);

/// How far ahead of the server's time a fence may be raised without a grant: a token of the window, and the 2 s that a
/// request may be on its way.
pub const FENCE_AHEAD: Duration = Duration::from_secs(12);

/// What a server stores for one name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
pub struct LockRecord {
    /// The holder and the fence.
    pub state: LockState,
    /// Grants up to this token cannot be restored. Unlike the fence, it is not raised by a proposal, which may fail.
    pub ended: u64,
}

/// The part of a [`LockRecord`] that clients of all versions use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct LockState {
    /// Who has the lock here.
    pub held: Option<Grant>,
    /// Each new grant must have a higher token than this.
    pub fence: u64,
}

/// One grant. The owner of a claim may get several, each with another token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Grant {
    /// Whose it is.
    pub owner: OwnerId,
    /// Its fencing token.
    pub token: u64,
}

/// What a server is asked to do for a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Action {
    /// Grant the lock if it is free, or renew this grant.
    Acquire(Grant),
    /// Renew this grant, and nothing else.
    Extend(Grant),
    /// Take back a grant that a majority has and this server lacks.
    Restore(Grant),
    /// Remove this failed proposal, and reject delayed proposals up to its token. The owner's next grant stays.
    Withdraw(Grant),
    /// End the owner's grant, and any up to this token that is still on its way.
    End(Grant),
    /// End the present grant, or only the one with this token, and let nobody restore it.
    TakeAway(Option<u64>),
}

/// What the server says to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Decision {
    /// Done: the grant is there, or was and has ended.
    Yes,
    /// Somebody else has the lock, or nobody who could extend or end something.
    No,
    /// The lock is free, but it has seen this token.
    Below(u64),
    /// The token or the fence is too far from the server's time, which is this.
    OffTime(u64),
}

impl LockRecord {
    /// Decides at `now`, the server's time in microseconds. The caller must first remove a grant that has expired.
    pub fn decide(&mut self, action: Action, now: u64) -> Decision {
        let LockState { held, fence } = self.state;
        let window = micros(TOKEN_WINDOW);
        match action {
            Action::Acquire(grant) | Action::Extend(grant) | Action::Restore(grant) if held == Some(grant) => {
                Decision::Yes
            }
            Action::Extend(_) => Decision::No,
            // Also for a held lock, so that the client corrects its token before withdrawing it raises the fence.
            Action::Acquire(grant) if grant.token.abs_diff(now) > window => Decision::OffTime(now),
            Action::Acquire(grant) | Action::Restore(grant) if held.is_some_and(|held| held.owner != grant.owner) => {
                Decision::No
            }
            // No token within the window is above this fence.
            Action::Acquire(_) if fence >= now + window => Decision::OffTime(now),
            Action::Restore(grant) if held.is_none() => self.grant(grant, self.ended),
            Action::Acquire(grant) | Action::Restore(grant) => self.grant(grant, fence),
            Action::Withdraw(grant) => self.remove(|held| held == grant, grant.token, 0, now),
            Action::End(grant) => self.remove(|held| held.owner == grant.owner, grant.token, grant.token, now),
            Action::TakeAway(only) => {
                let token = only.or(held.map(|held| held.token)).unwrap_or(0);
                self.remove(|held| held.token == token, token, token, now)
            }
        }
    }

    fn grant(&mut self, grant: Grant, above: u64) -> Decision {
        if grant.token <= above {
            return Decision::Below(self.state.fence);
        }
        self.state = LockState { held: Some(grant), fence: self.state.fence.max(grant.token) };
        Decision::Yes
    }

    /// Removes a matching grant, rejects proposals up to `proposed`, and blocks restores up to `granted`.
    fn remove(&mut self, matches: impl Fn(Grant) -> bool, proposed: u64, granted: u64, now: u64) -> Decision {
        // The window rejects a token that is too far ahead. As a fence, it would block all clients.
        let proposed = if proposed > now + micros(FENCE_AHEAD) { now } else { proposed };
        self.state.fence = self.state.fence.max(proposed);
        if granted <= self.state.fence {
            self.ended = self.ended.max(granted);
        }
        if self.state.held.take_if(|held| matches(*held)).is_some() { Decision::Yes } else { Decision::No }
    }
}

impl LockState {
    /// Like [`LockRecord::decide`], by the rules of 064b90e: any fence at or above a grant's token blocks its restore.
    pub fn decide(&mut self, action: Action, now: u64) -> Decision {
        match action {
            Action::Acquire(grant) | Action::Extend(grant) | Action::Restore(grant) if self.held == Some(grant) => {
                Decision::Yes
            }
            Action::Extend(_) => Decision::No,
            Action::Acquire(grant) | Action::Restore(grant) => {
                // A claim's earlier grant makes room for its next one.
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
            Action::Withdraw(last) | Action::End(last) => {
                self.fence = self.fence.max(last.token.min(now + micros(FENCE_AHEAD)));
                let is_next = |held: &Grant| matches!(action, Action::Withdraw(_)) && held.token > last.token;
                let ended = self.held.take_if(|held| held.owner == last.owner && !is_next(held));
                if ended.is_some() { Decision::Yes } else { Decision::No }
            }
            Action::TakeAway(only) => {
                let ended = self.held.take_if(|held| only.is_none_or(|token| held.token == token));
                let last = only.or(ended.map(|ended| ended.token)).unwrap_or(0);
                self.fence = self.fence.max(last.min(now + micros(FENCE_AHEAD)));
                if ended.is_some() { Decision::Yes } else { Decision::No }
            }
        }
    }
}

/// A duration in the unit of tokens.
pub(crate) fn micros(duration: Duration) -> u64 {
    duration.as_micros().try_into().unwrap_or(u64::MAX)
}
