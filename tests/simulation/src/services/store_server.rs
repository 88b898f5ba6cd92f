//! A store for lock-record, with all the weaknesses that its contract allows.
//!
//! Each request reaches one of three servers, which share the records. The fastest server's clock is ahead of the
//! slowest server's by the full `clock_skew`.
use std::collections::HashMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use fastrand::Rng;
use lock_core::internal::lock;
use lock_core::{FencingToken, LockName};
use lock_record::{Key, Kind, Properties, Record, RecordBackend, ServerTime, Snapshot, Stored, TokenSource};
use tokio::sync::Notify;

use super::store_client::StoreClient;
use crate::random::up_to;
use crate::safety;
use crate::world::{World, check};

/// The response for a missing record can report a time that is behind the server's clock by up to this much.
const MISSING_RECORD_LAG: Duration = Duration::from_secs(5);

/// The grants that a write force-releases. The write may end these grants even though their holders still rely on them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Forced {
    None,
    Token(FencingToken),
    All,
}

pub(crate) struct StoreServer {
    pub(super) world: Arc<World>,
    index: usize,
    pub(super) properties: Properties,
    /// The time of the slowest clock at the start of the run.
    epoch: ServerTime,
    state: Mutex<State>,
    rng: Mutex<Rng>,
    changed: Notify,
    backends: Mutex<Vec<Weak<RecordBackend<StoreClient>>>>,
}

#[derive(Default)]
struct State {
    revision: u64,
    records: HashMap<Key, LastChange>,
}

#[derive(Clone, Default)]
struct LastChange {
    revision: u64,
    /// `None` if the record was deleted.
    record: Option<Record>,
}

impl StoreServer {
    pub(super) fn new(world: &Arc<World>, index: usize, properties: Properties) -> Self {
        let mut rng = world.fork_rng();
        Self {
            world: Arc::clone(world),
            index,
            properties,
            epoch: ServerTime::default() + world.clock.unix_time() + up_to(&mut rng, Duration::from_secs(60)),
            state: Mutex::default(),
            rng: Mutex::new(rng),
            changed: Notify::new(),
            backends: Mutex::default(),
        }
    }

    pub(super) fn register(&self, backend: &Arc<RecordBackend<StoreClient>>) {
        lock(&self.backends).push(Arc::downgrade(backend));
    }

    /// Returns the backends that use this store, unless they have been dropped.
    pub(crate) fn backends(&self) -> Vec<Arc<RecordBackend<StoreClient>>> {
        lock(&self.backends).iter().filter_map(Weak::upgrade).collect()
    }

    pub(super) fn read(&self, key: &Key) -> Snapshot<u64> {
        let stored = self.get(key);
        let may_lag = stored.is_none() && !self.properties.creates_with_holders;
        let lag = if may_lag { up_to(&mut lock(&self.rng), MISSING_RECORD_LAG) } else { Duration::ZERO };
        Snapshot::new(ServerTime::from_micros(self.read_clock().as_micros() - lag.as_micros() as u64), stored)
    }

    pub(super) fn write(
        &self,
        key: &Key,
        previous: Option<u64>,
        record: &Record,
        forced: Forced,
    ) -> Option<Stored<u64>> {
        if self.get(key).map(|stored| stored.version) != previous {
            return None;
        }
        // As on MySQL, the condition and the response have the same time. Two readings can differ by the skew.
        let now = self.read_clock();
        if record.create_before.is_some_and(|limit| now >= limit) {
            return None;
        }
        self.replace(key, Some(record), forced);
        Some(self.get(key)?.with_time(now))
    }

    pub(super) fn delete(&self, key: &Key, version: u64) {
        if self.get(key).is_some_and(|stored| stored.version == version) {
            self.replace(key, None, Forced::None);
        }
    }

    pub(super) fn list(&self, kind: Kind) -> (ServerTime, Vec<Stored<u64>>) {
        (self.read_clock(), self.names(kind).iter().filter_map(|name| self.get(&kind.key(name))).collect())
    }

    /// Waits for a state of `key` that is newer than the revision `seen`.
    pub(super) async fn next_change(&self, key: &Key, seen: u64) -> Stored<u64> {
        loop {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable();
            if let Some(change) = lock(&self.state).records.get(key)
                && change.revision > seen
            {
                let record = change.record.clone().unwrap_or_else(|| Record::new(key.name.clone()));
                return self.stored(change.revision, record);
            }
            changed.await;
        }
    }

    pub(super) fn held(&self) -> Vec<LockName> {
        let is_held = |name: &LockName| self.record(name).holders.iter().any(|entry| self.is_live(entry.deadline));
        self.names(Kind::Lock).into_iter().filter(is_held).collect()
    }

    pub(super) fn is_unused(&self, name: &LockName) -> bool {
        let record = self.record(name);
        !record.holders.iter().any(|entry| self.is_live(entry.deadline))
            && !record.waiters().any(|(_, deadline)| self.is_live(deadline))
    }

    /// Deletes the record, as an administrator might. If fencing tokens come from the clock, the next token depends on
    /// the record. In that case, the record is kept and only its holders are removed.
    pub(super) fn lose_grants(&self, name: &LockName) {
        let mut record = self.record(name);
        record.holders.clear();
        let remaining = if self.properties.tokens == TokenSource::Clock { Some(&record) } else { None };
        self.replace(&Kind::Lock.key(name), remaining, Forced::All);
    }

    fn get(&self, key: &Key) -> Option<Stored<u64>> {
        let LastChange { revision, record } = lock(&self.state).records.get(key)?.clone();
        Some(self.stored(revision, record?))
    }

    fn stored(&self, revision: u64, record: Record) -> Stored<u64> {
        let has_revisions = self.properties.tokens == TokenSource::Revision;
        Stored::new(revision, Ok(record)).with_revision(has_revisions.then_some(revision))
    }

    fn record(&self, name: &LockName) -> Record {
        let stored = self.get(&Kind::Lock.key(name));
        stored.and_then(|stored| stored.record.ok()).unwrap_or_else(|| Record::new(name.clone()))
    }

    fn names(&self, kind: Kind) -> Vec<LockName> {
        let state = lock(&self.state);
        let mut names = Vec::from_iter(state.records.keys().filter(|key| key.kind == kind).map(|key| key.name.clone()));
        self.world.ledger().sort(&mut names);
        names
    }

    fn read_clock(&self) -> ServerTime {
        let server = lock(&self.rng).u32(..3);
        let ahead = self.properties.clock_skew / 2 * server;
        let micros = (self.epoch + self.world.now() + ahead).as_micros();
        ServerTime::from_micros(micros - micros % self.properties.clock_step.as_micros() as u64)
    }

    /// Returns the world's time at which the fastest server clock reaches `deadline`.
    fn earliest(&self, deadline: ServerTime) -> Duration {
        deadline.since(self.epoch + self.properties.clock_skew)
    }

    fn is_live(&self, deadline: ServerTime) -> bool {
        self.earliest(deadline) + self.properties.margin() > self.world.now()
    }

    /// Stores `new`, or deletes the record if it is `None`. An unchanged record keeps its version.
    fn replace(&self, key: &Key, new: Option<&Record>, forced: Forced) {
        let State { revision, records } = &mut *lock(&self.state);
        let current = records.entry(key.clone()).or_default();
        if current.record.as_ref() == new {
            return;
        }
        *revision += 1;
        current.revision = *revision;
        let old = std::mem::replace(&mut current.record, new.cloned());

        let verb = if new.is_some() { "writes" } else { "deletes" };
        self.world.log(&[key.name.as_str()], format_args!("service {}: {verb} {}", self.index, key.name));
        let empty = Record::new(key.name.clone());
        self.update_ledger(old.as_ref().unwrap_or(&empty), new.unwrap_or(&empty), forced);
        self.changed.notify_waiters();
    }

    fn update_ledger(&self, old: &Record, new: &Record, forced: Forced) {
        let world = &self.world;
        let name = new.name.as_str();
        let now = world.now();
        let ledger = &mut *world.ledger();
        check!(world, name, new.holders.len() <= self.properties.max_holders, "{name} has too many holders");
        for owner in owners(old).chain(owners(new)) {
            let number = owner.parse().ok().and_then(|owner| ledger.number_of(owner)).expect("it is registered");
            let claim = &mut ledger.claims[number];
            let stored = &mut claim.stored[self.index];
            let entries = new.waiters().filter(|(waiter, _)| *waiter == owner);
            stored.queued_until = entries.map(|(_, deadline)| self.earliest(deadline)).max().unwrap_or_default();

            let before = old.holders.iter().find(|entry| entry.owner == *owner);
            let after = new.holders.iter().find(|entry| entry.owner == *owner);
            if let Some(entry) = after {
                stored.granted_until = Some(self.earliest(entry.deadline));
                stored.blocks_until = self.earliest(entry.deadline) + self.properties.margin();
                if before.is_none() {
                    claim.record_grant(now);
                }
            } else if let Some(entry) = before {
                stored.end_grant(now);
                if forced == Forced::All || forced == Forced::Token(entry.token) {
                    claim.force_released_at.get_or_insert(now);
                    world.log(&[name], format_args!("service {}: force-releases claim {number}", self.index));
                }
            }

            let stored = &claim.stored[self.index];
            let is_restored = stored.has_release_arrived && stored.exists(now);
            check!(world, name, !is_restored, "claim {number} is stored again after its release");
            if let Some(lease) = claim.held_lease() {
                safety::check_within_grant(world, number, claim, &lease);
            }
        }
    }
}

fn owners(record: &Record) -> impl Iterator<Item = &String> {
    record.holders.iter().map(|entry| &entry.owner).chain(record.waiters().map(|(owner, _)| owner))
}
