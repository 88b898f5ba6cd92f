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
    pub(crate) lease: Option<Lease>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Lease {
    pub(crate) grant: Grant,
    /// The remaining TTL, by the client's own clock.
    pub(crate) remaining: u8,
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
    /// Returns whether the client awaits votes or holds the lock.
    pub(crate) fn is_busy(&self) -> bool {
        self.round.is_some() || self.lease.is_some()
    }

    /// Returns the request that a client sends once it has given up or released the lock.
    pub(crate) fn cleanup(&self) -> Option<Action> {
        if self.is_busy() {
            return None;
        }
        let grant = self.proposal?;
        Some(if self.was_granted { Action::End(grant) } else { Action::Withdraw(grant) })
    }
}

impl State {
    /// Ages the servers, leases and requests by one tick.
    pub(crate) fn tick(&mut self) {
        for server in &mut self.servers {
            server.age = LEASE.min(server.age + 1);
            server.data_age = LEASE.min(server.data_age + 1);
            server.remaining = server.remaining.saturating_sub(1);
            if server.remaining == 0 {
                server.record.state.held = None;
            }
        }
        for client in &mut self.clients {
            if let Some(lease) = &mut client.lease {
                lease.remaining -= 1;
            }
            client.lease.take_if(|lease| lease.remaining == 0);
            if let Some(round) = &mut client.round {
                round.age += 1;
            }
            // The client eventually abandons the request, but safety does not depend on that.
            client.round.take_if(|round| round.age == LEASE);
        }
    }
}
