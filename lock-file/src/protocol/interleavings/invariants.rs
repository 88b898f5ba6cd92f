//! What the actors believe of their locks, and the properties that this must satisfy.

use std::collections::BTreeMap;

#[derive(Clone, Default, Hash)]
pub(super) struct Beliefs {
    holders: BTreeMap<usize, Belief>,
    /// Until when each waiting writer blocks new readers.
    waiting: BTreeMap<usize, u64>,
    /// The last generation that each actor linked for itself, and the last of these that was force-released.
    linked: BTreeMap<usize, u64>,
    ended: BTreeMap<usize, u64>,
    pub(super) highest_token: u64,
    pub(super) highest_writer_token: u64,
    pub(super) violation: Option<&'static str>,
}

/// That an actor holds the lock.
#[derive(Clone, Copy, Hash)]
pub(super) struct Belief {
    pub(super) token: u64,
    pub(super) until: u64,
    pub(super) is_reader: bool,
}

/// What was true when an actor began a call.
#[derive(Clone, Copy, Hash)]
pub(super) struct Sent {
    pub(super) ticks: u64,
    /// The highest token of a conflicting grant.
    pub(super) above: u64,
    /// Whether it is a reader whose grant had ended.
    pub(super) had_ended: bool,
    /// Whether it is a reader that had a waiting writer ahead.
    pub(super) was_behind: bool,
}

impl Beliefs {
    pub(super) fn sent(&self, actor: usize, is_reader: bool, ticks: u64) -> Sent {
        Sent {
            ticks,
            above: if is_reader { self.highest_writer_token } else { self.highest_token },
            had_ended: is_reader && !self.holders.contains_key(&actor),
            was_behind: is_reader && self.has_waiting_writer(ticks),
        }
    }

    pub(super) fn check(&mut self, holds: bool, violation: &'static str) {
        if !holds {
            self.violation = Some(violation);
        }
    }

    /// An actor was granted the lock, with a token that has to exceed `above`.
    pub(super) fn grant(&mut self, actor: usize, belief: Belief, above: u64, ticks: u64) {
        self.waiting.remove(&actor);
        if belief.until <= ticks || self.ended.get(&actor) == Some(&belief.token) {
            return;
        }
        let conflicts = |held: &Belief| held.until > ticks && !(held.is_reader && belief.is_reader);
        self.check(!self.holders.iter().any(|(other, held)| *other != actor && conflicts(held)), "two hold the lock");
        self.check(belief.token > above, "a token is not above an earlier one");
        self.highest_token = self.highest_token.max(belief.token);
        if !belief.is_reader {
            self.highest_writer_token = self.highest_writer_token.max(belief.token);
        }
        self.holders.insert(actor, belief);
    }

    pub(super) fn extend(&mut self, actor: usize, until: u64, ticks: u64) {
        if let Some(belief) = self.holders.get(&actor).copied() {
            self.grant(actor, Belief { until: until.max(belief.until), ..belief }, belief.token - 1, ticks);
        }
    }

    pub(super) fn holds(&self, actor: usize, ticks: u64) -> bool {
        self.holders.get(&actor).is_some_and(|belief| belief.until > ticks)
    }

    /// Returns the last tick at which any actor believes that it holds the lock.
    pub(super) fn last_held_tick(&self) -> Option<u64> {
        self.holders.values().map(|belief| belief.until - 1).max()
    }

    pub(super) fn wait(&mut self, actor: usize, until: u64) {
        self.waiting.insert(actor, until);
    }

    pub(super) fn has_waiting_writer(&self, ticks: u64) -> bool {
        self.waiting.values().any(|until| *until > ticks)
    }

    /// An actor neither holds the lock nor waits for it any more.
    pub(super) fn forget(&mut self, actor: usize) {
        self.holders.remove(&actor);
        self.waiting.remove(&actor);
    }

    pub(super) fn note_link(&mut self, actor: usize, generation: u64) {
        self.linked.insert(actor, generation);
    }

    /// A force-release has linked `generation`. Readers outlast their generations, and only the highest ends them.
    pub(super) fn end_below(&mut self, generation: u64, is_highest: bool) {
        // Its owner may not know of it yet.
        self.ended.extend(self.linked.iter().filter(|(_, linked)| is_highest && **linked < generation));
        self.holders.retain(|_, belief| belief.token > generation || (belief.is_reader && !is_highest));
    }

    pub(super) fn end_token(&mut self, token: u64) {
        self.holders.retain(|_, belief| belief.token != token);
    }
}
