//! The state of the servers and the clients.
use lock_redlock::majority::{Votes, majority};
use lock_redlock::rules::{Action, Grant};

use super::server::{CLIENTS, Request, Server};
use crate::redlock::protocol::TICK;

pub(super) const SERVERS: usize = 3;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct State {
    pub(super) now: u8,
    /// Sorted: it does not matter which server is which.
    pub(super) servers: [Server; SERVERS],
    pub(super) clients: [Client; CLIENTS],
    pub(super) has_restarted: bool,
    pub(super) is_forced: bool,
    pub(super) violation: Option<&'static str>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Client {
    pub(super) proposal: Option<Grant>,
    pub(super) round: Option<Round>,
    /// The tick at which its lease expires. It is 0 until it is granted.
    pub(super) until: u8,
    pub(super) has_left: bool,
    /// The highest conflicting token that was granted before its request.
    pub(super) above: u64,
    /// For a writer, how many servers have its intent.
    pub(super) intents: usize,
    /// For a reader, whether a writer was waiting when it sent its request.
    pub(super) is_behind: bool,
    pub(super) newest_stamp: u64,
}

/// A request that is collecting votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Round {
    pub(super) votes: Votes,
    /// The tick at which the lease from this request would expire.
    pub(super) until: u8,
}

impl Client {
    pub(super) fn holds(&self, now: u8) -> bool {
        self.until > now && !self.has_left
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.intents >= majority(SERVERS) && self.until == 0 && !self.has_left
    }
}

impl State {
    pub(super) fn time(&self) -> u64 {
        u64::from(self.now + 1) * TICK
    }

    /// Records `violation` unless the property `holds`. Only the first violation is kept.
    pub(super) fn check(&mut self, holds: bool, violation: &'static str) {
        if !holds {
            self.violation.get_or_insert(violation);
        }
    }

    /// Sends an acquire or an extension to all servers.
    pub(super) fn start_round(&mut self, client: usize, action: Action, ttl: u8) {
        self.clients[client].round = Some(Round { votes: Votes::default(), until: self.now + ttl });
        for server in &mut self.servers {
            server.in_flight[client] = Some(Request { action, stamp: 0 });
        }
    }
}
