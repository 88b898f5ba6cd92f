//! A directory in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::rc::Rc;
use std::time::Duration;

use lock_core::{BootTime, OwnerId};

use super::invariants::Beliefs;
use crate::liveness::life_file::Subject;
use crate::protocol::entry_name::EntryName;
use crate::protocol::generation::Generation;
use crate::protocol::record::Record;

/// A number that no other file has while it is open: it tells who made the file, and how many they had made before.
pub(super) type File = (usize, usize);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Name {
    Record(Generation),
    Entry(EntryName),
}

impl Name {
    pub(super) fn generation(self) -> Option<Generation> {
        if let Self::Record(generation) = self { Some(generation) } else { None }
    }

    pub(super) fn entry(self) -> Option<EntryName> {
        if let Self::Entry(name) = self { Some(name) } else { None }
    }
}

/// Returns the slot of an actor's grant or intent.
pub(super) fn slot(actor: usize, is_intent: bool) -> usize {
    2 * actor + usize::from(is_intent)
}

/// All that actors share, and all that is known of them.
#[derive(Clone, Default)]
pub(super) struct World {
    pub(super) ticks: u64,
    /// How many calls have returned.
    pub(super) calls: usize,
    /// How often readers have started a call over.
    pub(super) retries: usize,
    pub(super) names: BTreeMap<Name, File>,
    files: BTreeMap<File, Rc<Record>>,
    actors: Vec<Actor>,
    /// Each slot with its deadline, or with two while that is moved.
    life: BTreeSet<(usize, u64)>,
    /// The deadline that each slot's own actor has asked for.
    requested: BTreeMap<usize, u64>,
    pub(super) beliefs: Beliefs,
}

/// What one actor has done and seen.
#[derive(Clone, Default)]
struct Actor {
    /// All answers that it got: it does what they make it do, so they stand for where it is.
    answers: u64,
    before_rounds: u64,
    files: usize,
    listing: Option<Listing>,
    choice: usize,
    released: bool,
}

/// A listing that has begun. It is no snapshot: what comes or goes meanwhile may be in it or not.
#[derive(Clone, Default, Hash)]
struct Listing {
    is_of_entries: bool,
    certain: BTreeSet<Name>,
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
        let file = (actor, self.actors[actor].files);
        self.actors[actor].files += 1;
        self.files.insert(file, Rc::new(record));
        if self.names.insert(name, file).is_none() {
            self.comes_or_goes(name);
        }
    }

    pub(super) fn add_entry(&mut self, actor: usize, subject: Subject, record: Record) -> EntryName {
        let nonce = self.actors[actor].files.try_into().unwrap();
        let name = EntryName { token: record.generation, subject, nonce };
        self.put(actor, Name::Entry(name), record);
        name
    }

    pub(super) fn read(&self, name: Name) -> Option<(File, Record)> {
        self.names.get(&name).map(|file| (*file, (*self.files[file]).clone()))
    }

    pub(super) fn free(&mut self, generation: Generation, owner: OwnerId) -> bool {
        let file = self.names.get(&Name::Record(generation)).and_then(|file| self.files.get_mut(file));
        let grant = file.and_then(|record| Rc::make_mut(record).grant.as_mut());
        grant.filter(|grant| grant.owner == owner).is_some_and(|grant| std::mem::take(&mut grant.held))
    }

    /// Adds a moment until which the kernel knows of a slot.
    pub(super) fn keep(&mut self, slot: usize, until: u64) {
        self.life.insert((slot, until));
        self.requested.insert(slot, until);
    }

    /// Removes all such moments but one, if any.
    pub(super) fn keep_only(&mut self, slot: usize, until: Option<u64>) {
        self.life.retain(|kept| kept.0 != slot || Some(kept.1) == until);
        if until.is_none() {
            self.requested.remove(&slot);
        }
    }

    /// Moves the deadlines of all slots, although their actors have not asked for it.
    pub(super) fn renew_all(&mut self, until: u64) {
        self.life = self.life.iter().map(|(slot, _)| (*slot, until)).collect();
    }

    /// Returns the deadline that the kernel reports for a slot.
    pub(super) fn kept_until(&self, slot: usize) -> Option<u64> {
        self.life.iter().find(|kept| kept.0 == slot).map(|kept| kept.1)
    }

    /// Returns the tick by which all that the actors have asked for has expired.
    pub(super) fn expiry(&self) -> u64 {
        self.requested.values().copied().fold(self.ticks, u64::max)
    }

    /// The kernel ends what an actor had, and nobody is left to believe anything.
    pub(super) fn dies(&mut self, actor: usize) {
        for is_intent in [false, true] {
            self.keep_only(slot(actor, is_intent), None);
        }
        self.actors[actor].listing = None;
        self.beliefs.forget(actor);
    }

    pub(super) fn remove(&mut self, name: Name) {
        if self.names.remove(&name).is_some() {
            self.comes_or_goes(name);
        }
    }

    fn comes_or_goes(&mut self, name: Name) {
        let listings = self.actors.iter_mut().filter_map(|actor| actor.listing.as_mut());
        for listing in listings.filter(|listing| listing.is_of_entries == name.entry().is_some()) {
            listing.certain.remove(&name);
            listing.uncertain.insert(name);
        }
    }

    pub(super) fn begin_listing(&mut self, actor: usize, is_of_entries: bool) {
        let certain = self.names.keys().copied().filter(|name| name.entry().is_some() == is_of_entries).collect();
        self.actors[actor].listing = Some(Listing { is_of_entries, certain, uncertain: BTreeSet::new() });
    }

    pub(super) fn end_listing(&mut self, actor: usize) -> impl Iterator<Item = Name> + use<> {
        let choice = self.actors[actor].choice;
        let Listing { mut certain, uncertain, .. } = self.actors[actor].listing.take().unwrap_or_default();
        certain.extend(uncertain.into_iter().enumerate().filter(|(bit, _)| choice & (1 << bit) != 0).map(|(_, it)| it));
        certain.into_iter()
    }

    /// Notes an answer that an actor got.
    pub(super) fn note(&mut self, actor: usize, answer: impl Hash) {
        let mut hasher = DefaultHasher::new();
        (self.actors[actor].answers, answer).hash(&mut hasher);
        self.actors[actor].answers = hasher.finish();
    }

    /// A round of a reader's call does not depend on the answers in earlier rounds.
    pub(super) fn begin_round(&mut self, actor: usize, round: usize) {
        self.retries += usize::from(round > 0);
        let own = &mut self.actors[actor];
        if round == 0 {
            own.before_rounds = own.answers;
        }
        own.answers = own.before_rounds;
        self.note(actor, round);
    }

    /// In how many ways the actor's next step can end.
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

    /// Two worlds with one fingerprint go on in the same ways.
    pub(super) fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        (self.fingerprint_for_newcomers(self.ticks), &self.beliefs).hash(&mut hasher);
        for actor in &self.actors {
            (actor.answers, actor.files, &actor.listing, actor.released).hash(&mut hasher);
        }
        hasher.finish()
    }

    /// Of what one sees who has seen nothing before.
    pub(super) fn fingerprint_for_newcomers(&self, ticks: u64) -> u64 {
        let mut hasher = DefaultHasher::new();
        (ticks, self.beliefs.highest_token, &self.life).hash(&mut hasher);
        for (name, file) in &self.names {
            (name, file, essence(&self.files[file])).hash(&mut hasher);
        }
        hasher.finish()
    }
}

/// What of a record decides anything.
pub(super) fn essence(record: &Record) -> impl Hash + use<> {
    let grant = record.grant.as_ref().map(|grant| (grant.owner, grant.held, grant.deadline, grant.about.label.clone()));
    (record.generation, record.next, grant)
}
