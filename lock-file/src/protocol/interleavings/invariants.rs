//! Tracks the leases that the actors' calls have returned, and checks the lock's invariants on them.

use std::collections::BTreeMap;

#[derive(Clone, Default, Hash)]
pub(super) struct Invariants {
    holders: BTreeMap<usize, HeldLease>,
    /// For each waiting writer, the tick until which it blocks new readers.
    waiting: BTreeMap<usize, u64>,
    /// The last generation that each actor linked for itself.
    linked: BTreeMap<usize, u64>,
    /// For each actor, the last generation that it linked and that was then force-released.
    ended: BTreeMap<usize, u64>,
    pub(super) highest_token: u64,
    pub(super) highest_writer_token: u64,
    pub(super) violation: Option<&'static str>,
}

/// A lease on which an actor relies.
#[derive(Clone, Copy, Hash)]
pub(super) struct HeldLease {
    pub(super) token: u64,
    pub(super) until: u64,
    pub(super) is_reader: bool,
}

/// What was true when an actor began a call.
#[derive(Clone, Copy, Hash)]
pub(super) struct CallStart {
    pub(super) ticks: u64,
    /// The highest token of any earlier grant that conflicts with the actor's mode. A new grant has to exceed it.
    pub(super) above: u64,
    /// Whether the actor is a reader whose grant had ended.
    pub(super) had_ended: bool,
    /// Whether the actor is a reader that had a waiting writer ahead.
    pub(super) was_behind_writer: bool,
}

impl Invariants {
    pub(super) fn call_start(&self, actor: usize, is_reader: bool, ticks: u64) -> CallStart {
        CallStart {
            ticks,
            above: if is_reader { self.highest_writer_token } else { self.highest_token },
            had_ended: is_reader && !self.holders.contains_key(&actor),
            was_behind_writer: is_reader && self.has_waiting_writer(ticks),
        }
    }

    pub(super) fn check(&mut self, is_satisfied: bool, violation: &'static str) {
        if !is_satisfied {
            self.violation = Some(violation);
        }
    }

    /// Records and checks a grant, whose token has to exceed `above`.
    pub(super) fn grant(&mut self, actor: usize, held: HeldLease, above: u64, ticks: u64) {
        self.waiting.remove(&actor);
        // The actor cannot rely on a grant that has already expired or was force-released.
        if held.until <= ticks || self.ended.get(&actor) == Some(&held.token) {
            return;
        }
        let conflicts = |other: &HeldLease| other.until > ticks && !(other.is_reader && held.is_reader);
        let has_conflict = self.holders.iter().any(|(holder, other)| *holder != actor && conflicts(other));
        self.check(!has_conflict, "two hold the lock");
        self.check(held.token > above, "a token is not above an earlier one");
        self.highest_token = self.highest_token.max(held.token);
        if !held.is_reader {
            self.highest_writer_token = self.highest_writer_token.max(held.token);
        }
        self.holders.insert(actor, held);
    }

    pub(super) fn extend(&mut self, actor: usize, until: u64, ticks: u64) {
        if let Some(held) = self.holders.get(&actor).copied() {
            let extended = HeldLease { until: until.max(held.until), ..held };
            // An extension keeps its token, so pass a bound that satisfies the check for increasing tokens.
            let above = held.token - 1;
            self.grant(actor, extended, above, ticks);
        }
    }

    pub(super) fn holds(&self, actor: usize, ticks: u64) -> bool {
        self.holders.get(&actor).is_some_and(|held| held.until > ticks)
    }

    /// Returns the last tick at which any actor relies on its lease.
    pub(super) fn last_held_tick(&self) -> Option<u64> {
        self.holders.values().map(|held| held.until - 1).max()
    }

    pub(super) fn wait(&mut self, actor: usize, until: u64) {
        self.waiting.insert(actor, until);
    }

    pub(super) fn has_waiting_writer(&self, ticks: u64) -> bool {
        self.waiting.values().any(|until| *until > ticks)
    }

    /// Records that an actor neither holds the lock nor waits for it any more.
    pub(super) fn forget(&mut self, actor: usize) {
        self.holders.remove(&actor);
        self.waiting.remove(&actor);
    }

    pub(super) fn record_link(&mut self, actor: usize, generation: u64) {
        self.linked.insert(actor, generation);
    }

    /// Records that a force-release has linked `generation`, which ends the grants below it. `is_highest` says whether
    /// that generation was the highest when it was linked.
    pub(super) fn end_below(&mut self, generation: u64, is_highest: bool) {
        // This also ends grants whose acquire has not returned yet.
        if is_highest {
            self.ended.extend(self.linked.iter().filter(|(_, linked)| **linked < generation));
        }
        // A reader's grant stays valid when higher generations are linked. So a force-release ends it only if the new
        // record is the highest.
        self.holders.retain(|_, held| held.token > generation || (held.is_reader && !is_highest));
    }

    pub(super) fn end_token(&mut self, token: u64) {
        self.holders.retain(|_, held| held.token != token);
    }
}
