//! Implements [`Directory`] on the model for one actor, and injects the flaw of a [`Mutant`].

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::hash::Hash;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use lock_core::{BootTime, Error, ErrorKind, OwnerId, Result};

use super::invariants::CallStart;
use super::mutant::Mutant;
use super::record_filter::RecordFilter;
use super::scenario::{Call, Role};
use super::world::{FileId, Name, NameKind, World, grant_slot, intent_slot, relevant_fields};
use crate::liveness::life_file::{LifeSlot, Subject};
use crate::protocol::directory::{Directory, OpenRecord, StoredEntry, SyncScope};
use crate::protocol::entry_name::EntryName;
use crate::protocol::generation::Generation;
use crate::protocol::record::{Record, StoredGrant};

/// The directory as one actor sees it.
pub(super) struct ActorDirectory {
    pub(super) world: Rc<RefCell<World>>,
    pub(super) actor: usize,
    pub(super) mutant: Option<Mutant>,
    pub(super) role: Role,
    /// The call that is running.
    pub(super) call: Cell<Call>,
    /// The token that the actor's grant has to exceed.
    pub(super) above: Cell<u64>,
    /// Whether a listing has missed every record, which makes the lock look new.
    pub(super) had_empty_listing: Cell<bool>,
    earlier: EarlierSteps,
}

/// What mutants remember of an actor's earlier steps, in order to skip or reorder later ones.
#[derive(Default)]
struct EarlierSteps {
    listing: RefCell<Vec<Generation>>,
    has_opened: Cell<bool>,
    early_read: Cell<Option<EarlyRead>>,
    linked_grant: Cell<Option<Generation>>,
    removals: Cell<usize>,
    has_extended: Cell<bool>,
    deadline: Cell<u64>,
}

/// The holder's deadline, as [`Mutant::ReadsTheDeadlineBeforeTheClock`] has read it during a listing.
#[derive(Clone, Copy, Hash)]
struct EarlyRead {
    until: Option<u64>,
}

impl ActorDirectory {
    pub(super) fn new(world: Rc<RefCell<World>>, actor: usize, role: Role, mutant: Option<Mutant>) -> Self {
        Self {
            world,
            actor,
            mutant,
            role,
            call: Cell::new(Call::Acquire),
            above: Cell::default(),
            had_empty_listing: Cell::default(),
            earlier: EarlierSteps::default(),
        }
    }

    /// Begins a call, and returns what was true at that moment.
    pub(super) async fn start_call(&self, call: Call) -> CallStart {
        self.call.set(call);
        self.step(|world| world.invariants.call_start(self.actor, self.role.is_reader(), world.ticks)).await
    }

    fn record_filter(&self, now: BootTime) -> RecordFilter {
        RecordFilter { role: self.role, mutant: self.mutant, call: self.call.get(), above: self.above.get(), now }
    }

    fn slot(&self, subject: Subject) -> usize {
        match subject {
            Subject::Grant(_) => grant_slot(self.actor),
            Subject::Intent(_) => intent_slot(self.actor),
        }
    }

    /// Returns whether this actor's mutant skips confirming that the record it has read is still current.
    fn skips_read_confirmation(&self) -> bool {
        self.is(Mutant::ExtensionTrustsARelinkedRecord) && self.call.get() == Call::Extend
    }

    fn is(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    /// Lets the other actors run, and then applies `action` atomically. Its result is added to the actor's history.
    async fn step<T: Hash>(&self, action: impl FnOnce(&mut World) -> T) -> T {
        yield_once().await;
        let mut world = self.world.borrow_mut();
        let result = action(&mut world);
        world.add_to_history(self.actor, &result);
        result
    }

    /// Like [`step`](Self::step), for reading a file. Only the relevant fields become a part of the history.
    async fn read_step(&self, name: Name) -> Option<(FileId, Record)> {
        yield_once().await;
        let mut world = self.world.borrow_mut();
        let read = world.read(name);
        world.add_to_history(self.actor, read.as_ref().map(|(file, record)| (*file, relevant_fields(record))));
        read
    }

    fn read_deadline_early(&self, world: &World, listed: &[Generation]) -> Option<EarlyRead> {
        if !self.is(Mutant::ReadsTheDeadlineBeforeTheClock) {
            return None;
        }
        let (_, highest) = world.read(Name::Record(*listed.last()?))?;
        Some(EarlyRead { until: world.deadline_of(slot_of(&highest.grant?)) })
    }
}

/// The slot of a grant.
fn slot_of(grant: &StoredGrant) -> usize {
    grant.life.as_ref().unwrap().slot.try_into().unwrap()
}

async fn yield_once() {
    let mut has_yielded = false;
    poll_fn(|_| {
        if has_yielded {
            return Poll::Ready(());
        }
        has_yielded = true;
        Poll::Pending
    })
    .await;
}

impl Directory for ActorDirectory {
    type File = FileId;

    async fn list(&self) -> Result<Vec<Generation>> {
        let has_opened = self.earlier.has_opened.take();
        if has_opened && self.skips_read_confirmation() {
            return Ok(self.earlier.listing.borrow().clone());
        }
        let skips_listing = self.is(Mutant::ListsOnlyOnce) || self.is(Mutant::ReaderKeepsAStaleToken);
        let linked_grant = self.earlier.linked_grant.take();
        if skips_listing && let Some(own) = linked_grant {
            let mut listed = self.earlier.listing.borrow().clone();
            listed.push(own);
            return Ok(listed);
        }

        self.step(|world| world.begin_listing(self.actor, NameKind::Record)).await;
        let end = |world: &mut World| {
            let mut listed = Vec::from_iter(world.end_listing(self.actor).filter_map(Name::generation));
            if self.is(Mutant::ReaderTokensStartAtZero) && self.role.is_reader() {
                let is_own = |name: Name| world.names.get(&name).is_some_and(|file| file.creator == self.actor);
                listed.retain(|generation| is_own(Name::Record(*generation)));
            }
            let early = self.read_deadline_early(world, &listed);
            (listed, early)
        };
        let (listed, early) = self.step(end).await;
        if listed.is_empty() {
            self.had_empty_listing.set(true);
        }
        self.earlier.listing.replace(listed.clone());
        self.earlier.early_read.set(early);
        Ok(listed)
    }

    async fn now(&self) -> BootTime {
        if self.is(Mutant::ExtendsAfterExpiry) {
            let has_just_extended = self.earlier.has_extended.take();
            if has_just_extended {
                // Report a time before any deadline, so that the extension always seems to be in time.
                return BootTime::from_boot(Duration::ZERO);
            }
        }
        self.step(|world| world.now()).await
    }

    async fn open(&self, generation: Generation) -> Result<Option<OpenRecord<FileId>>> {
        let read = self.read_step(Name::Record(generation)).await;
        self.earlier.has_opened.set(read.is_some());
        let filter = self.record_filter(self.world.borrow().now());
        Ok(read.map(|(file, record)| OpenRecord { file, record: Ok(filter.on_read(record)) }))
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
            world.put(self.actor, name, self.record_filter(world.now()).on_write(record));
            let is_highest = world.names.keys().filter_map(|name| name.generation()).max() == Some(record.generation);
            match self.call.get() {
                Call::ForceRelease => world.invariants.end_below(record.generation.as_u64(), is_highest),
                Call::ForceReleaseToken(token) if is_highest => world.invariants.end_token(token),
                _ if record.grant.is_some() => world.invariants.record_link(self.actor, record.generation.as_u64()),
                _ => {}
            }
            true
        };
        let is_linked = self.step(link).await;
        if !is_linked && record.grant.is_some() && self.is(Mutant::OutbidReaderGivesUp) {
            return Err(Error::new(ErrorKind::Unavailable, "outbid"));
        }
        if is_linked && self.is(Mutant::LinksBeforePublishingTheDeadline) {
            self.step(|world| world.add_deadline(grant_slot(self.actor), self.earlier.deadline.get())).await;
        }
        let is_grant = is_linked && record.grant.is_some();
        self.earlier.linked_grant.set(if is_grant { Some(record.generation) } else { None });
        self.earlier.removals.set(0);
        Ok(is_linked)
    }

    async fn publish_deadline(&self, subject: Subject, deadline: BootTime) -> Result<LifeSlot> {
        self.earlier.deadline.set(deadline.since_boot().as_secs());
        if self.is(Mutant::AttemptClearsTheIntent) && matches!(subject, Subject::Grant(_)) {
            self.step(|world| world.clear_slot(intent_slot(self.actor))).await;
        }
        if !self.is(Mutant::LinksBeforePublishingTheDeadline) {
            self.extend_deadline(subject, deadline).await?;
        }
        Ok(LifeSlot { file: String::new(), slot: self.slot(subject).try_into().unwrap() })
    }

    async fn extend_deadline(&self, subject: Subject, deadline: BootTime) -> Result<bool> {
        let slot = self.slot(subject);
        let until = deadline.since_boot().as_secs();
        if self.is(Mutant::RemovesTheOldDeadlineFirst) {
            self.step(|world| world.clear_slot(slot)).await;
        }
        let is_first = self.world.borrow().deadline_of(slot).is_none();
        self.step(|world| world.add_deadline(slot, until)).await;
        if !is_first {
            self.step(|world| world.remove_other_deadlines(slot, until)).await;
        }
        if self.is(Mutant::ExtensionRenewsOtherReaders) {
            self.world.borrow_mut().renew_all(until);
        }
        self.earlier.has_extended.set(true);
        Ok(true)
    }

    async fn remove_deadline(&self, subject: Subject) {
        let is_left_behind = self.is(Mutant::IntentIsLeftBehind) && matches!(subject, Subject::Intent(_));
        if !is_left_behind {
            self.step(|world| world.clear_slot(self.slot(subject))).await;
        }
    }

    async fn read_deadline(&self, grant: &StoredGrant) -> Result<Option<BootTime>> {
        if grant.life.is_none() {
            return Ok(Some(grant.deadline));
        }
        let early = self.earlier.early_read.take();
        let read = |world: &mut World| match early {
            Some(EarlyRead { until }) => until,
            None => world.deadline_of(slot_of(grant)),
        };
        let until = self.step(read).await;
        Ok(until.map(|until| BootTime::from_boot(Duration::from_secs(until))))
    }

    async fn is_same_file(&self, generation: Generation, file: &FileId) -> Result<bool> {
        if self.is(Mutant::SkipsThePredecessorCheck)
            || self.is(Mutant::ReaderKeepsAStaleToken)
            || self.skips_read_confirmation()
        {
            return Ok(true);
        }
        Ok(self.step(|world| world.names.get(&Name::Record(generation)) == Some(file)).await)
    }

    async fn mark_free(&self, generation: Generation, owner: OwnerId) -> Result<bool> {
        let mark_free = |world: &mut World| {
            let freed = world.mark_free(generation, owner);
            if freed && self.is(Mutant::RemovesItsRecordToReleaseIt) {
                world.remove(Name::Record(generation));
            }
            freed
        };
        let freed = self.step(mark_free).await;
        self.step(|world| world.clear_slot(grant_slot(self.actor))).await;
        Ok(freed)
    }

    async fn sync(&self, _scope: SyncScope) -> Result<()> {
        Ok(())
    }

    async fn reserve_tokens(&self, _generation: Generation, _scope: SyncScope) -> Result<()> {
        Ok(())
    }

    async fn remove(&self, mut generation: Generation) {
        if self.is(Mutant::RemovesTheHighestFirst) {
            // The last record in the listing is the actor's own. Remove the others from the highest to the lowest.
            let removals = self.earlier.removals.get();
            generation = *self.earlier.listing.borrow().iter().rev().nth(1 + removals).unwrap();
            self.earlier.removals.set(removals + 1);
        }
        self.step(|world| world.remove(Name::Record(generation))).await;
    }

    async fn list_entries(&self) -> Result<Vec<EntryName>> {
        self.step(|world| world.begin_listing(self.actor, NameKind::Entry)).await;
        let end = |world: &mut World| Vec::from_iter(world.end_listing(self.actor).filter_map(Name::entry));
        let mut names = self.step(end).await;
        let has_intent = names.iter().any(|name| !name.is_reader());
        match (self.mutant, self.call.get()) {
            (Some(Mutant::FirstReaderOutFreesTheLock), Call::Release) => names.clear(),
            (Some(Mutant::IntentStopsExtensions), Call::Extend) if has_intent => names.clear(),
            (Some(Mutant::IntentIsIgnored | Mutant::IntentIsLeftBehind), _) => names.retain(EntryName::is_reader),
            _ => {}
        }
        Ok(names)
    }

    async fn read_entry(&self, name: &EntryName) -> Result<StoredEntry> {
        match self.read_step(Name::Entry(*name)).await {
            Some((_, record)) => Ok(StoredEntry::Valid(record)),
            None => Ok(StoredEntry::Missing),
        }
    }

    async fn add_entry(&self, subject: Subject, record: &Record) -> Result<EntryName> {
        Ok(self.step(|world| world.add_entry(self.actor, subject, record.clone())).await)
    }

    async fn confirm_entry(&self, _name: &EntryName) -> Result<()> {
        Ok(())
    }

    async fn remove_entry(&self, name: &EntryName) {
        self.step(|world| world.remove(Name::Entry(*name))).await;
    }

    fn back_off(&self, round: usize, _limit: Duration) {
        self.world.borrow_mut().begin_round(self.actor, round);
    }
}
