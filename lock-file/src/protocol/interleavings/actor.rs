//! Runs the calls of a scenario's actors, and records what they return.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use lock_core::{Attempt, Claim, Extension, FencingToken, LockName, Mode};

use super::actor_directory::View;
use super::invariants::{Belief, Sent};
use super::mutant::Mutant;
use super::scenario::{Begin, Call, Role, Scenario};
use super::world::{Name, World, slot};
use crate::liveness::clock_id::ClockId;
use crate::liveness::life_file::{HolderLife, Subject};
use crate::protocol::generation::Generation;
use crate::protocol::group_lease::Cover;
use crate::protocol::record::Record;
use crate::protocol::{Ask, acquire, extend, force_release, release};

pub(super) struct Lab {
    pub(super) scenario: Scenario,
    pub(super) mutant: Option<Mutant>,
    clock_id: ClockId,
    name: LockName,
}

impl Lab {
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
        // One more actor comes when the others are done.
        let mut world = World::new(self.scenario.actors.len() + 1);
        let holders = match self.scenario.begin {
            Begin::Empty => return world,
            Begin::Free => 0,
            Begin::Held => 1,
            Begin::Shared(readers) => readers,
        };
        let free = |token: u64| Record::free(&self.name, Generation(token), Generation(token + 1), &self.clock_id);
        let mut highest = free(0);
        let mut cover = Cover::new(Generation(1), world.now());
        for (actor, token) in (0..holders).zip(1..) {
            let role = self.scenario.role(actor);
            let claim = self.claim(actor, role);
            let life = HolderLife { file: String::new(), slot: slot(actor, false).try_into().unwrap() };
            highest = free(token).granted(&claim, world.now(), life);
            world.keep(slot(actor, false), role.ttl());
            world.beliefs.grant(actor, Belief { token, until: role.ttl(), is_reader: role.is_reader() }, 0, 0);
            if role.is_reader() {
                world.add_entry(actor, Subject::Grant(claim.owner), highest);
                cover = cover.until(world.now() + claim.ttl);
                highest = cover.on(free(token), world.now());
            }
        }
        world.put(0, Name::Record(highest.generation), highest);
        world.ticks = u64::from(matches!(self.scenario.begin, Begin::Shared(_)));
        world
    }

    pub(super) async fn act(&self, view: View, calls: &[Call]) {
        let (world, actor) = (&view.world, view.actor);
        let asked = Cell::new(0);
        let released = || {
            asked.set(asked.get() + 1);
            let is_blind = view.mutant == Some(Mutant::IgnoresItsRelease) && asked.get() > 1;
            !is_blind && world.borrow().is_released(actor)
        };
        let mut claim = self.claim(actor, view.role);
        for call in calls {
            let mut sent = view.send(*call).await;
            claim.may_queue = *call == Call::Wait;
            if let Call::AcquireAbove(token) = *call {
                claim.above = Some(FencingToken::new(token).unwrap());
                view.above.set(token);
                sent.above = sent.above.max(token);
            }
            let ask = Ask { claim: &claim, clock_id: &self.clock_id, released: &released, ended: &|| () };
            match *call {
                Call::Acquire | Call::AcquireAbove(_) | Call::Wait => {
                    let attempt = acquire(&view, &ask).await.ok();
                    self.note_attempt(&view, sent, attempt.as_ref());
                    claim.place =
                        if let Some(Attempt::Contended(contention)) = attempt { contention.place } else { None };
                }
                Call::Extend => {
                    let extension = extend(&view, &ask).await.unwrap();
                    Self::note_extension(&view, sent, &extension);
                }
                Call::Release => {
                    world.borrow_mut().beliefs.forget(actor);
                    release(&view, &claim, &self.clock_id).await.unwrap();
                }
                Call::ForceRelease => {
                    force_release(&view, &claim.name, None, &self.clock_id).await.unwrap();
                }
                Call::ForceReleaseToken(token) => {
                    force_release(&view, &claim.name, FencingToken::new(token).ok(), &self.clock_id).await.unwrap();
                }
                Call::MarkReleased => {
                    world.borrow_mut().mark_released(0);
                    world.borrow_mut().beliefs.forget(0);
                }
            }
            world.borrow_mut().calls += 1;
        }
    }

    fn note_attempt(&self, view: &View, sent: Sent, attempt: Option<&Attempt>) {
        let mut world = view.world.borrow_mut();
        let (ticks, is_released) = (world.ticks, world.is_released(view.actor));
        let beliefs = &mut world.beliefs;
        match attempt {
            Some(Attempt::Granted(grant)) => {
                beliefs.check(!is_released, "a claim was granted after its release");
                let overtakes = sent.was_behind && beliefs.has_waiting_writer(ticks);
                beliefs.check(!overtakes, "a reader overtakes a waiting writer");
                let until = sent.ticks + grant.ttl.as_secs();
                let belief = Belief { token: grant.token.as_u64(), until, is_reader: view.role.is_reader() };
                beliefs.grant(view.actor, belief, sent.above, ticks);
            }
            Some(Attempt::Contended(contention)) if contention.place.is_some() => {
                beliefs.wait(view.actor, sent.ticks + view.role.ttl());
            }
            _ => {
                let has_writer = (0..self.scenario.actors.len()).any(|actor| !self.scenario.role(actor).is_reader());
                beliefs.check(has_writer, "a reader is refused without a writer");
            }
        }
    }

    fn note_extension(view: &View, sent: Sent, extension: &Extension) {
        let mut world = view.world.borrow_mut();
        let ticks = world.ticks;
        let beliefs = &mut world.beliefs;
        match extension {
            Extension::Extended { ttl, .. } => {
                beliefs.check(!sent.had_ended, "an ended reader is extended");
                beliefs.extend(view.actor, sent.ticks + ttl.as_secs(), ticks);
            }
            Extension::Lost => {
                let is_spurious = view.role.is_reader() && beliefs.holds(view.actor, ticks) && !view.saw_nothing.get();
                beliefs.check(!is_spurious, "a reader loses its grant early");
                beliefs.forget(view.actor);
            }
        }
    }

    /// Checks that a newcomer gets a new token if the lock `is_free`, and is refused otherwise. No other actor runs.
    pub(super) fn send_newcomer(&self, world: World, role: Role, is_free: bool) -> Result<(), &'static str> {
        let (above, actor) = (world.beliefs.highest_token, self.scenario.actors.len());
        let view = View::new(Rc::new(RefCell::new(world)), actor, role, None);
        let claim = self.claim(actor, role);
        let ask = Ask { claim: &claim, clock_id: &self.clock_id, released: &|| false, ended: &|| () };
        let mut newcomer = Box::pin(acquire(&view, &ask));
        loop {
            return match newcomer.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                Poll::Pending => continue,
                Poll::Ready(Ok(Attempt::Granted(_))) if !is_free => Err("a newcomer gets a held lock"),
                Poll::Ready(Ok(Attempt::Granted(grant))) if grant.token.as_u64() > above => Ok(()),
                Poll::Ready(Ok(Attempt::Granted(_))) => Err("a newcomer's token is not new"),
                Poll::Ready(_) if is_free => Err("a newcomer does not get the lock"),
                Poll::Ready(_) => Ok(()),
            };
        }
    }
}
