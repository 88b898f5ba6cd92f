//! Explores every interleaving of a few actors' steps. Mutual exclusion holds, and tokens increase. The lock is free
//! immediately if the actors are killed at any point, and after one TTL if they are paused. Each step is shown to be
//! needed: without it, an interleaving breaks the lock.
//!
//! Readers may hold the lock together. After each step, a current and a 064b90e writer arrive in a copy of the world.

mod actor;
mod actor_directory;
mod invariants;
mod mutant;
mod scenario;
mod world;

use std::cell::RefCell;
use std::collections::HashSet;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Waker};

use self::actor::Lab;
use self::actor_directory::View;
use self::mutant::Mutant;
use self::scenario::{Call, LONG_TTL, Role, Scenario};
use self::world::World;

/// Two readers can make each other start over indefinitely, which only their random backoff ends.
const MAX_RETRIES: usize = 2;

/// What comes next: a tick, the first actor's death, or an actor's next step, which may end in several ways.
#[derive(Clone, Copy, Debug)]
enum Event {
    Tick,
    Death,
    Step(usize, usize),
}

/// One order of events, run from the beginning.
struct Run<'a> {
    lab: &'a Lab,
    world: Rc<RefCell<World>>,
    last_tick: u64,
    actors: Vec<Option<Pin<Box<dyn Future<Output = ()> + 'a>>>>,
}

impl<'a> Run<'a> {
    fn new(lab: &'a Lab) -> Self {
        let world = Rc::new(RefCell::new(lab.world()));
        let actors = lab.scenario.actors.iter().enumerate().map(|(actor, calls)| {
            let view = View::new(Rc::clone(&world), actor, lab.scenario.role(actor), lab.mutant);
            let mut steps = Box::pin(lab.act(view, calls)) as Pin<Box<dyn Future<Output = ()> + '_>>;
            // Up to its first step.
            steps.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending().then_some(steps)
        });
        let last_tick = world.borrow().ticks + lab.scenario.ticks;
        let mut run = Run { lab, actors: actors.collect(), world, last_tick };
        for &(actor, steps) in lab.scenario.before {
            let calls = run.world.borrow().calls;
            for _ in 0..steps {
                if steps == usize::MAX && run.world.borrow().calls > calls {
                    break;
                }
                run.apply(Event::Step(actor, 0));
            }
        }
        run
    }

    fn events(&self) -> Vec<Event> {
        let world = self.world.borrow();
        if world.retries > MAX_RETRIES {
            return Vec::new();
        }
        let alive = self.actors.iter().enumerate().filter(|(_, steps)| steps.is_some());
        let steps =
            alive.flat_map(|(actor, _)| (0..world.choices(actor)).map(move |choice| Event::Step(actor, choice)));
        let tick = (world.ticks < self.last_tick).then_some(Event::Tick);
        let death = (self.lab.scenario.may_die && self.actors[0].is_some()).then_some(Event::Death);
        steps.chain(tick).chain(death).collect()
    }

    fn apply(&mut self, event: Event) {
        match event {
            Event::Tick => self.world.borrow_mut().ticks += 1,
            Event::Death => {
                self.actors[0] = None;
                self.world.borrow_mut().dies(0);
            }
            Event::Step(actor, choice) => {
                self.world.borrow_mut().choose(actor, choice);
                let steps = self.actors[actor].as_mut().unwrap();
                if steps.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready() {
                    self.actors[actor] = None;
                }
            }
        }
    }

    /// Whether all is well, with `met` the worlds that a newcomer has been sent to before.
    fn check(&self, met: &mut HashSet<(u64, Role, bool)>) -> Result<(), &'static str> {
        let world = self.world.borrow();
        if let Some(violation) = world.beliefs.violation {
            return Err(violation);
        }
        let mut meet = |world: &World, ticks: u64, role: Role, is_free: bool| {
            if !met.insert((world.fingerprint_for_newcomers(ticks), role, is_free)) {
                return Ok(());
            }
            self.lab.send_newcomer(world.at(ticks), role, is_free)
        };
        let scenario = &self.lab.scenario;
        if let Some(ticks) = world.beliefs.last_held_tick().filter(|ticks| *ticks >= world.ticks) {
            meet(&world, ticks, Role::Writer, false)?;
            meet(&world, ticks, Role::OldWriter, false)?;
        }
        let releases = |calls: &&[Call]| matches!(calls.last(), Some(Call::Release | Call::MarkReleased));
        if self.actors.iter().all(Option::is_none) && scenario.actors.iter().all(releases) {
            let roles = [Role::Writer, Role::OldWriter, Role::Reader];
            return roles.into_iter().try_for_each(|role| meet(&world, world.ticks, role, true));
        }
        // Here everybody may have been stopped, or killed.
        meet(&world, world.expiry().min(world.ticks + LONG_TTL), Role::Writer, true)?;
        meet(&world, world.ticks + LONG_TTL + 1, Role::OldWriter, true)?;
        let mut killed = world.clone();
        (0..self.actors.len()).for_each(|actor| killed.dies(actor));
        meet(&killed, world.ticks, Role::Writer, true)
    }
}

/// Tries all orders; the number of different states, or what was violated.
fn explore(scenario: Scenario, mutant: Option<Mutant>) -> Result<usize, String> {
    let lab = Lab::new(scenario, mutant);
    let (mut seen, mut met, mut to_do) = (HashSet::new(), HashSet::new(), vec![Vec::new()]);
    while let Some(mut order) = to_do.pop() {
        let mut run = Run::new(&lab);
        for event in &order {
            run.apply(*event);
        }
        while seen
            .insert((run.world.borrow().fingerprint(), run.actors.iter().map(Option::is_some).collect::<Vec<_>>()))
        {
            run.check(&mut met).map_err(|violation| format!("{violation} after {order:?}"))?;
            let mut events = run.events();
            let Some(next) = events.pop() else { break };
            for event in events {
                let mut other = order.clone();
                other.push(event);
                to_do.push(other);
            }
            order.push(next);
            run.apply(next);
        }
    }
    Ok(seen.len())
}

fn assert_sound(scenarios: Vec<(&str, Scenario)>, min_states: usize) {
    for (what, scenario) in scenarios {
        let states = explore(scenario, None).unwrap_or_else(|violation| panic!("{what}: {violation}"));
        println!("{what}: {states} states");
        assert!(states > min_states, "{what}: only {states} states");
    }
}

fn find(scenarios: Vec<(&str, Scenario)>, name: &str) -> Scenario {
    scenarios.into_iter().find(|(what, _)| *what == name).unwrap().1
}

#[test]
#[ignore = "run scripts/test --full model"]
fn in_no_order_is_the_lock_broken() {
    assert_sound(scenario::exclusive(), 1000);
}

#[test]
#[ignore = "run scripts/test --full model"]
fn without_any_of_the_steps_the_lock_is_broken() {
    for (mutant, where_it_matters) in Mutant::ALL {
        let scenario = find(scenario::exclusive(), where_it_matters);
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
