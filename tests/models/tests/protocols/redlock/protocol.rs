//! The steps and the properties of the model.
use lock_core::OwnerId;
use lock_redlock::majority::{Votes, majority};
use lock_redlock::rules::{Action, Decision, Grant};
use stateright::{Model, Property};

use crate::redlock::state::{CLIENTS, Client, LEASE, Round, Server, State};

/// A step in microseconds, as tokens count.
pub(crate) const STEP: u64 = 30_000_000;

/// By how much a client's clock may be wrong: as much as a server tolerates.
const CLOCK_ERROR: u64 = 10_000_000;

/// Two clients that want one lock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Redlock {
    pub(crate) servers: usize,
    /// Whether the servers have just been started for the first time. If not, they have been up for long.
    pub(crate) are_new: bool,
    /// The client that follows the rules of 064b90e, if any.
    pub(crate) legacy: Option<usize>,
    pub(crate) watched: Watched,
    pub(crate) flaw: Option<Flaw>,
}

/// What is checked. All together are too much for one run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Watched {
    /// Who holds the lock, while clients extend it for ever.
    Holders,
    /// The tokens, while clients whose clocks are wrong take the lock and let go of it, within a few leases.
    Tokens,
    /// Holders and restores, while one client extends the lock and the other withdraws or releases at any server.
    Restores,
}

/// What the protocol would be without one of its rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flaw {
    /// An extension counts the votes of any majority, also of servers that have just started.
    YoungVotesExtend,
    /// A server's own age is believed, and it counts a step that is not over.
    UptimeAtItsWord,
    /// One client takes longer leases than the other expects.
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
    /// A step of time passes.
    Pass,
    Acquire {
        client: usize,
        token: u64,
    },
    Extend {
        client: usize,
    },
    /// A client lets go of the lock, or gives up.
    Leave {
        client: usize,
    },
    /// What was asked arrives, and is answered.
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
        let time = u64::from(now) * STEP + client as u64;
        match self.watched {
            Watched::Holders | Watched::Restores => vec![time],
            Watched::Tokens if self.has(Flaw::NoWindow) => vec![time - 3 * STEP, time],
            Watched::Tokens => vec![time - CLOCK_ERROR, time + CLOCK_ERROR],
        }
    }

    fn decide(&self, server: &mut Server, action: Action, now: u8, client: usize) -> bool {
        let mut time = u64::from(now) * STEP;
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
        let said_yes = decision == Decision::Yes;
        server.left = match record.state.held {
            None => 0,
            Some(_) if said_yes => server.left.max(self.lease_of(client)),
            Some(_) => server.left,
        };
        said_yes
    }

    /// Returns whether `server` would accept a restore of the client's proposal once its lock is free.
    fn would_restore(&self, state: &State, server: &Server, client: usize) -> bool {
        let mut server = server.clone();
        server.record.state.held = None;
        let proposal = state.clients[client].proposal;
        proposal.is_some_and(|grant| self.decide(&mut server, Action::Restore(grant), state.now, client))
    }

    /// A server's yes reaches its client, which may have the lock now.
    fn count(&self, state: &mut State, client: usize, action: Action, is_old: bool) {
        let asking = &mut state.clients[client];
        let Some(round) = &mut asking.round else { return };
        let (Action::Acquire(grant) | Action::Extend(grant)) = action else { return };
        round.votes.add(is_old);
        if !round.votes.is_quorum(self.servers) {
            return;
        }
        // Counted from before the first request, and an extension is too late when the lease is over.
        let left = self.lease_of(client).saturating_sub(round.age);
        let is_in_time = left > 0 && (asking.lease.is_some() || matches!(action, Action::Acquire(_)));
        asking.lease = is_in_time.then_some((grant, left));
        asking.was_granted = true;
        let above = asking.round.take().unwrap().above;
        for server in &mut state.servers {
            // What is still on its way can only bring the grant to a server that lacks it, as restoring it does.
            server.asked[client] = None;
        }
        if let Action::Acquire(_) = action
            && self.watched == Watched::Tokens
        {
            state.have_fallen |= grant.token <= above || state.granted.contains(&grant.token);
            state.granted.push(grant.token);
            state.granted.sort_unstable();
        }
    }
}

impl Model for Redlock {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let server = Server { age: if self.are_new { 0 } else { LEASE }, memory: LEASE, ..Server::default() };
        let servers = vec![server; self.servers];
        vec![State { now: 4, servers, clients: Default::default(), granted: Vec::new(), have_fallen: false }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        let through = state.clients.iter().filter_map(Client::cleanup).count();
        // One restart alone does no harm, and after a few leases nobody remembers a token.
        let is_over = match self.watched {
            Watched::Holders => through > 0,
            Watched::Tokens => through == CLIENTS || state.now == 7,
            Watched::Restores => through == CLIENTS,
        };
        if is_over {
            return;
        }
        steps.push(Step::Pass);
        for (number, client) in state.clients.iter().enumerate() {
            let is_busy = client.round.is_some() || client.lease.is_some();
            if client.proposal.is_none() {
                let tokens = self.tokens(number, state.now).into_iter();
                steps.extend(tokens.map(|token| Step::Acquire { client: number, token }));
            }
            if is_busy && self.watched != Watched::Holders {
                steps.push(Step::Leave { client: number });
            }
            if is_busy && client.round.is_none() && self.watched != Watched::Tokens {
                steps.push(Step::Extend { client: number });
            }
        }
        let forgetful = state.servers.iter().filter(|server| server.memory < LEASE).count();
        for (number, server) in state.servers.iter().enumerate() {
            for client in 0..CLIENTS {
                if server.asked[client].is_some() {
                    steps.push(Step::Arrive { server: number, client });
                }
                let held = server.record.state.held;
                let sender = &state.clients[client];
                // A real holder restores only after an acquire or an extension, but safety does not depend on that.
                if sender.lease.is_some() && held.is_none() {
                    steps.push(Step::Restore { server: number, client });
                }
                if sender.cleanup().is_some() && (held == sender.proposal || self.watched == Watched::Restores) {
                    steps.push(Step::End { server: number, client });
                }
            }
            if forgetful + usize::from(server.memory == LEASE) < majority(self.servers) {
                steps.push(Step::Restart { server: number });
            }
        }
    }

    fn next_state(&self, last: &State, step: Step) -> Option<State> {
        let mut state = last.clone();
        match step {
            Step::Pass => {
                state.now += u8::from(self.watched == Watched::Tokens);
                state.pass();
            }
            Step::Acquire { client, token } => {
                let grant = Grant { owner: format!("{client:032x}").parse::<OwnerId>().unwrap(), token };
                let above = state.granted.last().copied().unwrap_or(0);
                let round = Some(Round { grant, age: 0, votes: Votes::default(), above });
                state.clients[client] = Client { proposal: Some(grant), round, ..Client::default() };
                state.servers.iter_mut().for_each(|server| server.asked[client] = Some(Action::Acquire(grant)));
            }
            Step::Extend { client } => {
                let (grant, _) = state.clients[client].lease?;
                state.clients[client].round = Some(Round { grant, age: 0, votes: Votes::default(), above: 0 });
                // The others say no. One that gets the grant back in time was asked after that.
                let have_it = state.servers.iter_mut().filter(|server| server.record.state.held == Some(grant));
                have_it.for_each(|server| server.asked[client] = Some(Action::Extend(grant)));
            }
            Step::Leave { client } => (state.clients[client].round, state.clients[client].lease) = (None, None),
            Step::Arrive { server, client } => {
                let server = &mut state.servers[server];
                let action = server.asked[client].take()?;
                let age = server.age + u8::from(self.has(Flaw::UptimeAtItsWord));
                let counts_anyway = matches!(action, Action::Extend(_)) && self.has(Flaw::YoungVotesExtend);
                if self.decide(server, action, last.now, client) {
                    self.count(&mut state, client, action, age >= LEASE || counts_anyway);
                }
            }
            Step::Restore { server, client } => {
                let (grant, _) = last.clients[client].lease?;
                self.decide(&mut state.servers[server], Action::Restore(grant), last.now, client);
            }
            Step::End { server, client } => {
                self.decide(&mut state.servers[server], last.clients[client].cleanup()?, last.now, client);
            }
            Step::Restart { server } => state.servers[server] = Server::default(),
        }
        for (number, client) in state.clients.iter().enumerate() {
            // Nothing matters any more of a client that neither asks nor holds.
            for server in state.servers.iter_mut().filter(|_| client.lease.is_none()) {
                server.asked[number].take_if(|_| client.round.is_none());
            }
        }
        state.servers.sort_unstable();
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("at most one holds the lock", |_, state: &State| {
                state.clients.iter().filter(|client| client.lease.is_some()).count() < 2
            }),
            Property::always("tokens rise", |_, state: &State| !state.have_fallen),
            // Liveness: a holder retries its restore, so a server that accepts it whenever it is free is repaired.
            Property::always("every server accepts the holder's restore", |model: &Self, state: &State| {
                let granted = (0..CLIENTS).filter(|client| state.clients[*client].was_granted);
                let newest = granted.max_by_key(|client| state.clients[*client].proposal.map(|grant| grant.token));
                let is_accepted =
                    |holder| state.servers.iter().all(|server| model.would_restore(state, server, holder));
                model.watched != Watched::Restores
                    || model.legacy.is_some()
                    || newest.filter(|client| state.clients[*client].lease.is_some()).is_none_or(is_accepted)
            }),
            Property::always("an ended grant is not restored", |model: &Self, state: &State| {
                let revives = |server: &Server, client: usize| {
                    state.clients[client].proposal.is_some_and(|grant| grant.token <= server.blocked)
                        && model.would_restore(state, server, client)
                };
                model.watched != Watched::Restores
                    || !state.servers.iter().any(|server| (0..CLIENTS).any(|client| revives(server, client)))
            }),
        ]
    }
}
