//! The steps and the properties of the model.
use lock_core::OwnerId;
use lock_redlock::majority::{Votes, majority};
use lock_redlock::rules::{Action, Decision, Grant};
use stateright::{Model, Property};

use crate::redlock::state::{CLIENTS, Client, LEASE, Lease, Round, Server, State};

/// The length of a tick in microseconds, the unit of tokens.
pub(crate) const TICK: u64 = 30_000_000;

/// The maximum error of a client's clock: as much as a server tolerates.
const CLOCK_ERROR: u64 = 10_000_000;

/// A run starts late enough for a token from a clock that is three ticks behind to be positive.
const FIRST_TICK: u8 = 4;

/// The tick at which a run that checks tokens ends.
const LAST_TICK: u8 = 7;

/// Two clients that compete for one lock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Redlock {
    pub(crate) servers: usize,
    /// Whether the servers have just been started for the first time. If not, their votes already count.
    pub(crate) are_new: bool,
    /// The client that follows the rules of 064b90e, if any.
    pub(crate) legacy: Option<usize>,
    pub(crate) focus: Focus,
    pub(crate) flaw: Option<Flaw>,
}

/// The properties that one run checks. A run for all of them would have too many states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Focus {
    /// Mutual exclusion, while clients extend the lock indefinitely.
    Holders,
    /// The order of tokens, while clients with wrong clocks acquire and release the lock for a few leases.
    Tokens,
    /// Holders and restores, while one client extends the lock and the other withdraws or releases at any server.
    Restores,
}

/// A mutation that removes one rule from the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flaw {
    /// An extension counts the votes of any majority, also of servers that have just started.
    RestartedVotesExtend,
    /// The client trusts the reported uptime, which includes the current, incomplete tick.
    UptimeRoundedUp,
    /// One client uses a longer TTL than the other expects.
    LongerLease,
    /// A server grants any token, also one that is not above its fence.
    NoFence,
    /// A server grants a token however far it is from its own time.
    NoWindow,
    /// A proposal blocks the restore of all lower tokens, as in 064b90e.
    FenceBlocksRestore,
    /// A fence that a 064b90e client has raised does not block a restore.
    LegacyFenceIgnored,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Step {
    /// Time advances by one tick.
    Tick,
    Acquire {
        client: usize,
        token: u64,
    },
    Extend {
        client: usize,
    },
    /// A client releases the lock, or abandons its acquire.
    Leave {
        client: usize,
    },
    /// A request arrives, and the server responds.
    Arrive {
        server: usize,
        client: usize,
    },
    Restore {
        server: usize,
        client: usize,
    },
    /// A release or a withdrawal arrives.
    End {
        server: usize,
        client: usize,
    },
    Restart {
        server: usize,
    },
}

impl Redlock {
    fn has(&self, flaw: Flaw) -> bool {
        self.flaw == Some(flaw)
    }

    fn lease_of(&self, client: usize) -> u8 {
        if client == 0 && self.has(Flaw::LongerLease) { LEASE + 1 } else { LEASE }
    }

    fn tokens(&self, client: usize, now: u8) -> Vec<u64> {
        let time = u64::from(now) * TICK + client as u64;
        match self.focus {
            Focus::Holders | Focus::Restores => vec![time],
            Focus::Tokens if self.has(Flaw::NoWindow) => vec![time - 3 * TICK, time],
            Focus::Tokens => vec![time - CLOCK_ERROR, time + CLOCK_ERROR],
        }
    }

    /// Applies a client's request at `server`, and returns whether the server accepts it.
    fn decide(&self, server: &mut Server, action: Action, now: u8, client: usize) -> bool {
        let mut time = u64::from(now) * TICK;
        match action {
            Action::Acquire(_) if self.has(Flaw::NoFence) => server.record.state.fence = 0,
            Action::Acquire(grant) if self.has(Flaw::NoWindow) => time = grant.token,
            Action::Restore(_) if self.has(Flaw::FenceBlocksRestore) => server.record.ended = server.record.state.fence,
            _ => {}
        }
        let record = &mut server.record;
        let fence = record.state.fence;
        let is_legacy = self.legacy == Some(client);
        let decision = if is_legacy { record.state.decide(action, time) } else { record.decide(action, time) };
        if is_legacy && record.state.fence != fence {
            server.blocked = record.state.fence;
            // The script has overwritten the key that holds both numbers.
            if !self.has(Flaw::LegacyFenceIgnored) {
                record.ended = record.state.fence;
            }
        } else if !is_legacy && let Action::End(grant) = action {
            server.blocked = server.blocked.max(grant.token);
        }
        let is_accepted = decision == Decision::Yes;
        server.remaining = match record.state.held {
            None => 0,
            Some(_) if is_accepted => server.remaining.max(self.lease_of(client)),
            Some(_) => server.remaining,
        };
        is_accepted
    }

    /// Returns whether `server` would accept a restore of the client's proposal once its lock is free.
    fn would_restore(&self, state: &State, server: &Server, client: usize) -> bool {
        let mut server = server.clone();
        server.record.state.held = None;
        let proposal = state.clients[client].proposal;
        proposal.is_some_and(|grant| self.decide(&mut server, Action::Restore(grant), state.now, client))
    }

    /// Liveness: a holder retries its restore, so a server that accepts it whenever it is free is repaired.
    fn holder_can_restore(&self, state: &State) -> bool {
        if self.focus != Focus::Restores || self.legacy.is_some() {
            return true;
        }
        let granted = (0..CLIENTS).filter(|client| state.clients[*client].was_granted);
        let newest = granted.max_by_key(|client| state.clients[*client].proposal.map(|grant| grant.token));
        match newest {
            Some(holder) if state.clients[holder].lease.is_some() => {
                state.servers.iter().all(|server| self.would_restore(state, server, holder))
            }
            _ => true,
        }
    }

    fn ended_grants_stay_ended(&self, state: &State) -> bool {
        if self.focus != Focus::Restores {
            return true;
        }
        for server in &state.servers {
            for client in 0..CLIENTS {
                let has_ended = state.clients[client].proposal.is_some_and(|grant| grant.token <= server.blocked);
                if has_ended && self.would_restore(state, server, client) {
                    return false;
                }
            }
        }
        true
    }

    /// Counts a server's acceptance at its client, which may complete a quorum.
    fn count(&self, state: &mut State, client: usize, action: Action, is_old: bool) {
        let sender = &mut state.clients[client];
        let Some(round) = &mut sender.round else { return };
        let (Action::Acquire(grant) | Action::Extend(grant)) = action else { return };
        round.votes.add(is_old);
        if !round.votes.is_quorum(self.servers) {
            return;
        }
        // The lease starts before the first request, and an extension is too late once the lease has expired.
        let remaining = self.lease_of(client).saturating_sub(round.age);
        let is_in_time = remaining > 0 && (sender.lease.is_some() || matches!(action, Action::Acquire(_)));
        sender.lease = if is_in_time { Some(Lease { grant, remaining }) } else { None };
        sender.was_granted = true;
        let above = sender.round.take().unwrap().above;
        for server in &mut state.servers {
            // A request that is still in flight can only copy the grant to a server that lacks it, as a restore does.
            server.in_flight[client] = None;
        }
        if let Action::Acquire(_) = action
            && self.focus == Focus::Tokens
        {
            state.has_token_regression |= grant.token <= above || state.granted.contains(&grant.token);
            state.granted.push(grant.token);
            state.granted.sort_unstable();
        }
    }
}

impl Model for Redlock {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let server = Server { age: if self.are_new { 0 } else { LEASE }, data_age: LEASE, ..Server::default() };
        let servers = vec![server; self.servers];
        vec![State {
            now: FIRST_TICK,
            servers,
            clients: Default::default(),
            granted: Vec::new(),
            has_token_regression: false,
        }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        let finished = state.clients.iter().filter_map(Client::cleanup).count();
        // One restart alone does no harm, and after a few leases no server stores a token.
        let is_done = match self.focus {
            Focus::Holders => finished > 0,
            Focus::Tokens => finished == CLIENTS || state.now == LAST_TICK,
            Focus::Restores => finished == CLIENTS,
        };
        if is_done {
            return;
        }
        steps.push(Step::Tick);
        for (number, client) in state.clients.iter().enumerate() {
            let is_busy = client.is_busy();
            if client.proposal.is_none() {
                let tokens = self.tokens(number, state.now).into_iter();
                steps.extend(tokens.map(|token| Step::Acquire { client: number, token }));
            }
            if is_busy && self.focus != Focus::Holders {
                steps.push(Step::Leave { client: number });
            }
            if is_busy && client.round.is_none() && self.focus != Focus::Tokens {
                steps.push(Step::Extend { client: number });
            }
        }
        let recently_restarted = state.servers.iter().filter(|server| server.data_age < LEASE).count();
        for (number, server) in state.servers.iter().enumerate() {
            for client in 0..CLIENTS {
                if server.in_flight[client].is_some() {
                    steps.push(Step::Arrive { server: number, client });
                }
                let held = server.record.state.held;
                let sender = &state.clients[client];
                // A real holder restores only after an acquire or an extension, but safety does not depend on that.
                if sender.lease.is_some() && held.is_none() {
                    steps.push(Step::Restore { server: number, client });
                }
                if sender.cleanup().is_some() && (held == sender.proposal || self.focus == Focus::Restores) {
                    steps.push(Step::End { server: number, client });
                }
            }
            let restarted_with_this = if server.data_age < LEASE { recently_restarted } else { recently_restarted + 1 };
            if restarted_with_this < majority(self.servers) {
                steps.push(Step::Restart { server: number });
            }
        }
    }

    fn next_state(&self, last: &State, step: Step) -> Option<State> {
        let mut state = last.clone();
        match step {
            Step::Tick => {
                if self.focus == Focus::Tokens {
                    state.now += 1;
                }
                state.tick();
            }
            Step::Acquire { client, token } => {
                let grant = Grant { owner: format!("{client:032x}").parse::<OwnerId>().unwrap(), token };
                let above = state.granted.last().copied().unwrap_or(0);
                let round = Some(Round { grant, age: 0, votes: Votes::default(), above });
                state.clients[client] = Client { proposal: Some(grant), round, ..Client::default() };
                for server in &mut state.servers {
                    server.in_flight[client] = Some(Action::Acquire(grant));
                }
            }
            Step::Extend { client } => {
                let grant = state.clients[client].lease?.grant;
                state.clients[client].round = Some(Round { grant, age: 0, votes: Votes::default(), above: 0 });
                // The other servers reject it. A later `Extend` step covers a server that is restored in time.
                let storing = state.servers.iter_mut().filter(|server| server.record.state.held == Some(grant));
                for server in storing {
                    server.in_flight[client] = Some(Action::Extend(grant));
                }
            }
            Step::Leave { client } => {
                state.clients[client].round = None;
                state.clients[client].lease = None;
            }
            Step::Arrive { server, client } => {
                let server = &mut state.servers[server];
                let action = server.in_flight[client].take()?;
                let age = if self.has(Flaw::UptimeRoundedUp) { server.age + 1 } else { server.age };
                let counts_anyway = matches!(action, Action::Extend(_)) && self.has(Flaw::RestartedVotesExtend);
                let is_accepted = self.decide(server, action, last.now, client);
                if is_accepted {
                    self.count(&mut state, client, action, age >= LEASE || counts_anyway);
                }
            }
            Step::Restore { server, client } => {
                let grant = last.clients[client].lease?.grant;
                self.decide(&mut state.servers[server], Action::Restore(grant), last.now, client);
            }
            Step::End { server, client } => {
                self.decide(&mut state.servers[server], last.clients[client].cleanup()?, last.now, client);
            }
            Step::Restart { server } => state.servers[server] = Server::default(),
        }
        for (number, client) in state.clients.iter().enumerate() {
            // The requests of a client that neither awaits votes nor holds the lock no longer matter.
            if !client.is_busy() {
                for server in &mut state.servers {
                    server.in_flight[number] = None;
                }
            }
        }
        state.servers.sort_unstable();
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("mutual exclusion", |_, state: &State| {
                state.clients.iter().filter(|client| client.lease.is_some()).count() < 2
            }),
            Property::always("tokens increase strictly", |_, state: &State| !state.has_token_regression),
            Property::always("every server accepts the holder's restore", Self::holder_can_restore),
            Property::always("an ended grant is not restored", Self::ended_grants_stay_ended),
        ]
    }
}
