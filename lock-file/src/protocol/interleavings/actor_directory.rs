//! The directory as seen by one actor, which may get the steps wrong.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::hash::Hash;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use lock_core::{BootTime, Error, ErrorKind, OwnerId, Result};

use super::invariants::Sent;
use super::mutant::Mutant;
use super::scenario::{Call, Role};
use super::world::{File, Name, World, essence, slot};
use crate::liveness::life_file::{HolderLife, Subject};
use crate::protocol::directory::Directory;
use crate::protocol::entry_name::EntryName;
use crate::protocol::generation::Generation;
use crate::protocol::group_lease::Cover;
use crate::protocol::record::{Damage, Granted, Record};

/// The directory as one actor sees it.
pub(super) struct View {
    pub(super) world: Rc<RefCell<World>>,
    pub(super) actor: usize,
    pub(super) mutant: Option<Mutant>,
    pub(super) role: Role,
    /// The call that is under way.
    pub(super) call: Cell<Call>,
    pub(super) above: Cell<u64>,
    /// Whether a listing has missed every record, which makes the lock look new.
    pub(super) saw_nothing: Cell<bool>,
    listed: RefCell<Vec<Generation>>,
    opened: Cell<bool>,
    read_early: Cell<Option<Option<u64>>>,
    linked: Cell<Option<Generation>>,
    removed: Cell<usize>,
    prolonged: Cell<bool>,
    until: Cell<u64>,
}

impl View {
    pub(super) fn new(world: Rc<RefCell<World>>, actor: usize, role: Role, mutant: Option<Mutant>) -> Self {
        Self {
            world,
            actor,
            mutant,
            role,
            call: Cell::new(Call::Acquire),
            above: Cell::default(),
            saw_nothing: Cell::default(),
            listed: RefCell::default(),
            opened: Cell::default(),
            read_early: Cell::default(),
            linked: Cell::default(),
            removed: Cell::default(),
            prolonged: Cell::default(),
            until: Cell::default(),
        }
    }

    /// Begins a call, and returns what was true at that moment.
    pub(super) async fn send(&self, call: Call) -> Sent {
        self.call.set(call);
        self.step(|world| world.beliefs.sent(self.actor, self.role.is_reader(), world.ticks), |sent| *sent).await
    }

    /// Returns a record as this actor understands it.
    fn interpret(&self, mut record: Record) -> Record {
        if self.is(Mutant::TakesAHigherNumberAtOnce) {
            record.next = record.next.max(Generation(self.above.get() + 1));
        }
        let boot = BootTime::from_boot(Duration::ZERO);
        let cover = Cover::of(&record, boot, &record.clock_id);
        let sees_a_cover = match self.call.get() {
            Call::Release => self.is(Mutant::ReleaseIgnoresTheHighestRecord),
            Call::Extend => self.is(Mutant::ExtensionIgnoresTheHighestRecord),
            _ => false,
        };
        if sees_a_cover && cover.is_none() {
            return Cover::new(Generation::FIRST, self.world.borrow().now() + Duration::from_secs(1)).on(record, boot);
        }
        if let (Some(cover), true) = (cover, self.is(Mutant::ShortTtlShortensTheGroup)) {
            return Cover { deadline: boot, ..cover }.on(record, boot);
        }
        if let Some(grant) = &mut record.grant
            && (self.role == Role::OldWriter || self.is(Mutant::SharedIsTreatedAsExclusive))
        {
            grant.about.label = None;
        }
        record
    }

    /// Returns a record as this actor writes it.
    fn to_write(&self, record: &Record) -> Record {
        let boot = BootTime::from_boot(Duration::ZERO);
        match (Cover::of(record, boot, &record.clock_id), self.mutant) {
            (Some(cover), Some(Mutant::NoPlaceholder)) => Cover { deadline: boot, ..cover }.on(record.clone(), boot),
            (Some(cover), Some(Mutant::StaleEntriesAreReused)) => {
                Cover { first: Generation::FIRST, ..cover }.on(record.clone(), boot)
            }
            _ => record.clone(),
        }
    }

    fn slot(&self, subject: Subject) -> usize {
        slot(self.actor, matches!(subject, Subject::Intent(_)))
    }

    fn trusts_its_read(&self) -> bool {
        self.is(Mutant::ExtensionTrustsARelinkedRecord) && self.call.get() == Call::Extend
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

/// The slot of a grant.
fn holder(grant: &Granted) -> usize {
    grant.life.as_ref().unwrap().slot.try_into().unwrap()
}

fn noted(read: &Option<(File, Record)>) -> Option<impl Hash + use<>> {
    read.as_ref().map(|(file, record)| (*file, essence(record)))
}

impl Directory for View {
    type File = File;

    async fn list(&self) -> Result<Vec<Generation>> {
        if self.opened.take() && self.trusts_its_read() {
            return Ok(self.listed.borrow().clone());
        }
        let skips_listing = self.is(Mutant::ListsOnlyOnce) || self.is(Mutant::ReaderKeepsAStaleToken);
        if let (true, Some(own)) = (skips_listing, self.linked.take()) {
            let mut listed = self.listed.borrow().clone();
            listed.push(own);
            return Ok(listed);
        }
        self.step(|world| world.begin_listing(self.actor, false), |()| ()).await;
        let end = |world: &mut World| {
            let mut listed = Vec::from_iter(world.end_listing(self.actor).filter_map(Name::generation));
            if self.is(Mutant::ReaderTokensStartAtZero) && self.role.is_reader() {
                listed.retain(|it| world.names.get(&Name::Record(*it)).is_some_and(|file| file.0 == self.actor));
            }
            let is_early = self.is(Mutant::ReadsTheDeadlineBeforeTheClock);
            let read = listed.last().filter(|_| is_early).and_then(|highest| world.read(Name::Record(*highest)));
            let early = read.and_then(|(_, record)| record.grant).map(|grant| world.kept_until(holder(&grant)));
            (listed, early)
        };
        let (listed, early) = self.step(end, Clone::clone).await;
        self.saw_nothing.set(self.saw_nothing.get() || listed.is_empty());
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
        let read = self.step(|world| world.read(Name::Record(generation)), noted).await;
        self.opened.set(read.is_some());
        Ok(read.map(|(file, record)| (file, Ok(self.interpret(record)))))
    }

    async fn link(&self, record: &Record) -> Result<bool> {
        let name = Name::Record(record.generation);
        let link = |world: &mut World| {
            if world.names.contains_key(&name) && !self.is(Mutant::LinksOverAName) {
                return false;
            }
            if self.is(Mutant::ReaderLeavesNoToken) && self.call.get() == Call::Release {
                world.names.retain(|name, _| name.generation().is_none());
                return true;
            }
            world.put(self.actor, name, self.to_write(record));
            let is_highest = world.names.keys().filter_map(|name| name.generation()).max() == Some(record.generation);
            match self.call.get() {
                Call::ForceRelease => world.beliefs.end_below(record.generation.0, is_highest),
                Call::ForceReleaseToken(token) if is_highest => world.beliefs.end_token(token),
                _ if record.grant.is_some() => world.beliefs.note_link(self.actor, record.generation.0),
                _ => {}
            }
            true
        };
        let is_linked = self.step(link, |is_linked| *is_linked).await;
        if !is_linked && record.grant.is_some() && self.is(Mutant::OutbidReaderGivesUp) {
            return Err(Error::new(ErrorKind::Unavailable, "outbid"));
        }
        if is_linked && self.is(Mutant::LinksBeforeTheKernelKnows) {
            self.step(|world| world.keep(slot(self.actor, false), self.until.get()), |()| ()).await;
        }
        self.linked.set(record.grant.as_ref().filter(|_| is_linked).map(|_| record.generation));
        self.removed.set(0);
        Ok(is_linked)
    }

    async fn begin(&self, subject: Subject, deadline: BootTime) -> Result<HolderLife> {
        self.until.set(deadline.since_boot().as_secs());
        if self.is(Mutant::AttemptClearsTheIntent) && matches!(subject, Subject::Grant(_)) {
            self.step(|world| world.keep_only(slot(self.actor, true), None), |()| ()).await;
        }
        if !self.is(Mutant::LinksBeforeTheKernelKnows) {
            self.prolong(subject, deadline).await?;
        }
        Ok(HolderLife { file: String::new(), slot: self.slot(subject).try_into().unwrap() })
    }

    async fn prolong(&self, subject: Subject, deadline: BootTime) -> Result<bool> {
        let (own, until) = (self.slot(subject), deadline.since_boot().as_secs());
        if self.is(Mutant::LetsGoToMoveTheDeadline) {
            self.step(|world| world.keep_only(own, None), |()| ()).await;
        }
        let is_first = self.world.borrow().kept_until(own).is_none();
        self.step(|world| world.keep(own, until), |()| ()).await;
        if !is_first {
            self.step(|world| world.keep_only(own, Some(until)), |()| ()).await;
        }
        if self.is(Mutant::ExtensionRenewsOtherReaders) {
            self.world.borrow_mut().renew_all(until);
        }
        self.prolonged.set(true);
        Ok(true)
    }

    async fn end(&self, subject: Subject) {
        if !self.is(Mutant::IntentIsLeftBehind) || matches!(subject, Subject::Grant(_)) {
            self.step(|world| world.keep_only(self.slot(subject), None), |()| ()).await;
        }
    }

    async fn deadline(&self, grant: &Granted) -> Result<Option<BootTime>> {
        if grant.life.is_none() {
            return Ok(Some(grant.deadline));
        }
        let early = self.read_early.take();
        let until = self.step(|world| early.unwrap_or_else(|| world.kept_until(holder(grant))), |until| *until).await;
        Ok(until.map(|until| BootTime::from_boot(Duration::from_secs(until))))
    }

    async fn leads_to(&self, generation: Generation, file: &File) -> Result<bool> {
        if self.is(Mutant::LooksNotAgainAtThePredecessor)
            || self.is(Mutant::ReaderKeepsAStaleToken)
            || self.trusts_its_read()
        {
            return Ok(true);
        }
        Ok(self.step(|world| world.names.get(&Name::Record(generation)) == Some(file), |is| *is).await)
    }

    async fn free(&self, generation: Generation, owner: OwnerId) -> Result<bool> {
        let free = |world: &mut World| {
            let freed = world.free(generation, owner);
            if freed && self.is(Mutant::RemovesItsRecordToReleaseIt) {
                world.remove(Name::Record(generation));
            }
            freed
        };
        let freed = self.step(free, |freed| *freed).await;
        self.step(|world| world.keep_only(slot(self.actor, false), None), |()| ()).await;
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
        self.step(|world| world.remove(Name::Record(generation)), |()| ()).await;
    }

    async fn list_entries(&self) -> Result<Vec<EntryName>> {
        self.step(|world| world.begin_listing(self.actor, true), |()| ()).await;
        let end = |world: &mut World| Vec::from_iter(world.end_listing(self.actor).filter_map(Name::entry));
        let mut names = self.step(end, Clone::clone).await;
        let has_intent = names.iter().any(|name| !name.is_reader());
        match (self.mutant, self.call.get()) {
            (Some(Mutant::FirstReaderOutFreesTheLock), Call::Release) => names.clear(),
            (Some(Mutant::IntentStopsExtensions), Call::Extend) if has_intent => names.clear(),
            (Some(Mutant::IntentIsIgnored | Mutant::IntentIsLeftBehind), _) => names.retain(EntryName::is_reader),
            _ => {}
        }
        Ok(names)
    }

    async fn read_entry(&self, name: &EntryName) -> Result<Option<Result<Record, Damage>>> {
        Ok(self.step(|world| world.read(Name::Entry(*name)), noted).await.map(|(_, record)| Ok(record)))
    }

    async fn add_entry(&self, subject: Subject, record: &Record) -> Result<EntryName> {
        Ok(self.step(|world| world.add_entry(self.actor, subject, record.clone()), |name| *name).await)
    }

    async fn confirm_entry(&self, _name: &EntryName) -> Result<()> {
        Ok(())
    }

    async fn remove_entry(&self, name: &EntryName) {
        self.step(|world| world.remove(Name::Entry(*name)), |()| ()).await;
    }

    fn back_off(&self, round: usize, _limit: Duration) {
        self.world.borrow_mut().begin_round(self.actor, round);
    }
}
