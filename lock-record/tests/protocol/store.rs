//! A store with the weaknesses of the real ones: its clock has whole seconds, an unchanged record keeps its version,
//! and a write can arrive long after its caller has given up.
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use lock_conformance::Network;
use lock_core::{Error, ErrorKind, Notice, Result, Timeouts, async_trait};
use lock_record::{Key, Kind, Properties, Record, RecordBackend, ServerTime, Snapshot, Store, Stored, TokenSource};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

pub(crate) const SECOND: Duration = Duration::from_secs(1);
const LATENCY: Duration = Duration::from_millis(1);

/// Late in a second, where rounding loses the most.
const START: Duration = Duration::from_millis(1_800_000_000_900);

/// A safeguard of the protocol that the store undoes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Mutation {
    NoNonce,
    NoClockStep,
    CreationWithHolder,
    OneDeadlineForAllReaders,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) revision: u64,
    pub(crate) conflicts: u32,
    pub(crate) records: HashMap<Key, (u64, String)>,
}

impl State {
    pub(crate) fn get(&self, key: &Key) -> Option<Stored<u64>> {
        let (version, text) = self.records.get(key)?;
        Some(Stored::new(*version, Record::decode(text)).with_revision(*version))
    }

    pub(crate) fn set(&mut self, key: &Key, text: String) {
        if self.records.get(key).is_none_or(|(_, stored)| *stored != text) {
            self.revision += 1;
            self.records.insert(key.clone(), (self.revision, text));
        }
    }
}

/// Clones share their records.
#[derive(Clone, Debug)]
pub(crate) struct Server {
    pub(crate) state: watch::Sender<State>,
    pub(crate) properties: Properties,
    pub(crate) mutation: Option<Mutation>,
    pub(crate) can_skip_read: bool,
    /// Whether a proxy resends each write that leaves no holder, and returns the second response.
    pub(crate) resends_releases: bool,
    pub(crate) clock_ahead: Duration,
    started: Instant,
}

impl Server {
    pub(crate) fn new(tokens: TokenSource) -> Self {
        let mut properties = Properties::new("the test runs", SECOND);
        properties.tokens = tokens;
        properties.notice = Notice::Push;
        properties.can_delete = true;
        Self {
            state: Default::default(),
            properties,
            mutation: None,
            can_skip_read: false,
            resends_releases: false,
            clock_ahead: Duration::ZERO,
            started: Instant::now(),
        }
    }

    pub(crate) fn now(&self) -> ServerTime {
        ServerTime::default() + Duration::from_secs((START + self.clock_ahead + self.started.elapsed()).as_secs())
    }

    pub(crate) fn backend(&self) -> RecordBackend<MemoryStore> {
        self.link().0
    }

    pub(crate) fn link(&self) -> (RecordBackend<MemoryStore>, impl Fn(Network) + use<>) {
        let network = watch::Sender::new(Network::Healthy);
        let delays_grant = Arc::new(AtomicBool::new(false));
        let store = MemoryStore {
            server: self.clone(),
            network: network.clone(),
            delays_grant: Arc::clone(&delays_grant),
            timeouts: Mutex::default(),
        };
        (RecordBackend::new(store), move |state| {
            delays_grant.store(state == Network::Forgotten, Ordering::Relaxed);
            network.send_replace(state);
        })
    }
}

#[derive(Debug)]
pub(crate) struct MemoryStore {
    server: Server,
    network: watch::Sender<Network>,
    /// In `Network::Forgotten`, the dead connection gets the request that can do the most harm.
    delays_grant: Arc<AtomicBool>,
    timeouts: Mutex<Timeouts>,
}

impl MemoryStore {
    async fn request<T: Send + 'static>(
        &self,
        is_delayed: bool,
        handle: impl FnOnce(&Server) -> T + Send + 'static,
    ) -> Result<T> {
        let unavailable = || Error::new(ErrorKind::Unavailable, "no response");
        let mut network = self.network.subscribe();
        let state = *network.borrow();
        if state == Network::Refused {
            return Err(unavailable().without_effect());
        }
        let server = self.server.clone();
        let delivery = tokio::spawn(async move {
            sleep(LATENCY).await;
            if is_delayed || state == Network::Silent {
                let _ = network.wait_for(|state| *state == Network::Healthy).await;
            }
            let response = handle(&server);
            sleep(if let Network::Slow(delay) = state { delay } else { LATENCY }).await;
            let _ = network.wait_for(|state| *state != Network::RepliesLost).await;
            (state != Network::RepliesLost).then_some(response)
        });
        let limit = self.timeouts.lock().unwrap().request_timeout();
        timeout(limit, delivery).await.ok().and_then(|response| response.unwrap()).ok_or_else(unavailable)
    }
}

#[async_trait]
impl Store for MemoryStore {
    /// 0 stands for a missing record.
    type Version = u64;

    fn properties(&self) -> Properties {
        let clock_step = if self.server.mutation == Some(Mutation::NoClockStep) { Duration::ZERO } else { SECOND };
        let mut properties = self.server.properties;
        properties.clock_step = clock_step;
        properties
    }

    async fn read(&self, key: &Key) -> Result<Snapshot<u64>> {
        let key = key.clone();
        self.request(false, move |server| Snapshot::new(server.now(), server.state.borrow().get(&key))).await
    }

    async fn write(&self, key: &Key, previous: Option<&u64>, record: &Record) -> Result<Option<Stored<u64>>> {
        let key = key.clone();
        let mut record = record.clone();
        match self.server.mutation {
            Some(Mutation::NoNonce) => (record.nonce, record.written) = Default::default(),
            Some(Mutation::CreationWithHolder) if previous.is_none() => {
                return Ok(Some(Stored::new(0, Ok(record))));
            }
            Some(Mutation::OneDeadlineForAllReaders) => {
                let latest = record.holders.iter().map(|entry| entry.deadline).max();
                record.holders.iter_mut().for_each(|entry| entry.deadline = latest.unwrap());
            }
            _ => {}
        }
        let previous = previous.copied().unwrap_or(0);
        let is_delayed = !record.holders.is_empty() && self.delays_grant.swap(false, Ordering::Relaxed);
        self.request(is_delayed, move |server| {
            let current = server.state.borrow().records.get(&key).map_or(0, |(version, _)| *version);
            if current != previous {
                server.state.send_modify(|state| state.conflicts += 1);
                return None;
            }
            server.state.send_modify(|state| state.set(&key, record.encode()));
            let is_resent = server.resends_releases && previous != 0 && record.holders.is_empty();
            if is_resent { None } else { server.state.borrow().get(&key) }
        })
        .await
    }

    async fn list(&self, kind: Kind, _: &str) -> Result<(ServerTime, Vec<Stored<u64>>)> {
        self.request(false, move |server| {
            let state = server.state.borrow();
            (server.now(), state.records.keys().filter(|key| key.kind == kind).flat_map(|key| state.get(key)).collect())
        })
        .await
    }

    async fn delete(&self, key: &Key, version: &u64) -> Result<()> {
        let target = (key.clone(), *version);
        let delete = move |state: &mut State| {
            if state.records.get(&target.0).is_some_and(|(version, _)| *version == target.1) {
                state.records.remove(&target.0);
            }
        };
        self.request(false, |server| server.state.send_modify(delete)).await
    }

    async fn watch(&self, key: &Key, _: lock_core::Watching) -> Option<BoxStream<'static, Stored<u64>>> {
        let mut network = self.network.subscribe();
        let state = self.request(false, |server| server.state.subscribe()).await.ok()?;
        let changes = stream::unfold((state, key.clone(), None), |(mut state, key, seen)| async move {
            let version = |state: &State| state.records.get(&key).map_or(0, |(version, _)| *version);
            let stored = state.wait_for(|state| Some(version(state)) != seen).await.ok()?.get(&key);
            let stored = stored.unwrap_or(Stored::new(0, Ok(Record::new(key.name.clone()))));
            let seen = Some(stored.version);
            Some((stored, (state, key, seen)))
        });
        Some(changes.take_until(async move { network.changed().await }).boxed())
    }

    fn can_skip_read(&self) -> bool {
        self.server.can_skip_read
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        *self.timeouts.lock().unwrap() = timeouts;
    }
}
