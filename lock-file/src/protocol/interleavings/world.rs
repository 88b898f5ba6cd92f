//! The state of the model: an in-memory directory, the kernel's deadlines, the clock and each actor's history.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::rc::Rc;
use std::time::Duration;

use lock_core::{BootTime, OwnerId};

use super::invariants::Invariants;
use crate::liveness::life_file::Subject;
use crate::protocol::entry_name::EntryName;
use crate::protocol::generation::Generation;
use crate::protocol::record::Record;

/// Identifies a file, like an inode number that is never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct FileId {
    pub(super) creator: usize,
    /// How many files `creator` had created before this one.
    sequence: usize,
}

/// Which of a lock's two directories a name is in.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) enum NameKind {
    #[default]
    Record,
    Entry,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Name {
    Record(Generation),
    Entry(EntryName),
}

impl Name {
    fn kind(self) -> NameKind {
        match self {
            Self::Record(_) => NameKind::Record,
            Self::Entry(_) => NameKind::Entry,
        }
    }

    pub(super) fn generation(self) -> Option<Generation> {
        if let Self::Record(generation) = self { Some(generation) } else { None }
    }

    pub(super) fn entry(self) -> Option<EntryName> {
        if let Self::Entry(name) = self { Some(name) } else { None }
    }
}

/// Returns the life file slot of an actor's grant.
pub(super) fn grant_slot(actor: usize) -> usize {
    2 * actor
}

/// Returns the life file slot of an actor's intent.
pub(super) fn intent_slot(actor: usize) -> usize {
    2 * actor + 1
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Deadline {
    slot: usize,
    until: u64,
}

/// The state that the actors share, and the history of each.
#[derive(Clone, Default)]
pub(super) struct World {
    pub(super) ticks: u64,
    /// How many calls have returned.
    pub(super) calls: usize,
    /// How many times readers have retried a call.
    pub(super) retries: usize,
    pub(super) names: BTreeMap<Name, FileId>,
    files: BTreeMap<FileId, Rc<Record>>,
    actors: Vec<Actor>,
    /// The published deadlines. A slot has two while its deadline is being moved.
    deadlines: BTreeSet<Deadline>,
    /// For each slot, the deadline that its actor last requested. A mutant may publish a different one.
    requested: BTreeMap<usize, u64>,
    pub(super) invariants: Invariants,
}

/// What one actor has done and seen.
#[derive(Clone, Default)]
struct Actor {
    /// A hash of the results of all its steps. An actor is deterministic, so this identifies its state.
    history: u64,
    /// The value of `history` at the start of the current retry loop.
    history_before_rounds: u64,
    /// How many files it has created.
    files: usize,
    listing: Option<Listing>,
    /// Selects which of the uncertain names the actor's listing includes, with one bit for each name.
    choice: usize,
    released: bool,
}

/// A listing in progress. It is not atomic: it may include or miss a name that is added or removed concurrently.
#[derive(Clone, Default, Hash)]
struct Listing {
    kind: NameKind,
    /// The names that have existed throughout the listing.
    certain: BTreeSet<Name>,
    /// The names that were added or removed during the listing.
    uncertain: BTreeSet<Name>,
}

impl World {
    pub(super) fn new(actors: usize) -> Self {
        Self { actors: vec![Actor::default(); actors], ..Self::default() }
    }

    /// Returns a copy at a later time.
    pub(super) fn at(&self, ticks: u64) -> Self {
        Self { ticks, ..self.clone() }
    }

    pub(super) fn now(&self) -> BootTime {
        BootTime::from_boot(Duration::from_secs(self.ticks))
    }

    pub(super) fn put(&mut self, actor: usize, name: Name, record: Record) {
        let file = FileId { creator: actor, sequence: self.actors[actor].files };
        self.actors[actor].files += 1;
        self.files.insert(file, Rc::new(record));
        let replaced = self.names.insert(name, file);
        if replaced.is_none() {
            self.mark_uncertain(name);
        }
    }

    pub(super) fn add_entry(&mut self, actor: usize, subject: Subject, record: Record) -> EntryName {
        let nonce = self.actors[actor].files.try_into().unwrap();
        let name = EntryName { token: record.generation, subject, nonce };
        self.put(actor, Name::Entry(name), record);
        name
    }

    pub(super) fn read(&self, name: Name) -> Option<(FileId, Record)> {
        self.names.get(&name).map(|file| (*file, (*self.files[file]).clone()))
    }

    pub(super) fn mark_free(&mut self, generation: Generation, owner: OwnerId) -> bool {
        let Some(file) = self.names.get(&Name::Record(generation)) else { return false };
        let Some(record) = self.files.get_mut(file) else { return false };
        match &mut Rc::make_mut(record).grant {
            Some(grant) if grant.owner == owner && grant.held => {
                grant.held = false;
                true
            }
            _ => false,
        }
    }

    /// Publishes a deadline for a slot, in addition to any earlier one.
    pub(super) fn add_deadline(&mut self, slot: usize, until: u64) {
        self.deadlines.insert(Deadline { slot, until });
        self.requested.insert(slot, until);
    }

    /// Removes the deadlines of a slot other than `until`.
    pub(super) fn remove_other_deadlines(&mut self, slot: usize, until: u64) {
        self.deadlines.retain(|deadline| deadline.slot != slot || deadline.until == until);
    }

    pub(super) fn clear_slot(&mut self, slot: usize) {
        self.deadlines.retain(|deadline| deadline.slot != slot);
        self.requested.remove(&slot);
    }

    /// Moves the deadlines of all slots to `until`, without a request from their actors. Only a mutant does this.
    pub(super) fn renew_all(&mut self, until: u64) {
        self.deadlines = self.deadlines.iter().map(|deadline| Deadline { slot: deadline.slot, until }).collect();
    }

    /// Returns the deadline that the kernel reports for a slot.
    pub(super) fn deadline_of(&self, slot: usize) -> Option<u64> {
        self.deadlines.iter().find(|deadline| deadline.slot == slot).map(|deadline| deadline.until)
    }

    /// Returns the tick by which all requested deadlines have passed.
    pub(super) fn expiry(&self) -> u64 {
        let latest = self.requested.values().copied().max().unwrap_or(0);
        latest.max(self.ticks)
    }

    /// Kills an actor: the kernel removes its deadlines, and the actor no longer relies on its lease.
    pub(super) fn kill(&mut self, actor: usize) {
        self.clear_slot(grant_slot(actor));
        self.clear_slot(intent_slot(actor));
        self.actors[actor].listing = None;
        self.invariants.forget(actor);
    }

    pub(super) fn remove(&mut self, name: Name) {
        if self.names.remove(&name).is_some() {
            self.mark_uncertain(name);
        }
    }

    fn mark_uncertain(&mut self, name: Name) {
        let listings = self.actors.iter_mut().filter_map(|actor| actor.listing.as_mut());
        for listing in listings.filter(|listing| listing.kind == name.kind()) {
            listing.certain.remove(&name);
            listing.uncertain.insert(name);
        }
    }

    pub(super) fn begin_listing(&mut self, actor: usize, kind: NameKind) {
        let certain = self.names.keys().copied().filter(|name| name.kind() == kind).collect();
        self.actors[actor].listing = Some(Listing { kind, certain, uncertain: BTreeSet::new() });
    }

    pub(super) fn end_listing(&mut self, actor: usize) -> impl Iterator<Item = Name> + use<> {
        let choice = self.actors[actor].choice;
        let Listing { mut certain, uncertain, .. } = self.actors[actor].listing.take().unwrap_or_default();
        for (bit, name) in uncertain.into_iter().enumerate() {
            if choice & (1 << bit) != 0 {
                certain.insert(name);
            }
        }
        certain.into_iter()
    }

    /// Adds the result of a step to an actor's history.
    pub(super) fn add_to_history(&mut self, actor: usize, result: impl Hash) {
        let mut hasher = DefaultHasher::new();
        (self.actors[actor].history, result).hash(&mut hasher);
        self.actors[actor].history = hasher.finish();
    }

    /// Resets an actor's history to what it was before the retry loop. A retry does not depend on the results of
    /// earlier rounds, so states that differ only in those results are equivalent.
    pub(super) fn begin_round(&mut self, actor: usize, round: usize) {
        let own = &mut self.actors[actor];
        if round == 0 {
            own.history_before_rounds = own.history;
        } else {
            self.retries += 1;
        }
        own.history = own.history_before_rounds;
        self.add_to_history(actor, round);
    }

    /// Returns how many different results the actor's next step can have.
    pub(super) fn choices(&self, actor: usize) -> usize {
        self.actors[actor].listing.as_ref().map_or(1, |listing| 1 << listing.uncertain.len())
    }

    pub(super) fn choose(&mut self, actor: usize, choice: usize) {
        self.actors[actor].choice = choice;
    }

    pub(super) fn mark_released(&mut self, actor: usize) {
        self.actors[actor].released = true;
    }

    pub(super) fn is_released(&self, actor: usize) -> bool {
        self.actors[actor].released
    }

    /// Returns a hash that is equal for worlds that have the same possible futures.
    pub(super) fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        (self.fingerprint_for_newcomers(self.ticks), &self.invariants).hash(&mut hasher);
        for actor in &self.actors {
            (actor.history, actor.files, &actor.listing, actor.released).hash(&mut hasher);
        }
        hasher.finish()
    }

    /// Returns a hash of what a newcomer can observe at `ticks`. It omits the actors' histories.
    pub(super) fn fingerprint_for_newcomers(&self, ticks: u64) -> u64 {
        let mut hasher = DefaultHasher::new();
        (ticks, self.invariants.highest_token, &self.deadlines).hash(&mut hasher);
        for (name, file) in &self.names {
            (name, file, relevant_fields(&self.files[file])).hash(&mut hasher);
        }
        hasher.finish()
    }
}

/// Returns the fields of a record that affect the protocol's decisions.
pub(super) fn relevant_fields(record: &Record) -> impl Hash + use<> {
    let grant = record.grant.as_ref().map(|grant| (grant.owner, grant.held, grant.deadline, grant.about.label.clone()));
    (record.generation, record.next, grant)
}
