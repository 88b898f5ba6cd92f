//! The directory as seen by one actor, which may get the steps wrong.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::hash::Hash;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use lock_core::{BootTime, OwnerId, Result};

use super::super::Directory;
use super::world::{File, World, essence};
use crate::liveness::holder_life::HolderLife;
use crate::protocol::generation::Generation;
use crate::protocol::record::{Damage, Granted, Record};

/// How the steps may be got wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mutant {
    ReadsTheDeadlineBeforeTheClock,
    ListsOnlyOnce,
    LooksNotAgainAtThePredecessor,
    LinksOverAName,
    RemovesTheHighestFirst,
    RemovesItsRecordToReleaseIt,
    ExtendsWhateverTheClockSays,
    TakesAHigherNumberAtOnce,
    IgnoresItsRelease,
    LinksBeforeTheKernelKnows,
    LetsGoToMoveTheDeadline,
}

impl Mutant {
    /// All of them, with a scenario that each breaks.
    pub(super) const ALL: [(Self, &str); 11] = [
        (Self::ReadsTheDeadlineBeforeTheClock, "a holder extends while another asks"),
        (Self::ListsOnlyOnce, "one is slow while another goes on"),
        (Self::LooksNotAgainAtThePredecessor, "one is slow while another goes on"),
        (Self::LinksOverAName, "a new lock is asked for by two"),
        (Self::RemovesTheHighestFirst, "some were stopped half-way"),
        (Self::RemovesItsRecordToReleaseIt, "a new lock is asked for by two"),
        (Self::ExtendsWhateverTheClockSays, "a holder extends while another asks"),
        (Self::TakesAHigherNumberAtOnce, "higher tokens were seen"),
        (Self::IgnoresItsRelease, "it is released while it is asked for"),
        (Self::LinksBeforeTheKernelKnows, "three ask at once"),
        (Self::LetsGoToMoveTheDeadline, "a holder extends while another asks"),
    ];
}

/// The directory as one actor sees it.
pub(super) struct View {
    pub(super) world: Rc<RefCell<World>>,
    pub(super) actor: usize,
    pub(super) mutant: Option<Mutant>,
    /// Whether this actor takes locks away.
    pub(super) takes_away: Cell<bool>,
    pub(super) above: Cell<u64>,
    listed: RefCell<Vec<Generation>>,
    read_early: Cell<Option<Option<u64>>>,
    linked: Cell<Option<Generation>>,
    removed: Cell<usize>,
    prolonged: Cell<bool>,
    until: Cell<u64>,
}

impl View {
    pub(super) fn new(world: Rc<RefCell<World>>, actor: usize, mutant: Option<Mutant>) -> Self {
        Self {
            world,
            actor,
            mutant,
            takes_away: Cell::default(),
            above: Cell::default(),
            listed: RefCell::default(),
            read_early: Cell::default(),
            linked: Cell::default(),
            removed: Cell::default(),
            prolonged: Cell::default(),
            until: Cell::default(),
        }
    }

    /// Begins a call: the moment, and the highest token known.
    pub(super) async fn send(&self) -> (u64, u64) {
        self.step(|world| (world.ticks, world.highest_token()), |sent| *sent).await
    }

    fn is(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    /// Lets the others act, then does one thing in the world and notes its answer.
    async fn step<T, N: Hash>(&self, act: impl FnOnce(&mut World) -> T, note: impl FnOnce(&T) -> N) -> T {
        let mut waited = false;
        poll_fn(|_| if std::mem::replace(&mut waited, true) { Poll::Ready(()) } else { Poll::Pending }).await;
        let mut world = self.world.borrow_mut();
        let answer = act(&mut world);
        world.note(self.actor, note(&answer));
        answer
    }
}

/// The actor that was granted the lock.
fn holder(grant: &Granted) -> usize {
    grant.life.as_ref().unwrap().slot.try_into().unwrap()
}

fn noted(read: &Option<(File, Record)>) -> Option<impl Hash + use<>> {
    read.as_ref().map(|(file, record)| (*file, essence(record)))
}

impl Directory for View {
    type File = File;

    async fn list(&self) -> Result<Vec<Generation>> {
        if let (true, Some(own)) = (self.is(Mutant::ListsOnlyOnce), self.linked.take()) {
            let mut listed = self.listed.borrow().clone();
            listed.push(own);
            return Ok(listed);
        }
        self.step(|world| world.begin_listing(self.actor), |()| ()).await;
        let end = |world: &mut World| {
            let listed = world.end_listing(self.actor);
            let is_early = self.is(Mutant::ReadsTheDeadlineBeforeTheClock);
            let read = listed.last().filter(|_| is_early).and_then(|highest| world.read(*highest));
            let early = read.and_then(|(_, record)| record.grant).map(|grant| world.kept_until(holder(&grant)));
            (listed, early)
        };
        let (listed, early) = self.step(end, Clone::clone).await;
        self.listed.replace(listed.clone());
        self.read_early.set(early);
        Ok(listed)
    }

    async fn now(&self) -> BootTime {
        if self.is(Mutant::ExtendsWhateverTheClockSays) && self.prolonged.take() {
            return BootTime::from_boot(Duration::ZERO);
        }
        self.step(|world| world.now(), |now| *now).await
    }

    async fn open(&self, generation: Generation) -> Result<Option<(File, Result<Record, Damage>)>> {
        let read = self.step(|world| world.read(generation), noted).await;
        Ok(read.map(|(file, mut record)| {
            if self.is(Mutant::TakesAHigherNumberAtOnce) {
                record.next = record.next.max(Generation(self.above.get() + 1));
            }
            (file, Ok(record))
        }))
    }

    async fn link(&self, record: &Record) -> Result<bool> {
        let link = |world: &mut World| {
            let is_linked = self.is(Mutant::LinksOverAName) || !world.names.contains_key(&record.generation);
            if is_linked {
                world.put(self.actor, record.clone());
            }
            if is_linked && self.takes_away.get() {
                world.is_taken_from_those_below(record.generation);
            }
            is_linked
        };
        let is_linked = self.step(link, |is_linked| *is_linked).await;
        if is_linked && self.is(Mutant::LinksBeforeTheKernelKnows) {
            self.step(|world| world.keep(self.actor, self.until.get()), |()| ()).await;
        }
        self.linked.set(record.grant.as_ref().filter(|_| is_linked).map(|_| record.generation));
        self.removed.set(0);
        Ok(is_linked)
    }

    async fn begin(&self, owner: OwnerId, deadline: BootTime) -> Result<HolderLife> {
        self.until.set(deadline.since_boot().as_secs());
        if !self.is(Mutant::LinksBeforeTheKernelKnows) {
            self.prolong(owner, deadline).await?;
        }
        Ok(HolderLife { file: String::new(), slot: self.actor.try_into().unwrap() })
    }

    async fn prolong(&self, _owner: OwnerId, deadline: BootTime) -> Result<bool> {
        let until = deadline.since_boot().as_secs();
        if self.is(Mutant::LetsGoToMoveTheDeadline) {
            self.step(|world| world.keep_only(self.actor, None), |()| ()).await;
        }
        let is_first = self.world.borrow().kept_until(self.actor).is_none();
        self.step(|world| world.keep(self.actor, until), |()| ()).await;
        if !is_first {
            self.step(|world| world.keep_only(self.actor, Some(until)), |()| ()).await;
        }
        self.prolonged.set(true);
        Ok(true)
    }

    async fn deadline(&self, grant: &Granted) -> Result<Option<BootTime>> {
        let early = self.read_early.take();
        let until = self.step(|world| early.unwrap_or_else(|| world.kept_until(holder(grant))), |until| *until).await;
        Ok(until.map(|until| BootTime::from_boot(Duration::from_secs(until))))
    }

    async fn leads_to(&self, generation: Generation, file: &File) -> Result<bool> {
        if self.is(Mutant::LooksNotAgainAtThePredecessor) {
            return Ok(true);
        }
        Ok(self.step(|world| world.names.get(&generation) == Some(file), |is| *is).await)
    }

    async fn free(&self, generation: Generation, owner: OwnerId) -> Result<bool> {
        let free = |world: &mut World| {
            let freed = world.free(generation, owner);
            if freed && self.is(Mutant::RemovesItsRecordToReleaseIt) {
                world.remove(generation);
            }
            freed
        };
        let freed = self.step(free, |freed| *freed).await;
        self.step(|world| world.keep_only(self.actor, None), |()| ()).await;
        Ok(freed)
    }

    async fn persist(&self, _itself: bool) -> Result<()> {
        Ok(())
    }

    async fn reserve(&self, _generation: Generation, _itself: bool) -> Result<()> {
        Ok(())
    }

    async fn remove(&self, generation: Generation) {
        let mut generation = generation;
        if self.is(Mutant::RemovesTheHighestFirst) {
            let listed = self.listed.borrow();
            // The last one listed is the own.
            generation = listed[listed.len() - 2 - self.removed.replace(self.removed.get() + 1)];
        }
        self.step(|world| world.remove(generation), |()| ()).await;
    }
}
