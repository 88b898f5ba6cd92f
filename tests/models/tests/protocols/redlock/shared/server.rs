//! One server: the rules, with or without a flaw, and the TTL that it has granted to each client.
use std::time::Duration;

use lock_core::OwnerId;
use lock_redlock::rules::{Action, Decision, Grant, SharedRecord};

use crate::redlock::state::LEASE;

pub(super) const CLIENTS: usize = 3;

/// A mutation that removes one rule from the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flaw {
    RestartedVotesCount,
    NoPlaceholder,
    FirstReaderOutFreesTheLock,
    ReleaseIgnoresTheLockKey,
    ReadersMustExceedTheFence,
    ShortTtlShortensTheGroup,
    ExtensionRenewsOtherReaders,
    StaleReadersAreReused,
    ExtensionIgnoresTheLockKey,
    LateAcquireIsAccepted,
    LateRestoreIsAccepted,
    /// A restore has no stamp, so its token has to exceed the floor.
    FloorBlocksRestore,
    ReaderDoesNotRaiseTheFence,
    FloorStartsAtZero,
    IntentIsIgnored,
    IntentIsLeftBehind,
    IntentStopsExtensions,
    PartialGrantClearsTheIntent,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Server {
    pub(super) shared: SharedRecord,
    /// The uptime, capped at one lease.
    pub(super) age: u8,
    /// The request of each client that has not arrived yet.
    pub(super) in_flight: [Option<Request>; CLIENTS],
    /// The remainder of the TTL that it has granted to each client.
    pub(super) granted_ttl: [u8; CLIENTS],
    /// Whether each client's grant has been ended here.
    pub(super) has_ended: [bool; CLIENTS],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Request {
    pub(super) action: Action,
    /// Orders a reader's restores and its release. It is 0 in other requests.
    pub(super) stamp: u64,
}

pub(super) fn owner(client: usize) -> OwnerId {
    format!("{client:032x}").parse().unwrap()
}

pub(super) fn duration(ticks: u8) -> Duration {
    Duration::from_secs(ticks.into())
}

impl Server {
    pub(super) fn end_grant(&mut self, client: usize) {
        self.granted_ttl[client] = 0;
        self.has_ended[client] = true;
    }

    pub(super) fn tick(&mut self) {
        self.age = LEASE.min(self.age + 1);
        self.shared.pass(duration(1));
        self.granted_ttl = self.granted_ttl.map(|left| left.saturating_sub(1));
    }

    /// Returns a violation if the lock is held for a shorter or a longer time than was granted.
    pub(super) fn check_ttls(&self) -> Option<&'static str> {
        let shared = &self.shared;
        let left = |client: usize| match shared.record.state.held {
            Some(held) if held.owner == owner(client) => shared.left,
            _ => shared.reader(owner(client)).map_or(Duration::ZERO, |(_, left)| left.min(shared.left)),
        };
        let longest = duration(self.granted_ttl.into_iter().max().unwrap());
        if (0..CLIENTS).any(|client| self.has_ended[client] && !left(client).is_zero()) {
            Some("an ended grant returns")
        } else if (0..CLIENTS).any(|client| left(client) < duration(self.granted_ttl[client])) {
            Some("a server drops a grant")
        } else if shared.left > longest || (0..CLIENTS).any(|client| left(client) > duration(self.granted_ttl[client]))
        {
            Some("a server keeps a grant too long")
        } else {
            None
        }
    }

    pub(super) fn decide_for_writer(&mut self, action: Action, now: u64, flaw: Option<Flaw>) -> Decision {
        let decision = self.shared.decide_for_writer(action, duration(LEASE), now);
        if flaw == Some(Flaw::PartialGrantClearsTheIntent) && decision == Decision::Yes {
            self.shared.intent = None;
        }
        decision
    }

    pub(super) fn decide_for_old_writer(&mut self, action: Action, now: u64, flaw: Option<Flaw>) -> Decision {
        if flaw == Some(Flaw::NoPlaceholder) && self.shared.is_shared() {
            self.shared.record.state.held = None;
        }
        let record = &mut self.shared.record;
        let fence = record.state.fence;
        let decision = record.state.decide(action, now);
        if record.state.fence != fence {
            // The script has overwritten the key that holds both numbers.
            record.ended = record.state.fence;
        }
        if decision == Decision::Yes {
            self.shared.left = if record.state.held.is_some() { duration(LEASE) } else { Duration::ZERO };
        }
        decision
    }

    pub(super) fn decide_for_reader(
        &mut self,
        Request { action, mut stamp }: Request,
        ttl: u8,
        now: u64,
        flaw: Option<Flaw>,
    ) -> Decision {
        let shared = &mut self.shared;
        let before = shared.clone();

        // Some flaws change what the rules see.
        match (flaw, action) {
            (Some(Flaw::ReadersMustExceedTheFence), _) => shared.floor = shared.record.state.fence,
            // These two would also accept a late request, which must not hide their effect on the tokens.
            (Some(Flaw::FloorStartsAtZero | Flaw::ReaderDoesNotRaiseTheFence), _) if self.has_ended[0] => {
                return Decision::No;
            }
            (Some(Flaw::FloorStartsAtZero), Action::Acquire(_)) => shared.record.state.fence = 0,
            (Some(Flaw::LateRestoreIsAccepted), Action::Restore(_)) => stamp = u64::MAX,
            (Some(Flaw::FloorBlocksRestore), Action::Restore(grant)) => stamp = grant.token,
            (Some(Flaw::IntentIsIgnored), _) => shared.intent = None,
            (Some(Flaw::IntentStopsExtensions), Action::Extend(_)) if shared.intent.is_some() => return Decision::No,
            (Some(Flaw::ExtensionIgnoresTheLockKey), Action::Extend(Grant { owner, .. }))
                if shared.readers.contains_key(&owner) =>
            {
                return Decision::Yes;
            }
            _ => {}
        }
        let decision = shared.decide_for_reader(action, stamp, duration(ttl), now);

        // Others change what the rules have stored.
        let is_end = matches!(action, Action::End(_) | Action::Withdraw(_));
        let is_accepted = decision == Decision::Yes;
        match flaw {
            Some(Flaw::FirstReaderOutFreesTheLock) if is_end && is_accepted => shared.record.state.held = None,
            Some(Flaw::ReleaseIgnoresTheLockKey) if is_end && !before.is_shared() => shared.record.state.held = None,
            Some(Flaw::ShortTtlShortensTheGroup) if is_accepted => shared.left = duration(ttl),
            Some(Flaw::ExtensionRenewsOtherReaders) if matches!(action, Action::Extend(_)) => {
                for (_, left) in shared.readers.values_mut() {
                    *left = shared.left;
                }
            }
            Some(Flaw::StaleReadersAreReused) if !before.is_shared() => shared.readers.extend(before.readers),
            Some(Flaw::LateAcquireIsAccepted) if is_end => {
                shared.floor = before.floor;
                shared.record.state.fence = before.record.state.fence;
            }
            Some(Flaw::FloorStartsAtZero) => {
                shared.record.state.fence = shared.record.state.fence.max(before.record.state.fence);
            }
            Some(Flaw::ReaderDoesNotRaiseTheFence) => shared.record.state.fence = before.record.state.fence,
            _ => {}
        }
        decision
    }
}
