//! Runs the calls of a scenario's actors, and records what they return.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use lock_core::{Attempt, Claim, Extension, FencingToken, LockName, Mode};

use super::actor_directory::ActorDirectory;
use super::invariants::{CallStart, HeldLease};
use super::mutant::Mutant;
use super::scenario::{Call, Initial, Role, Scenario};
use super::world::{Name, World, grant_slot};
use crate::liveness::clock_id::ClockId;
use crate::liveness::life_file::{LifeSlot, Subject};
use crate::protocol::generation::Generation;
use crate::protocol::group_lease::GroupLease;
use crate::protocol::record::Record;
use crate::protocol::{Request, acquire, extend, force_release, release};

/// The result that a newcomer's acquire must have.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Expected {
    Granted,
    Refused,
}

/// A scenario, and the variant of the protocol that runs it.
pub(super) struct Model {
    pub(super) scenario: Scenario,
    pub(super) mutant: Option<Mutant>,
    clock_id: ClockId,
    name: LockName,
}

impl Model {
    pub(super) fn new(scenario: Scenario, mutant: Option<Mutant>) -> Self {
        let clock_id = ClockId { host: String::new(), boot: String::new(), time_namespace: 0 };
        Self { scenario, mutant, clock_id, name: LockName::new("a").unwrap() }
    }

    fn claim(&self, actor: usize, role: Role) -> Claim {
        let mut claim = Claim::new(self.name.clone(), Duration::from_secs(role.ttl()));
        claim.owner = format!("{actor:032x}").parse().unwrap();
        claim.mode = if role.is_reader() { Mode::Shared } else { Mode::Exclusive };
        claim
    }

    /// Returns the world before the first step.
    pub(super) fn world(&self) -> World {
        // The world has one more actor than the scenario: the newcomer.
        let mut world = World::new(self.scenario.actors.len() + 1);
        let holder_count = match self.scenario.initial {
            Initial::Empty => return world,
            Initial::Free => 0,
            Initial::Held => 1,
            Initial::Shared(readers) => readers,
        };

        let free = |token: u64| Record::free(&self.name, Generation(token), Generation(token + 1), &self.clock_id);
        let mut highest = free(0);
        let mut lease = GroupLease::new(Generation(1), world.now());
        for (actor, token) in (0..holder_count).zip(1..) {
            let role = self.scenario.role(actor);
            let claim = self.claim(actor, role);
            let life = LifeSlot { file: String::new(), slot: grant_slot(actor).try_into().unwrap() };
            highest = free(token).with_grant(&claim, world.now(), life);
            world.add_deadline(grant_slot(actor), role.ttl());
            let held = HeldLease { token, until: role.ttl(), is_reader: role.is_reader() };
            world.invariants.grant(actor, held, Generation::FIRST.as_u64(), world.ticks);
            if role.is_reader() {
                world.add_entry(actor, Subject::Grant(claim.owner), highest);
                lease = lease.extended_to(world.now() + claim.ttl);
                highest = lease.stored_in(free(token), world.now());
            }
        }
        world.put(0, Name::Record(highest.generation), highest);
        if let Initial::Shared(_) = self.scenario.initial {
            world.ticks = 1;
        }
        world
    }

    pub(super) async fn run_actor(&self, directory: ActorDirectory, calls: &[Call]) {
        let world = &directory.world;
        let actor = directory.actor;
        let release_checks = Cell::new(0);
        let is_released = || {
            release_checks.set(release_checks.get() + 1);
            // This mutant checks for a release before it links its record, but not afterwards.
            if directory.mutant == Some(Mutant::IgnoresItsRelease) && release_checks.get() > 1 {
                return false;
            }
            world.borrow().is_released(actor)
        };

        let mut claim = self.claim(actor, directory.role);
        for call in calls {
            let mut start = directory.start_call(*call).await;
            claim.may_queue = *call == Call::Wait;
            if let Call::AcquireAbove(token) = *call {
                claim.above = Some(FencingToken::new(token).unwrap());
                directory.above.set(token);
                start.above = start.above.max(token);
            }
            let request =
                Request { claim: &claim, clock_id: &self.clock_id, is_released: &is_released, on_grant_ended: &|| () };
            match *call {
                Call::Acquire | Call::AcquireAbove(_) | Call::Wait => {
                    let attempt = acquire(&directory, &request).await.ok();
                    self.check_attempt(&directory, start, attempt.as_ref());
                    claim.place =
                        if let Some(Attempt::Contended(contention)) = attempt { contention.place } else { None };
                }
                Call::Extend => {
                    let extension = extend(&directory, &request).await.unwrap();
                    Self::check_extension(&directory, start, &extension);
                }
                Call::Release => {
                    world.borrow_mut().invariants.forget(actor);
                    release(&directory, &claim, &self.clock_id).await.unwrap();
                }
                Call::ForceRelease => {
                    force_release(&directory, &claim.name, None, &self.clock_id).await.unwrap();
                }
                Call::ForceReleaseToken(token) => {
                    force_release(&directory, &claim.name, FencingToken::new(token).ok(), &self.clock_id)
                        .await
                        .unwrap();
                }
                Call::MarkReleased => {
                    world.borrow_mut().mark_released(0);
                    world.borrow_mut().invariants.forget(0);
                }
            }
            world.borrow_mut().calls += 1;
        }
    }

    fn check_attempt(&self, directory: &ActorDirectory, start: CallStart, attempt: Option<&Attempt>) {
        let mut world = directory.world.borrow_mut();
        let ticks = world.ticks;
        let is_released = world.is_released(directory.actor);
        let invariants = &mut world.invariants;
        match attempt {
            Some(Attempt::Granted(grant)) => {
                invariants.check(!is_released, "a claim was granted after its release");
                let overtakes = start.was_behind_writer && invariants.has_waiting_writer(ticks);
                invariants.check(!overtakes, "a reader overtakes a waiting writer");
                let until = start.ticks + grant.ttl.as_secs();
                let held = HeldLease { token: grant.token.as_u64(), until, is_reader: directory.role.is_reader() };
                invariants.grant(directory.actor, held, start.above, ticks);
            }
            Some(Attempt::Contended(contention)) if contention.place.is_some() => {
                invariants.wait(directory.actor, start.ticks + directory.role.ttl());
            }
            _ => {
                let has_writer = (0..self.scenario.actors.len()).any(|actor| !self.scenario.role(actor).is_reader());
                invariants.check(has_writer, "a reader is refused without a writer");
            }
        }
    }

    fn check_extension(directory: &ActorDirectory, start: CallStart, extension: &Extension) {
        let mut world = directory.world.borrow_mut();
        let ticks = world.ticks;
        let invariants = &mut world.invariants;
        match extension {
            Extension::Extended { ttl, .. } => {
                invariants.check(!start.had_ended, "an ended reader is extended");
                invariants.extend(directory.actor, start.ticks + ttl.as_secs(), ticks);
            }
            Extension::Lost => {
                let is_spurious = directory.role.is_reader()
                    && invariants.holds(directory.actor, ticks)
                    && !directory.had_empty_listing.get();
                invariants.check(!is_spurious, "a reader loses its grant early");
                invariants.forget(directory.actor);
            }
        }
    }

    /// Runs a newcomer's acquire while no other actor runs, and checks its result. A grant must have a new token.
    pub(super) fn check_newcomer(&self, world: World, role: Role, expected: Expected) -> Result<(), &'static str> {
        let highest_token = world.invariants.highest_token;
        let actor = self.scenario.actors.len();
        let directory = ActorDirectory::new(Rc::new(RefCell::new(world)), actor, role, None);
        let claim = self.claim(actor, role);
        let request =
            Request { claim: &claim, clock_id: &self.clock_id, is_released: &|| false, on_grant_ended: &|| () };
        let mut newcomer = Box::pin(acquire(&directory, &request));
        let result = loop {
            if let Poll::Ready(result) = newcomer.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                break result;
            }
        };

        let Ok(Attempt::Granted(grant)) = result else {
            return match expected {
                Expected::Granted => Err("a newcomer does not get the lock"),
                Expected::Refused => Ok(()),
            };
        };
        if expected == Expected::Refused {
            return Err("a newcomer gets a held lock");
        }
        if grant.token.as_u64() <= highest_token {
            return Err("a newcomer's token is not new");
        }
        Ok(())
    }
}
