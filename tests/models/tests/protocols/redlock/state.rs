//! The state of the servers and the clients.
use lock_redlock::majority::Votes;
use lock_redlock::rules::{Action, Grant, LockRecord};

/// The longest lease, in ticks.
pub(crate) const LEASE: u8 = 2;

pub(crate) const CLIENTS: usize = 2;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct State {
    /// The current tick. It advances only if tokens are checked.
    pub(crate) now: u8,
    /// Sorted: it does not matter which server is which.
    pub(crate) servers: Vec<Server>,
    pub(crate) clients: [Client; CLIENTS],
    /// The tokens that were granted, if they are checked.
    pub(crate) granted: Vec<u64>,
    pub(crate) has_token_regression: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Server {
    pub(crate) record: LockRecord,
    /// The remaining TTL of the grant.
    pub(crate) remaining: u8,
    /// The uptime, capped at one lease.
    pub(crate) age: u8,
    /// The time since the server last lost its data, capped at one lease.
    pub(crate) data_age: u8,
    /// The request of each client that has not arrived yet.
    pub(crate) in_flight: [Option<Action>; CLIENTS],
    /// The highest token that was released here, or to which a 064b90e client has raised the fence.
    pub(crate) blocked: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Client {
    pub(crate) proposal: Option<Grant>,
    pub(crate) was_granted: bool,
    pub(crate) round: Option<Round>,
    /// Its grant, and the remaining TTL by its own clock.
    pub(crate) lease: Option<(Grant, u8)>,
}

/// A request that is collecting votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Round {
    pub(crate) grant: Grant,
    pub(crate) age: u8,
    pub(crate) votes: Votes,
    /// The highest token that was granted before it.
    pub(crate) above: u64,
}

impl Client {
    /// Returns the request that a client sends once it has given up or released the lock.
    pub(crate) fn cleanup(&self) -> Option<Action> {
        let action = if self.was_granted { Action::End } else { Action::Withdraw };
        self.proposal.filter(|_| self.round.is_none() && self.lease.is_none()).map(action)
    }
}

impl State {
    pub(crate) fn pass(&mut self) {
        for server in &mut self.servers {
            (server.age, server.data_age) = (LEASE.min(server.age + 1), LEASE.min(server.data_age + 1));
            server.remaining = server.remaining.saturating_sub(1);
            server.record.state.held.take_if(|_| server.remaining == 0);
        }
        for client in &mut self.clients {
            client.lease = client
                .lease
                .and_then(|(grant, remaining)| Some((grant, remaining - 1)).filter(|(_, remaining)| *remaining > 0));
            if let Some(round) = &mut client.round {
                round.age += 1;
            }
            // The client eventually abandons the request, but safety does not depend on that.
            client.round.take_if(|round| round.age == LEASE);
        }
    }
}
