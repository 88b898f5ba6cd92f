//! Explores every interleaving of a few actors' steps, and checks that mutual exclusion holds and tokens increase. If
//! the actors are killed at any point, the lock must be free immediately. If they are paused, it must be free after one
//! TTL.
//!
//! Mutants show that each step of the protocol is needed. A mutant omits or alters one step, and some interleaving must
//! then break the lock.
//!
//! After each step, *newcomers* try to acquire the lock in a copy of the world. One newcomer is a writer of the current
//! release. Another is a writer of release 064b90e, which lacks shared locks.

mod actor;
mod actor_directory;
mod invariants;
mod mutant;
mod record_filter;
mod scenario;
mod world;

use std::cell::RefCell;
use std::collections::HashSet;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Waker};

use self::actor::{Expected, Model};
use self::actor_directory::ActorDirectory;
use self::mutant::Mutant;
use self::scenario::{Call, HeadStart, LONG_TTL, Role, Scenario};
use self::world::World;

/// The exploration stops following a run after this many retries. Two readers can force each other to retry
/// indefinitely. In real use their random backoff ends that, but the model has no backoff.
const MAX_RETRIES: usize = 2;

/// One transition of the model.
#[derive(Clone, Copy, Debug)]
enum Event {
    Tick,
    /// The first actor is killed.
    Death,
    /// An actor runs its next step. `choice` selects one of the step's possible results.
    Step {
        actor: usize,
        choice: usize,
    },
}

/// Identifies a newcomer's attempt to acquire the lock, so that the attempt is not repeated in an equivalent world.
#[derive(PartialEq, Eq, Hash)]
struct Probe {
    world_fingerprint: u64,
    role: Role,
    expected: Expected,
}

/// Identifies a state of the exploration.
#[derive(PartialEq, Eq, Hash)]
struct State {
    world_fingerprint: u64,
    is_running: Vec<bool>,
}

/// One order of events, run from the beginning.
struct Run<'a> {
    model: &'a Model,
    world: Rc<RefCell<World>>,
    last_tick: u64,
    /// The remaining steps of each actor, or `None` once it has finished or was killed.
    actors: Vec<Option<Pin<Box<dyn Future<Output = ()> + 'a>>>>,
}

impl<'a> Run<'a> {
    fn new(model: &'a Model) -> Self {
        let world = Rc::new(RefCell::new(model.world()));
        let last_tick = world.borrow().ticks + model.scenario.ticks;
        let mut run = Run { model, actors: Vec::new(), world, last_tick };
        for (actor, calls) in model.scenario.actors.iter().enumerate() {
            let directory = ActorDirectory::new(Rc::clone(&run.world), actor, model.scenario.role(actor), model.mutant);
            run.actors.push(Some(Box::pin(model.run_actor(directory, calls))));
            // The first poll stops just before the actor's first step.
            run.poll(actor);
        }
        for head_start in model.scenario.head_starts {
            run.apply_head_start(*head_start);
        }
        run
    }

    fn apply_head_start(&mut self, head_start: HeadStart) {
        match head_start {
            HeadStart::Steps { actor, count } => {
                for _ in 0..count {
                    self.apply(Event::Step { actor, choice: 0 });
                }
            }
            HeadStart::WholeCall { actor } => {
                let calls_before = self.world.borrow().calls;
                while self.world.borrow().calls == calls_before {
                    self.apply(Event::Step { actor, choice: 0 });
                }
            }
        }
    }

    fn state(&self) -> State {
        State {
            world_fingerprint: self.world.borrow().fingerprint(),
            is_running: self.actors.iter().map(Option::is_some).collect(),
        }
    }

    /// Returns the events that can happen next.
    fn events(&self) -> Vec<Event> {
        let world = self.world.borrow();
        let mut events = Vec::new();
        if world.retries > MAX_RETRIES {
            return events;
        }
        for (actor, steps) in self.actors.iter().enumerate() {
            if steps.is_some() {
                events.extend((0..world.choices(actor)).map(|choice| Event::Step { actor, choice }));
            }
        }
        if world.ticks < self.last_tick {
            events.push(Event::Tick);
        }
        if self.model.scenario.may_die && self.actors[0].is_some() {
            events.push(Event::Death);
        }
        events
    }

    fn apply(&mut self, event: Event) {
        match event {
            Event::Tick => self.world.borrow_mut().ticks += 1,
            Event::Death => {
                self.actors[0] = None;
                self.world.borrow_mut().kill(0);
            }
            Event::Step { actor, choice } => {
                self.world.borrow_mut().choose(actor, choice);
                self.poll(actor);
            }
        }
    }

    fn poll(&mut self, actor: usize) {
        let steps = self.actors[actor].as_mut().unwrap();
        let progress = steps.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        if progress.is_ready() {
            self.actors[actor] = None;
        }
    }

    /// Returns the violation in the current state, if any. `probed` contains the probes that have already run. They are
    /// skipped, and each new probe is added.
    fn check(&self, probed: &mut HashSet<Probe>) -> Result<(), &'static str> {
        let world = self.world.borrow();
        if let Some(violation) = world.invariants.violation {
            return Err(violation);
        }
        let mut probe = |world: &World, ticks: u64, role: Role, expected: Expected| {
            let world_fingerprint = world.fingerprint_for_newcomers(ticks);
            let is_new = probed.insert(Probe { world_fingerprint, role, expected });
            if is_new { self.model.check_newcomer(world.at(ticks), role, expected) } else { Ok(()) }
        };

        // The lock stays held until the last lease expires.
        if let Some(ticks) = world.invariants.last_held_tick()
            && ticks >= world.ticks
        {
            probe(&world, ticks, Role::Writer, Expected::Refused)?;
            probe(&world, ticks, Role::OldWriter, Expected::Refused)?;
        }

        // The lock is free once all actors have released it.
        let ends_with_release = |calls: &&[Call]| matches!(calls.last(), Some(Call::Release | Call::MarkReleased));
        if self.actors.iter().all(Option::is_none) && self.model.scenario.actors.iter().all(ends_with_release) {
            for role in [Role::Writer, Role::OldWriter, Role::Reader] {
                probe(&world, world.ticks, role, Expected::Granted)?;
            }
            return Ok(());
        }

        // If all actors are paused now, the lock expires.
        probe(&world, world.expiry().min(world.ticks + LONG_TTL), Role::Writer, Expected::Granted)?;
        probe(&world, world.ticks + LONG_TTL + 1, Role::OldWriter, Expected::Granted)?;

        // If all actors are killed now, the lock is free immediately.
        let mut killed = world.clone();
        for actor in 0..self.actors.len() {
            killed.kill(actor);
        }
        probe(&killed, world.ticks, Role::Writer, Expected::Granted)
    }
}

/// Searches all orders of events depth first. Returns the number of distinct states, or the first violation.
fn explore(scenario: Scenario, mutant: Option<Mutant>) -> Result<usize, String> {
    let model = Model::new(scenario, mutant);
    let mut visited = HashSet::new();
    let mut probed = HashSet::new();
    let mut pending_orders = vec![Vec::new()];
    while let Some(mut order) = pending_orders.pop() {
        // Futures cannot be cloned, so each branch is replayed from the start.
        let mut run = Run::new(&model);
        for event in &order {
            run.apply(*event);
        }

        loop {
            let is_new = visited.insert(run.state());
            if !is_new {
                break;
            }
            run.check(&mut probed).map_err(|violation| format!("{violation} after {order:?}"))?;

            // Follow one event now, and leave the alternatives for later.
            let mut events = run.events();
            let Some(next) = events.pop() else { break };
            for event in events {
                let mut other = order.clone();
                other.push(event);
                pending_orders.push(other);
            }
            order.push(next);
            run.apply(next);
        }
    }
    Ok(visited.len())
}

fn assert_sound(scenarios: Vec<(&str, Scenario)>, min_states: usize) {
    for (name, scenario) in scenarios {
        let states = explore(scenario, None).unwrap_or_else(|violation| panic!("{name}: {violation}"));
        println!("{name}: {states} states");
        assert!(states > min_states, "{name}: only {states} states");
    }
}

fn find(scenarios: Vec<(&str, Scenario)>, name: &str) -> Scenario {
    let (_, scenario) = scenarios.into_iter().find(|(candidate, _)| *candidate == name).unwrap();
    scenario
}

#[test]
#[ignore = "run scripts/test --full model"]
fn in_no_order_is_the_lock_broken() {
    assert_sound(scenario::exclusive(), 1000);
}

#[test]
#[ignore = "run scripts/test --full model"]
fn without_any_of_the_steps_the_lock_is_broken() {
    for (mutant, name) in Mutant::EXCLUSIVE {
        let scenario = find(scenario::exclusive(), name);
        assert!(explore(scenario, Some(mutant)).is_err(), "{mutant:?} breaks nothing");
    }
}

#[test]
#[ignore = "run scripts/test --full model"]
fn in_no_order_is_a_shared_lock_broken() {
    assert_sound(scenario::shared(), 20);
}

#[test]
#[ignore = "it takes minutes; `scripts/test --full` runs it"]
fn in_no_order_of_the_large_scenarios_is_a_shared_lock_broken() {
    assert_sound(scenario::large(), 1000);
}

#[test]
#[ignore = "run scripts/test --full model"]
fn every_mutant_of_shared_locks_is_found() {
    for (mutant, name, expected) in Mutant::SHARED {
        let found = explore(find([scenario::shared(), scenario::large()].concat(), name), Some(mutant));
        assert!(found.as_ref().is_err_and(|violation| violation.starts_with(expected)), "{mutant:?}: {found:?}");
    }
}
