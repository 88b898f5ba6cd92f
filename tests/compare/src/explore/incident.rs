//! What happened to the servers and workers in a round.
use std::collections::HashMap;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use lock_core::BootTime;

use super::schedule::Step;

/// A step that was carried out.
#[derive(Clone, Debug)]
pub(super) struct Incident {
    pub(super) step: Step,
    pub(super) injected: Injected,
    pub(super) from: BootTime,
    pub(super) until: BootTime,
}

/// Where a fault was injected.
#[derive(Clone, Debug)]
pub(super) struct Injected {
    /// The index of the server, or the number of the worker.
    pub(super) target: usize,
    /// Whether that server granted locks.
    pub(super) was_primary: bool,
    pub(super) description: String,
}

/// A period, from its start to its end.
pub(super) type Span = (BootTime, BootTime);

/// The changes of leadership that were observed.
#[derive(Clone, Debug, Default)]
pub(super) struct Roles {
    /// The usual number of primaries. It is 0 if the servers have no roles.
    pub(super) shards: usize,
    /// The primaries since there were last as many as there are shards.
    known: Vec<usize>,
    updated: Option<BootTime>,
    /// When each server was last seen not to be a primary.
    last_replica: HashMap<usize, BootTime>,
    /// Each server that was promoted, and the period in which that happened.
    pub(super) promotions: Vec<(usize, Span)>,
    /// When more servers considered themselves a primary than there are shards.
    pub(super) splits: Vec<Span>,
}

impl Roles {
    pub(super) fn new(primaries: Vec<usize>) -> Self {
        Self { shards: primaries.len(), known: primaries, ..Self::default() }
    }

    /// Returns whether `server` grants locks, as all do if they have no roles.
    pub(super) fn is_primary(&self, server: usize) -> bool {
        self.shards == 0 || self.known.contains(&server)
    }

    /// Returns the primary that was promoted last, or else the first one.
    pub(super) fn leader(&self) -> usize {
        let mut promoted = self.promotions.iter().rev().map(|(server, _)| server);
        promoted.find(|server| self.known.contains(server)).or(self.known.first()).copied().unwrap_or(0)
    }

    /// Records whether each server considered itself a primary during `poll`, if it responded. Returns a server that
    /// was promoted. A poll that began before the last update is outdated.
    pub(super) fn update(&mut self, responses: &[Option<bool>], poll: Span) -> Option<usize> {
        if self.updated > Some(poll.0) {
            return None;
        }
        self.updated = Some(poll.1);
        let with = |response| (0..responses.len()).filter(move |server| responses[*server] == Some(response));
        let current = Vec::from_iter(with(true));
        let promoted = Vec::from_iter(with(true).filter(|server| !self.known.contains(server)));
        for server in &promoted {
            self.promotions.push((*server, (self.last_replica.get(server).copied().unwrap_or(poll.0), poll.1)));
        }
        self.last_replica.extend(with(false).map(|server| (server, poll.0)));
        if current.len() > self.shards {
            self.splits.push((self.promotions.last().map_or(poll.0, |(_, span)| span.0), poll.1));
        }
        if current.len() == self.shards {
            self.known = current;
        } else {
            self.known.extend(&promoted);
        }
        promoted.first().copied()
    }
}

/// Adds a multiple of the TTL to a clock's offset in seconds. Returns the new offset, and a description.
pub(super) fn clock_jump(offset: &AtomicI64, ttl: Duration, ttls: f64) -> (i64, String) {
    let seconds = (ttl.as_secs_f64() * ttls).round() as i64;
    let direction = if seconds < 0 { "back" } else { "forward" };
    let state = format!("has its clock set {direction} by {} s", seconds.abs());
    (offset.fetch_add(seconds, Ordering::Relaxed) + seconds, state)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_promotion_counts_from_the_last_response_as_a_replica() {
        let at = |seconds| BootTime::from_boot(Duration::from_secs(seconds));
        let mut roles = Roles::new(vec![0]);
        let (primary, replica, paused) = (Some(true), Some(false), None);
        let polls = [[paused, replica], [primary, replica], [primary, paused], [primary, primary], [replica, primary]];
        let promoted = (0..).zip(polls).map(|(second, poll)| roles.update(&poll, (at(second), at(second + 1))));
        assert_eq!(Vec::from_iter(promoted), [None, None, None, Some(1), None]);
        assert_eq!(roles.promotions, [(1, (at(1), at(4)))]);
        assert_eq!(roles.splits, [(at(1), at(4))]);
        assert_eq!((roles.leader(), roles.is_primary(0)), (1, false));
    }
}
