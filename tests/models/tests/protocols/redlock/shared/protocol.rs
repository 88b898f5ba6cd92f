//! The steps of the clients, and the properties that concern more than one server.
use lock_redlock::rules::{Action, Decision, Grant};
use stateright::{Model, Property};

use super::server::{CLIENTS, Flaw, Request, Server, duration, owner};
use super::state::{Client, Round, SERVERS, State};
use crate::redlock::state::LEASE;

/// The offset of a restore's stamp from the current time. It is above that of every token of the same tick.
const STAMP: u64 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Reader,
    /// A reader whose TTL is one tick.
    ShortReader,
    Writer,
    /// A writer that follows the rules of release 064b90e.
    OldWriter,
}

/// The events that may occur besides one acquire by each client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// One server loses its data, once.
    Restart,
    Extend,
    Restore,
    /// A client releases the lock, or abandons its acquire.
    Leave,
    /// Like `Leave`, for the first client only.
    FirstLeaves,
    ForceRelease,
    /// A writer sets its intent.
    Wait,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Scenario {
    pub(super) roles: &'static [Role],
    pub(super) ticks: u8,
    pub(super) events: &'static [Event],
    pub(super) flaw: Option<Flaw>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Tick,
    Acquire {
        client: usize,
        offset: u64,
    },
    Extend {
        client: usize,
    },
    Leave {
        client: usize,
    },
    /// Sends a restore, in place of the request that the server has missed.
    Restore {
        server: usize,
        client: usize,
    },
    Arrive {
        server: usize,
        client: usize,
    },
    /// A release or a withdrawal arrives.
    End {
        server: usize,
        client: usize,
    },
    SetIntent {
        server: usize,
        client: usize,
    },
    ForceRelease {
        server: usize,
    },
    Restart {
        server: usize,
    },
}

impl Scenario {
    fn allows(&self, event: Event) -> bool {
        self.events.contains(&event)
    }

    fn is_reader(&self, client: usize) -> bool {
        matches!(self.roles[client], Role::Reader | Role::ShortReader)
    }

    fn ttl(&self, client: usize) -> u8 {
        if self.roles[client] == Role::ShortReader { 1 } else { LEASE }
    }

    fn conflicting(&self, client: usize) -> impl Iterator<Item = usize> {
        let conflicts = move |other: &usize| *other != client && !(self.is_reader(client) && self.is_reader(*other));
        (0..self.roles.len()).filter(conflicts)
    }

    /// Returns the offsets from the current time that a client's token can have. Readers have odd offsets and writers
    /// even ones, so a writer's token is below, between or above those of the readers.
    fn token_offsets(&self, client: usize) -> Vec<u64> {
        let base = 2 * client as u64;
        if self.is_reader(client) { vec![base + 1] } else { (0..=base).step_by(2).collect() }
    }

    /// Applies a client's request at `server`, and returns whether the server accepts it.
    fn decide(&self, server: &mut Server, client: usize, request: Request, time: u64) -> bool {
        let decision = match self.roles[client] {
            Role::Writer => server.decide_for_writer(request.action, time, self.flaw),
            Role::OldWriter => server.decide_for_old_writer(request.action, time, self.flaw),
            _ => server.decide_for_reader(request, self.ttl(client), time, self.flaw),
        };
        decision == Decision::Yes
    }

    fn arrive(&self, state: &mut State, server: usize, client: usize) -> Option<()> {
        let time = state.time();
        let server = &mut state.servers[server];
        let before = server.clone();
        let request = server.in_flight[client].take()?;
        let is_accepted = self.decide(server, client, request, time);
        if is_accepted {
            server.granted_ttl[client] = self.ttl(client);
        }
        state.check(!(is_accepted && before.has_ended[client]), "an ended grant returns");
        let has_only_readers = self.conflicting(client).next().is_none() && !state.is_forced;
        let is_unused = state.now == 0 && before.has_ended == [false; CLIENTS];
        match request.action {
            Action::Acquire(_) => {
                state.check(is_accepted || !has_only_readers || !is_unused, "a reader blocks another")
            }
            Action::Extend(_) => {
                state.check(is_accepted || before.granted_ttl[client] == 0, "a server rejects a holder's extension")
            }
            _ => return Some(()),
        }
        if is_accepted {
            self.count(state, client, before.age >= LEASE || self.flaw == Some(Flaw::RestartedVotesCount));
        }
        Some(())
    }

    /// Counts a server's acceptance at its client, which may complete a quorum.
    fn count(&self, state: &mut State, number: usize, is_old: bool) {
        let now = state.now;
        let client = &mut state.clients[number];
        let Some(Round { votes, until }) = &mut client.round else { return };
        votes.add(is_old);
        if !votes.is_quorum(SERVERS) {
            return;
        }
        client.until = *until;
        client.round = None;
        let client = *client;
        let is_alone = self.conflicting(number).all(|other| !state.clients[other].holds(now));
        state.check(is_alone || state.is_forced, "a writer has a concurrent holder");
        state.check(client.proposal.unwrap().token > client.above, "a token is not above a conflicting one");
        let overtakes = client.is_behind && state.clients.iter().any(Client::is_waiting);
        state.check(!overtakes, "a reader overtakes a waiting writer");
    }

    /// Liveness: a holder retries its restore, so a server that accepts it whenever it has no writer is repaired.
    fn check_restores(&self, state: &mut State) {
        if !self.allows(Event::Restore) || state.is_forced || self.roles.contains(&Role::OldWriter) {
            return;
        }
        for client in (0..self.roles.len()).filter(|client| self.is_reader(*client)) {
            if !state.clients[client].holds(state.now) {
                continue;
            }
            let Some(grant) = state.clients[client].proposal else { continue };
            let accepts = |server: &Server| {
                let has_writer = server.shared.record.state.held.is_some() && !server.shared.is_shared();
                let restore = Request { action: Action::Restore(grant), stamp: state.time() + STAMP + 1 };
                has_writer || self.decide(&mut server.clone(), client, restore, state.time())
            };
            let is_accepted = state.servers.iter().all(accepts);
            state.check(is_accepted, "a server rejects a holder's restore");
        }
    }
}

impl Model for Scenario {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let servers = std::array::from_fn(|_| Server { age: LEASE, ..Server::default() });
        vec![State { servers, ..State::default() }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        if state.now < self.ticks {
            steps.push(Step::Tick);
        }
        for (client, own) in state.clients.iter().enumerate().take(self.roles.len()) {
            let holds = own.holds(state.now);
            if own.proposal.is_none() {
                steps.extend(self.token_offsets(client).into_iter().map(|offset| Step::Acquire { client, offset }));
            }
            if self.allows(Event::Extend) && holds && own.round.is_none() && self.is_reader(client) {
                steps.push(Step::Extend { client });
            }
            let may_leave = self.allows(Event::Leave) || (client == 0 && self.allows(Event::FirstLeaves));
            if may_leave && own.proposal.is_some() && !own.has_left {
                steps.push(Step::Leave { client });
            }
            let may_wait = self.allows(Event::Wait) && self.roles[client] == Role::Writer && !own.has_left;
            for (server, server_state) in state.servers.iter().enumerate() {
                if server_state.in_flight[client].is_some() {
                    steps.push(Step::Arrive { server, client });
                }
                if self.allows(Event::Restore)
                    && holds
                    && server_state.granted_ttl[client] == 0
                    && self.is_reader(client)
                {
                    steps.push(Step::Restore { server, client });
                }
                if own.has_left && !server_state.has_ended[client] {
                    steps.push(Step::End { server, client });
                }
                if may_wait && server_state.shared.intent.is_none() {
                    steps.push(Step::SetIntent { server, client });
                }
            }
        }
        for server in 0..SERVERS {
            if self.allows(Event::Restart) && !state.has_restarted {
                steps.push(Step::Restart { server });
            }
            if self.allows(Event::ForceRelease) && !state.is_forced && state.servers[server].shared.is_shared() {
                steps.push(Step::ForceRelease { server });
            }
        }
    }

    fn next_state(&self, last: &State, step: Step) -> Option<State> {
        let mut state = last.clone();
        let time = last.time();
        match step {
            Step::Tick => {
                state.now += 1;
                state.servers.iter_mut().for_each(Server::tick);
                for client in &mut state.clients {
                    // A response is too late once the lease from it, or the one that it extends, has expired.
                    client.round.take_if(|round| round.until == state.now || client.until == state.now);
                }
            }
            Step::Acquire { client, offset } => {
                let grant = Grant { owner: owner(client), token: time + offset };
                let granted = self.conflicting(client).map(|other| last.clients[other]).filter(|other| other.until > 0);
                let own = &mut state.clients[client];
                own.above = granted.map(|other| other.proposal.unwrap().token).max().unwrap_or(0);
                own.is_behind = self.is_reader(client) && last.clients.iter().any(Client::is_waiting);
                own.proposal = Some(grant);
                state.start_round(client, Action::Acquire(grant), self.ttl(client));
            }
            Step::Extend { client } => {
                let extend = Action::Extend(last.clients[client].proposal?);
                state.start_round(client, extend, self.ttl(client));
            }
            Step::Leave { client } => {
                state.clients[client].round = None;
                state.clients[client].has_left = true;
            }
            Step::Restore { server, client } => {
                state.clients[client].newest_stamp = time + STAMP;
                let restore = Action::Restore(last.clients[client].proposal?);
                state.servers[server].in_flight[client] = Some(Request { action: restore, stamp: time + STAMP });
            }
            Step::Arrive { server, client } => self.arrive(&mut state, server, client)?,
            Step::End { server, client } => {
                let own = last.clients[client];
                let grant = own.proposal?;
                let action = if own.until > 0 { Action::End(grant) } else { Action::Withdraw(grant) };
                let server = &mut state.servers[server];
                self.decide(server, client, Request { action, stamp: own.newest_stamp }, time);
                server.end_grant(client);
                if self.flaw != Some(Flaw::IntentIsLeftBehind) {
                    server.shared.set_intent(owner(client), None);
                }
                let is_deleted = server.shared.intent.is_none_or(|(writer, _)| writer != owner(client));
                state.check(is_deleted, "a writer leaves its intent behind");
            }
            Step::SetIntent { server, client } => {
                state.servers[server].shared.set_intent(owner(client), Some(duration(LEASE)));
                state.clients[client].intents = SERVERS.min(last.clients[client].intents + 1);
            }
            Step::ForceRelease { server } => {
                let server = &mut state.servers[server];
                server.decide_for_writer(Action::TakeAway(None), time, None);
                for client in 0..CLIENTS {
                    if server.granted_ttl[client] > 0 {
                        server.end_grant(client);
                    }
                }
                state.is_forced = true;
            }
            Step::Restart { server } => {
                state.servers[server] = Server::default();
                state.has_restarted = true;
            }
        }
        state.violation = state.violation.or_else(|| state.servers.iter().find_map(Server::check_ttls));
        self.check_restores(&mut state);
        state.servers.sort_unstable();
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always("no violation", |_, state: &State| state.violation.is_none())]
    }
}
