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
pub(crate) const LATENCY: Duration = Duration::from_millis(1);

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
    /// Time that has passed on the server while the clocks of its clients stood still.
    pub(crate) unnoticed_time: Duration,
    pub(crate) records: HashMap<Key, Row>,
}

#[derive(Debug)]
pub(crate) struct Row {
    version: u64,
    text: String,
}

impl State {
    pub(crate) fn get(&self, key: &Key) -> Option<Stored<u64>> {
        let row = self.records.get(key)?;
        Some(Stored::new(row.version, Record::decode(&row.text)).with_revision(row.version))
    }

    pub(crate) fn set(&mut self, key: &Key, text: String) {
        if self.records.get(key).is_none_or(|row| row.text != text) {
            self.revision += 1;
            self.records.insert(key.clone(), Row { version: self.revision, text });
        }
    }

    /// Returns 0 for a missing record.
    fn version(&self, key: &Key) -> u64 {
        self.records.get(key).map_or(0, |row| row.version)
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
        let elapsed = self.started.elapsed() + self.state.borrow().unnoticed_time;
        ServerTime::default() + Duration::from_secs((START + self.clock_ahead + elapsed).as_secs())
    }

    pub(crate) fn backend(&self) -> RecordBackend<MemoryStore> {
        let (backend, _) = self.link();
        backend
    }

    /// Returns a backend, and a function that sets the state of its network.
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

#[derive(Clone, Copy, PartialEq)]
enum Timing {
    Normal,
    /// The request arrives only once the network is healthy again.
    Delayed,
}

impl MemoryStore {
    async fn request<T: Send + 'static>(
        &self,
        timing: Timing,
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
            if timing == Timing::Delayed || state == Network::Silent {
                let _ = network.wait_for(|state| *state == Network::Healthy).await;
            }
            let response = handle(&server);
            sleep(if let Network::Slow(delay) = state { delay } else { LATENCY }).await;
            let _ = network.wait_for(|state| *state != Network::RepliesLost).await;
            if state == Network::RepliesLost { None } else { Some(response) }
        });
        let limit = self.timeouts.lock().unwrap().request_timeout();
        let delivered = timeout(limit, delivery).await.map_err(|_| unavailable())?;
        delivered.unwrap().ok_or_else(unavailable)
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
        self.request(Timing::Normal, move |server| Snapshot::new(server.now(), server.state.borrow().get(&key))).await
    }

    async fn write(&self, key: &Key, previous: Option<&u64>, record: &Record) -> Result<Option<Stored<u64>>> {
        let key = key.clone();
        let mut record = record.clone();
        match self.server.mutation {
            Some(Mutation::NoNonce) => {
                record.nonce.clear();
                record.written = ServerTime::default();
            }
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
        let timing = if is_delayed { Timing::Delayed } else { Timing::Normal };
        self.request(timing, move |server| {
            let current = server.state.borrow().version(&key);
            if current != previous || record.create_before.is_some_and(|limit| server.now() >= limit) {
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
        self.request(Timing::Normal, move |server| {
            let state = server.state.borrow();
            (server.now(), state.records.keys().filter(|key| key.kind == kind).flat_map(|key| state.get(key)).collect())
        })
        .await
    }

    async fn delete(&self, key: &Key, version: &u64) -> Result<()> {
        let key = key.clone();
        let version = *version;
        let delete = move |state: &mut State| {
            if state.version(&key) == version {
                state.records.remove(&key);
            }
        };
        self.request(Timing::Normal, |server| server.state.send_modify(delete)).await
    }

    async fn watch(&self, key: &Key, _: lock_core::Watching) -> Option<BoxStream<'static, Stored<u64>>> {
        let mut network = self.network.subscribe();
        let state = self.request(Timing::Normal, |server| server.state.subscribe()).await.ok()?;
        let changes = stream::unfold((state, key.clone(), None), |(mut state, key, seen)| async move {
            let stored = state.wait_for(|state| Some(state.version(&key)) != seen).await.ok()?.get(&key);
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
