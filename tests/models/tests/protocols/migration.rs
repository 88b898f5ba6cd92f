//! Checks the protocol in every interleaving of two clients and an operator, to the new service and back.
//!
//! Either lock may be lost at any step, and one copy of the record may be lost once. A holder is valid if it still has
//! every lock that it acquired.
use stateright::{Checker, HasDiscoveries, Model, Property};

const OLD: usize = 0;
const NEW: usize = 1;
const CLIENTS: usize = 2;

const HIGHEST_TOKEN: &str = "a valid holder has the highest token";
const EXCLUSION: &str = "there is at most one valid holder";
const RETURNS: &str = "a client of the old service alone holds the lock after the switch back";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutant {
    ReadsBeforeLocking,
    NoConfirmation,
    NoWriteBack,
    EarlySwitch,
    OldOffsetOnReturn,
}

/// The migration's record. Records have the same order as the watermarks that encode them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Record {
    switches: u8,
    offset: u8,
}

impl Record {
    fn active(self) -> usize {
        if self.switches.is_multiple_of(2) { OLD } else { NEW }
    }
}

fn other_side(side: usize) -> usize {
    if side == OLD { NEW } else { OLD }
}

/// A switch whose record has been written to only one service so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Switch {
    record: Record,
    pending_side: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Config {
    /// The record's active service alone, with its offset.
    Single(Record),
    Both,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Lock(usize),
    Read(usize),
    WriteBack,
    Confirm(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Client {
    config: Config,
    /// The index of the next step. After the last one, the client has its token.
    step: usize,
    tokens: [u8; 2],
    read: [Record; 2],
}

impl Client {
    fn idle(config: Config) -> Self {
        Self { config, step: 0, tokens: [0; 2], read: Default::default() }
    }

    fn token(&self) -> u8 {
        let record = match self.config {
            Config::Single(record) => record,
            Config::Both => self.read[OLD].max(self.read[NEW]),
        };
        self.tokens[record.active()] + record.offset
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    clients: [Client; CLIENTS],
    owners: [Option<usize>; 2],
    last_tokens: [u8; 2],
    copies: [Record; 2],
    has_lost_copy: bool,
    /// The result of the last complete switch.
    finished: Record,
    switching: Option<Switch>,
    attempts: u8,
    /// The highest token that any client has received.
    highest: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Proceed(usize),
    /// A release, a crash or a restart.
    Stop(usize),
    Reconfigure(usize, Config),
    LoseLock(usize),
    LoseCopy(usize),
    /// Writes the next record to this service first.
    BeginSwitch(usize),
    FinishSwitch,
}

struct Protocol {
    max_attempts: u8,
    mutant: Option<Mutant>,
}

impl Protocol {
    fn steps(&self, config: Config) -> &'static [Step] {
        use Step::{Confirm, Lock, Read, WriteBack};
        match (config, self.mutant) {
            (Config::Single(record), _) if record.active() == OLD => &[Lock(OLD)],
            (Config::Single(_), _) => &[Lock(NEW)],
            (_, Some(Mutant::ReadsBeforeLocking)) => {
                &[Read(OLD), Read(NEW), WriteBack, Lock(OLD), Lock(NEW), Confirm(OLD), Confirm(NEW)]
            }
            (_, Some(Mutant::NoConfirmation)) => &[Lock(OLD), Lock(NEW), Read(OLD), Read(NEW), WriteBack],
            (_, Some(Mutant::NoWriteBack)) => &[Lock(OLD), Lock(NEW), Read(OLD), Read(NEW), Confirm(OLD), Confirm(NEW)],
            _ => &[Lock(OLD), Lock(NEW), Read(OLD), Read(NEW), WriteBack, Confirm(OLD), Confirm(NEW)],
        }
    }

    fn valid_holders<'a>(&'a self, state: &'a State) -> impl Iterator<Item = &'a Client> {
        let is_valid = move |(index, client): &(usize, &Client)| {
            let has_lock = |side: usize| client.tokens[side] == 0 || state.owners[side] == Some(*index);
            client.step == self.steps(client.config).len() && has_lock(OLD) && has_lock(NEW)
        };
        state.clients.iter().enumerate().filter(is_valid).map(|(_, client)| client)
    }

    /// Performs the next step of a client. Returns `None` if that step is not possible.
    fn proceed(&self, state: &mut State, index: usize) -> Option<()> {
        let client = &mut state.clients[index];
        let steps = self.steps(client.config);
        if client.step == 0 {
            if state.attempts >= self.max_attempts {
                return None;
            }
            state.attempts += 1;
        }
        match *steps.get(client.step)? {
            Step::Lock(side) if state.owners[side].is_none() => {
                state.owners[side] = Some(index);
                state.last_tokens[side] += 1;
                client.tokens[side] = state.last_tokens[side];
            }
            Step::Read(side) => client.read[side] = state.copies[side],
            Step::WriteBack => {
                let newest = client.read[OLD].max(client.read[NEW]);
                for (copy, read) in state.copies.iter_mut().zip(client.read) {
                    if read < newest {
                        *copy = newest.max(*copy);
                    }
                }
                client.read = [newest; 2];
            }
            Step::Confirm(side) if state.owners[side] == Some(index) => {}
            Step::Lock(_) | Step::Confirm(_) => return None,
        }
        client.step += 1;
        if client.step == steps.len() {
            state.highest = state.highest.max(client.token());
        }
        Some(())
    }

    /// The number of attempts stands in for the offset's margin.
    fn next_record(&self, state: &State) -> Record {
        let Record { switches, offset } = state.finished;
        let from = state.finished.active();
        let offset = match self.mutant {
            Some(Mutant::OldOffsetOnReturn) if from == NEW => 0,
            _ => {
                let highest_possible = state.last_tokens[from] + offset + self.max_attempts;
                highest_possible.saturating_sub(state.last_tokens[other_side(from)])
            }
        };
        Record { switches: switches + 1, offset }
    }
}

impl Model for Protocol {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let state = State {
            clients: [Client::idle(Config::Single(Record::default())); CLIENTS],
            owners: [None; 2],
            // Only the old service has issued tokens.
            last_tokens: [20, 0],
            copies: Default::default(),
            has_lost_copy: false,
            finished: Record::default(),
            switching: None,
            attempts: 0,
            highest: 0,
        };
        vec![state]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for (index, client) in state.clients.iter().enumerate() {
            actions.push(Action::Proceed(index));
            if client.step > 0 {
                actions.push(Action::Stop(index));
            } else if client.config != Config::Both {
                actions.push(Action::Reconfigure(index, Config::Both));
            } else if state.switching.is_none() {
                actions.push(Action::Reconfigure(index, Config::Single(state.finished)));
            }
        }
        let is_rolled_out = state.clients.iter().all(|client| client.config == Config::Both);
        let may_switch = is_rolled_out || self.mutant == Some(Mutant::EarlySwitch);
        for side in [OLD, NEW] {
            if state.owners[side].is_some() {
                actions.push(Action::LoseLock(side));
            }
            if !state.has_lost_copy && state.copies[side].switches > 0 {
                actions.push(Action::LoseCopy(side));
            }
            if may_switch && state.switching.is_none() && state.finished.switches < 2 {
                actions.push(Action::BeginSwitch(side));
            }
        }
        if state.switching.is_some() {
            actions.push(Action::FinishSwitch);
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut state = state.clone();
        match action {
            Action::Proceed(index) => self.proceed(&mut state, index)?,
            Action::Stop(index) => {
                state.clients[index] = Client::idle(state.clients[index].config);
                for owner in &mut state.owners {
                    if *owner == Some(index) {
                        *owner = None;
                    }
                }
            }
            Action::Reconfigure(index, config) => state.clients[index].config = config,
            Action::LoseLock(side) => state.owners[side] = None,
            Action::LoseCopy(side) => {
                state.copies[side] = Record::default();
                state.has_lost_copy = true;
            }
            Action::BeginSwitch(side) => {
                let record = self.next_record(&state);
                state.copies[side] = record;
                state.switching = Some(Switch { record, pending_side: other_side(side) });
            }
            Action::FinishSwitch => {
                let Switch { record, pending_side } = state.switching.take()?;
                state.copies[pending_side] = record;
                state.finished = record;
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(HIGHEST_TOKEN, |model, state| {
                model.valid_holders(state).all(|holder| holder.token() == state.highest)
            }),
            Property::<Self>::always(EXCLUSION, |model, state| model.valid_holders(state).count() <= 1),
            Property::<Self>::sometimes(RETURNS, |model, state| {
                let has_returned =
                    |client: &Client| matches!(client.config, Config::Single(Record { switches: 2, .. }));
                model.valid_holders(state).any(has_returned)
            }),
        ]
    }
}

fn check(max_attempts: u8) {
    let checker = Protocol { max_attempts, mutant: None }.checker().spawn_dfs().join();
    checker.assert_properties();
    println!("{} states with {max_attempts} attempts", checker.unique_state_count());
}

#[test]
fn the_valid_holder_has_the_highest_token() {
    check(2);
}

#[test]
#[ignore = "run scripts/test --full model"]
fn the_valid_holder_has_the_highest_token_in_longer_runs() {
    check(4);
}

#[test]
fn each_rule_is_needed() {
    use Mutant::{EarlySwitch, NoConfirmation, NoWriteBack, OldOffsetOnReturn, ReadsBeforeLocking};
    for mutant in [ReadsBeforeLocking, NoConfirmation, NoWriteBack, EarlySwitch, OldOffsetOnReturn] {
        let checker = Protocol { max_attempts: 2, mutant: Some(mutant) }.checker();
        let checker = checker.finish_when(HasDiscoveries::AnyFailures).spawn_dfs().join();
        assert!(checker.discovery(HIGHEST_TOKEN).is_some(), "{mutant:?} was not found");
    }
}
