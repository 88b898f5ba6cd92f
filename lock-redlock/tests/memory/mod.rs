//! Servers in this process's memory. They follow the same rules as real ones, and use tokio's clock.
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use lock_core::{BootTime, Claim, Clock, Error, ErrorKind, Finding, Holder, LockName, Mode, OwnerId, Result, Watching};
use lock_redis::parts::{SHARED, StoredGrant};
use lock_redlock::instance::{Answer, Instance, Request, Vote};
use lock_redlock::rules::{Action, Decision, Grant, SharedRecord};
use tokio::sync::watch;
use tokio::time::sleep;

/// One server. Clients share it by cloning it.
#[derive(Clone)]
pub(crate) struct MemoryServer {
    name: &'static str,
    clock: Clock,
    state: Arc<Mutex<State>>,
    changes: watch::Sender<()>,
}

struct State {
    started: BootTime,
    locks: BTreeMap<LockName, Lock>,
    /// The maximum network delay of a request.
    delay: Duration,
    /// How many requests have arrived.
    request_count: usize,
    /// Whether a rival's withdrawn proposal with a higher token precedes every acquire.
    is_outbidding: bool,
    /// The longest TTL that the server grants.
    max_ttl: Duration,
}

struct Lock {
    shared: SharedRecord,
    /// The time that its remaining TTLs refer to.
    updated: BootTime,
    watermark: u64,
    about: BTreeMap<OwnerId, String>,
}

/// How long a real connection waits for a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

impl MemoryServer {
    /// Creates a server that has just started.
    pub(crate) fn new(name: &'static str) -> Self {
        let clock = Clock::tokio();
        let state = State {
            started: clock.now(),
            locks: BTreeMap::new(),
            delay: Duration::ZERO,
            request_count: 0,
            is_outbidding: false,
            max_ttl: Duration::MAX,
        };
        Self { name, clock, state: Arc::new(Mutex::new(state)), changes: watch::Sender::new(()) }
    }

    /// Restarts the server without its data.
    pub(crate) fn restart(&self) {
        let mut state = self.state();
        state.started = self.clock.now();
        state.locks.clear();
        self.changes.send_replace(());
    }

    /// Removes the lock's grant, as when an operator deletes its key.
    #[allow(dead_code, reason = "only the conformance suite uses it")]
    pub(crate) fn evict(&self, name: &LockName) {
        self.state().lock(name, self.clock.now()).shared.left = Duration::ZERO;
    }

    /// Delays each further request by up to `delay`. From [`RESPONSE_TIMEOUT`] on, requests time out without arriving.
    #[allow(dead_code, reason = "the conformance suite does not use it")]
    pub(crate) fn delay(&self, delay: Duration) {
        self.state().delay = delay;
    }

    /// Makes a rival propose a higher token, and withdraw it, just before each further acquire.
    #[allow(dead_code, reason = "the conformance suite does not use it")]
    pub(crate) fn outbid(&self) {
        self.state().is_outbidding = true;
    }

    /// Grants at most `ttl` to each further request.
    #[allow(dead_code, reason = "the conformance suite does not use it")]
    pub(crate) fn limit_ttl(&self, ttl: Duration) {
        self.state().max_ttl = ttl;
    }

    #[allow(dead_code, reason = "the conformance suite does not use it")]
    pub(crate) fn request_count(&self) -> usize {
        self.state().request_count
    }

    /// Returns the grant that this server stores.
    pub(crate) fn stored(&self, name: &LockName) -> Option<StoredGrant> {
        self.state().lock(name, self.clock.now()).stored()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn receive(&self) -> Result<()> {
        let delay = self.state().delay;
        if delay > Duration::ZERO {
            sleep(if delay < RESPONSE_TIMEOUT { delay.mul_f64(fastrand::f64()) } else { RESPONSE_TIMEOUT }).await;
        }
        if delay >= RESPONSE_TIMEOUT {
            return Err(Error::new(ErrorKind::Unavailable, format!("{}: no response", self.name)));
        }
        Ok(())
    }
}

impl State {
    /// Returns the state of a lock, after removing its expired grants.
    fn lock(&mut self, name: &LockName, now: BootTime) -> &mut Lock {
        let new = || Lock { shared: SharedRecord::default(), updated: now, about: BTreeMap::new(), watermark: 0 };
        let lock = self.locks.entry(name.clone()).or_insert_with(new);
        lock.shared.pass(now.since(lock.updated));
        lock.updated = now;
        lock
    }
}

impl Lock {
    fn stored(&self) -> Option<StoredGrant> {
        if self.shared.is_shared() {
            return Some(StoredGrant::new(SHARED, Some(self.shared.left)));
        }
        self.shared.record.state.held.map(|held| self.describe(held, self.shared.left))
    }

    fn describe(&self, grant: Grant, left: Duration) -> StoredGrant {
        StoredGrant::new(format!("{} {} {}", grant.owner, grant.token, self.about[&grant.owner]), Some(left))
    }

    /// Returns the grant or the intent that blocks a claim.
    fn conflict(&self, mode: Mode) -> Option<StoredGrant> {
        let is_held_by_writer = self.shared.record.state.held.is_some() && !self.shared.is_shared();
        if mode == Mode::Exclusive || is_held_by_writer {
            return self.stored();
        }
        let (_writer, left) = self.shared.intent?;
        Some(StoredGrant::new("a waiting writer", Some(left)))
    }
}

impl MemoryServer {
    async fn decide(&self, request: &Request, mode: Mode, stamp: u64) -> Result<Vote> {
        self.receive().await?;
        let wall = Clock::wall().duration_since(SystemTime::UNIX_EPOCH).expect("the clock is after 1970").as_micros();
        let wall = wall.try_into().expect("the time fits in 64 bits");
        let mut state = self.state();
        let now = self.clock.now();
        state.request_count += 1;
        let age = now.since(state.started);
        let is_outbidding = state.is_outbidding;
        let ttl = request.ttl.min(state.max_ttl);
        let lock = state.lock(&request.name, now);
        if let Action::Acquire(grant) = request.action
            && is_outbidding
        {
            let rival = Grant { owner: Claim::new(request.name.clone(), request.ttl).owner, token: grant.token + 1 };
            lock.shared.record.decide(Action::Withdraw(rival), wall);
        }
        let decision = match mode {
            Mode::Shared => lock.shared.decide_for_reader(request.action, stamp, ttl, wall),
            _ => lock.shared.decide_for_writer(request.action, ttl, wall),
        };
        let answer = match (decision, request.action) {
            (Decision::Yes, Action::Acquire(grant) | Action::Extend(grant) | Action::Restore(grant)) => {
                lock.about.insert(grant.owner, request.about.clone());
                Answer::Yes(lock.shared.reader(grant.owner).map_or(lock.shared.left, |(_, left)| left))
            }
            (Decision::Yes, _) => {
                self.changes.send_replace(());
                Answer::Yes(Duration::ZERO)
            }
            (Decision::No, _) => Answer::No(lock.conflict(mode)),
            (Decision::Below(fence), _) => Answer::Below(fence),
            (Decision::OffTime(time), _) => Answer::OffTime(time),
        };
        Ok(Vote { answer, age })
    }

    fn has_occurred(&self, claim: &Claim, what: Watching) -> bool {
        let mut state = self.state();
        let lock = state.lock(&claim.name, self.clock.now());
        let is_writer = lock.shared.record.state.held.is_some_and(|held| held.owner == claim.owner);
        let is_own = is_writer || lock.shared.reader(claim.owner).is_some();
        if what == Watching::Turn { is_own || lock.conflict(claim.mode).is_none() } else { !is_own }
    }
}

impl Instance for MemoryServer {
    async fn ask(self: Arc<Self>, request: Arc<Request>) -> Result<Vote> {
        self.decide(&request, Mode::Exclusive, 0).await
    }

    fn can_share(&self) -> bool {
        true
    }

    async fn ask_shared(self: Arc<Self>, request: Arc<Request>, stamp: u64) -> Result<Vote> {
        self.decide(&request, Mode::Shared, stamp).await
    }

    async fn holders(self: Arc<Self>, name: LockName) -> Result<Vec<Holder>> {
        self.receive().await?;
        let mut state = self.state();
        let lock = &*state.lock(&name, self.clock.now());
        if !lock.shared.is_shared() {
            return Ok(Vec::new());
        }
        let readers = lock.shared.readers.iter();
        let stored = readers.map(|(&owner, &(token, left))| lock.describe(Grant { owner, token }, left));
        Ok(stored.map(|stored| stored.holder(name.clone()).with_mode(Mode::Shared)).collect())
    }

    async fn set_intent(self: Arc<Self>, claim: Arc<Claim>, is_waiting: bool) -> Result<Vote> {
        self.receive().await?;
        let mut state = self.state();
        let now = self.clock.now();
        let lifetime = is_waiting.then(|| claim.ttl.min(Duration::from_secs(6)));
        state.lock(&claim.name, now).shared.set_intent(claim.owner, lifetime);
        self.changes.send_replace(());
        Ok(Vote { answer: Answer::Yes(Duration::ZERO), age: now.since(state.started) })
    }

    fn has_watermarks(&self) -> bool {
        true
    }

    async fn raise_watermark(self: Arc<Self>, name: LockName, to: u64) -> Result<u64> {
        self.receive().await?;
        let mut state = self.state();
        let watermark = &mut state.lock(&name, self.clock.now()).watermark;
        *watermark = to.max(*watermark);
        Ok(*watermark)
    }

    async fn clear_watermark(self: Arc<Self>, name: LockName) -> Result<()> {
        self.receive().await?;
        self.state().lock(&name, self.clock.now()).watermark = 0;
        Ok(())
    }

    async fn list_watermarks(self: Arc<Self>) -> Result<Vec<LockName>> {
        self.receive().await?;
        Ok(self.state().locks.iter().filter(|(_, lock)| lock.watermark > 0).map(|(name, _)| name.clone()).collect())
    }

    async fn inspect(self: Arc<Self>, name: LockName) -> Result<Option<StoredGrant>> {
        self.receive().await?;
        Ok(self.stored(&name))
    }

    async fn list(self: Arc<Self>, prefix: String) -> Result<Vec<(LockName, StoredGrant)>> {
        self.receive().await?;
        let names =
            self.state().locks.keys().filter(|name| name.as_str().starts_with(&prefix)).cloned().collect::<Vec<_>>();
        Ok(names.into_iter().filter_map(|name| self.stored(&name).map(|stored| (name, stored))).collect())
    }

    async fn watch(self: Arc<Self>, claim: Arc<Claim>, what: Watching) {
        let mut changes = self.changes.subscribe();
        while !self.has_occurred(&claim, what) && changes.changed().await.is_ok() {}
    }

    async fn preflight(self: Arc<Self>) -> Vec<Finding> {
        match self.receive().await {
            Ok(()) => vec![Finding::good("version", "memory")],
            Err(error) => vec![Finding::refused("connection", error, "")],
        }
    }

    fn close(&self) {}
}

impl fmt::Debug for MemoryServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for MemoryServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}
