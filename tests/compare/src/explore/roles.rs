//! Tracks which servers are primaries, by polling them.
use std::collections::HashMap;
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::BootTime;
use tokio::time::timeout;

use crate::servers::Servers;
use crate::span::Span;

/// The result of polling one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PolledRole {
    Primary,
    /// The server is a replica, or is down.
    NotPrimary,
    TimedOut,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Promotion {
    pub(super) server: usize,
    /// The server became a primary at some time within this span.
    pub(super) span: Span,
}

/// The changes of leadership that were observed.
#[derive(Clone, Debug, Default)]
pub(super) struct Roles {
    /// The usual number of primaries. It is 0 if the servers have no roles.
    pub(super) shards: usize,
    /// The servers that are treated as primaries. A poll that finds exactly `shards` primaries replaces this list. Any
    /// other poll only adds the newly promoted servers.
    primaries: Vec<usize>,
    /// When the most recently recorded poll ended.
    updated: Option<BootTime>,
    /// When each server was last seen not to be a primary.
    last_seen_as_replica: HashMap<usize, BootTime>,
    pub(super) promotions: Vec<Promotion>,
    /// The spans in which more servers considered themselves a primary than there are shards.
    pub(super) splits: Vec<Span>,
}

impl Roles {
    /// Starts from a poll of the servers before any fault.
    pub(super) fn new(responses: &[PolledRole]) -> Self {
        let primaries = servers_with(PolledRole::Primary, responses);
        Self { shards: primaries.len(), primaries, ..Self::default() }
    }

    /// Returns whether `server` grants locks. If the servers have no roles, all of them do.
    pub(super) fn is_primary(&self, server: usize) -> bool {
        self.shards == 0 || self.primaries.contains(&server)
    }

    /// Returns the most recently promoted of the current primaries. If none of them was promoted, returns the first
    /// primary.
    pub(super) fn leader(&self) -> usize {
        match self.promotions.iter().rfind(|promotion| self.primaries.contains(&promotion.server)) {
            Some(promotion) => promotion.server,
            None => self.primaries.first().copied().unwrap_or(0),
        }
    }

    /// Records the responses to a poll, and returns a server that was promoted, if any.
    pub(super) fn update(&mut self, responses: &[PolledRole], poll: Span) -> Option<usize> {
        let is_outdated = self.updated.is_some_and(|updated| poll.start < updated);
        if is_outdated {
            return None;
        }
        self.updated = Some(poll.end);

        let current = servers_with(PolledRole::Primary, responses);
        let promoted = Vec::from_iter(current.iter().copied().filter(|server| !self.primaries.contains(server)));
        for server in &promoted {
            let earliest = self.last_seen_as_replica.get(server).copied().unwrap_or(poll.start);
            self.promotions.push(Promotion { server: *server, span: Span::new(earliest, poll.end) });
        }
        for server in servers_with(PolledRole::NotPrimary, responses) {
            self.last_seen_as_replica.insert(server, poll.start);
        }

        if current.len() > self.shards {
            let earliest = self.promotions.last().map_or(poll.start, |promotion| promotion.span.start);
            self.splits.push(Span::new(earliest, poll.end));
        }
        if current.len() == self.shards {
            self.primaries = current;
        } else {
            self.primaries.extend(&promoted);
        }
        promoted.first().copied()
    }
}

fn servers_with(role: PolledRole, responses: &[PolledRole]) -> Vec<usize> {
    (0..responses.len()).filter(|server| responses[*server] == role).collect()
}

/// Polls each server that stores locks, with a timeout of `limit`. Returns an empty list if the servers have no roles.
pub(super) async fn poll_roles(servers: &dyn Servers, limit: Duration) -> Vec<PolledRole> {
    let Some(probe) = servers.primary_probe() else { return Vec::new() };
    let data_servers = servers.all().iter().take(servers.data_servers());
    let polls = data_servers.map(async |server| match timeout(limit, probe.succeeds(server.address())).await {
        Ok(true) => PolledRole::Primary,
        Ok(false) => PolledRole::NotPrimary,
        Err(_) => PolledRole::TimedOut,
    });
    join_all(polls).await
}

#[cfg(test)]
mod tests {
    use PolledRole::*;

    use super::*;

    #[test]
    fn a_promotion_counts_from_the_last_response_as_a_replica() {
        let at = |seconds| BootTime::from_boot(Duration::from_secs(seconds));
        let mut roles = Roles::new(&[Primary, NotPrimary]);
        let polls = [
            [TimedOut, NotPrimary],
            [Primary, NotPrimary],
            [Primary, TimedOut],
            [Primary, Primary],
            [NotPrimary, Primary],
        ];
        let mut promoted = Vec::new();
        for (second, responses) in (0..).zip(polls) {
            promoted.push(roles.update(&responses, Span::new(at(second), at(second + 1))));
        }
        assert_eq!(promoted, [None, None, None, Some(1), None]);
        assert_eq!(roles.promotions, [Promotion { server: 1, span: Span::new(at(1), at(4)) }]);
        assert_eq!(roles.splits, [Span::new(at(1), at(4))]);
        assert_eq!(roles.leader(), 1);
        assert!(!roles.is_primary(0));
    }
}
