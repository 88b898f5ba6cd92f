//! Servers in this process's memory. They decide by the same rules as real ones, and their time is tokio's.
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

/// One server, for as many clients as have a clone of it.
#[derive(Clone)]
pub(crate) struct Memory {
    name: &'static str,
    clock: Clock,
    state: Arc<Mutex<State>>,
    changes: watch::Sender<()>,
}

struct State {
    started: BootTime,
    locks: BTreeMap<LockName, Lock>,
    /// How long a request takes to arrive now.
    delay: Duration,
    /// How many requests have arrived.
    asked: usize,
    /// Whether somebody with a higher token is always faster, and then gives up.
    is_outbidding: bool,
}

struct Lock {
    shared: SharedRecord,
    /// The time that its remaining TTLs refer to.
    updated: BootTime,
    watermark: u64,
    about: BTreeMap<OwnerId, String>,
}

/// When a real connection is given up.
const LIMIT: Duration = Duration::from_secs(2);

impl Memory {
    /// A server that has just started.
    pub(crate) fn new(name: &'static str) -> Self {
        let clock = Clock::tokio();
        let state = State {
            started: clock.now(),
            locks: BTreeMap::new(),
            delay: Duration::ZERO,
            asked: 0,
            is_outbidding: false,
        };
        Self { name, clock, state: Arc::new(Mutex::new(state)), changes: watch::Sender::new(()) }
    }

    /// The server forgets everything and starts again.
    pub(crate) fn restart(&self) {
        let mut state = self.state();
        (state.started, state.locks) = (self.clock.now(), BTreeMap::new());
        self.changes.send_replace(());
    }

    /// The server forgets who has the lock, as when an operator deletes its key.
    #[allow(dead_code, reason = "only the suite does it")]
    pub(crate) fn evict(&self, name: &LockName) {
        self.state().lock(name, self.clock.now()).shared.left = Duration::ZERO;
    }

    /// From now on a request takes up to this long to arrive. From 2 s on it never does.
    #[allow(dead_code, reason = "the suite leaves the network alone")]
    pub(crate) fn delay(&self, delay: Duration) {
        self.state().delay = delay;
    }

    /// From now on somebody asks for each lock with a higher token just before everybody else, and gives it up again.
    #[allow(dead_code, reason = "the suite has crowds of its own")]
    pub(crate) fn outbid(&self) {
        self.state().is_outbidding = true;
    }

    #[allow(dead_code, reason = "the suite does not count")]
    pub(crate) fn asked(&self) -> usize {
        self.state().asked
    }

    /// The lock as it stands here.
    pub(crate) fn stored(&self, name: &LockName) -> Option<StoredGrant> {
        self.state().lock(name, self.clock.now()).stored()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn arrive(&self) -> Result<()> {
        let delay = self.state().delay;
        if delay > Duration::ZERO {
            sleep(if delay < LIMIT { delay.mul_f64(fastrand::f64()) } else { LIMIT }).await;
        }
        if delay >= LIMIT {
            return Err(Error::new(ErrorKind::Unavailable, format!("{}: no response", self.name)));
        }
        Ok(())
    }
}

impl State {
    /// What is kept of a name, without what has expired.
    fn lock(&mut self, name: &LockName, now: BootTime) -> &mut Lock {
        let new = || Lock { shared: SharedRecord::default(), updated: now, about: BTreeMap::new(), watermark: 0 };
        let lock = self.locks.entry(name.clone()).or_insert_with(new);
        lock.shared.pass(now.since(std::mem::replace(&mut lock.updated, now)));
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

    /// Returns what keeps a claim from the lock.
    fn obstacle(&self, mode: Mode) -> Option<StoredGrant> {
        let intent = self.shared.intent.filter(|_| mode == Mode::Shared);
        let stored = self.stored().filter(|_| mode == Mode::Exclusive || !self.shared.is_shared());
        stored.or(intent.map(|(_, left)| StoredGrant::new("a waiting writer", Some(left))))
    }
}

impl Memory {
    async fn decide(&self, request: &Request, mode: Mode, stamp: u64) -> Result<Vote> {
        self.arrive().await?;
        let wall = Clock::wall().duration_since(SystemTime::UNIX_EPOCH).expect("it is later").as_micros();
        let wall = wall.try_into().expect("it is not that late");
        let (mut state, now) = (self.state(), self.clock.now());
        state.asked += 1;
        let (age, is_outbidding) = (now.since(state.started), state.is_outbidding);
        let lock = state.lock(&request.name, now);
        if let Action::Acquire(grant) = request.action
            && is_outbidding
        {
            let rival = Grant { owner: Claim::new(request.name.clone(), request.ttl).owner, token: grant.token + 1 };
            lock.shared.record.decide(Action::Withdraw(rival), wall);
        }
        let decision = match mode {
            Mode::Shared => lock.shared.decide_for_reader(request.action, stamp, request.ttl, wall),
            _ => lock.shared.decide_for_writer(request.action, request.ttl, wall),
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
            (Decision::No, _) => Answer::No(lock.obstacle(mode)),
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
        if what == Watching::Turn { is_own || lock.obstacle(claim.mode).is_none() } else { !is_own }
    }
}

impl Instance for Memory {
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
        self.arrive().await?;
        let mut state = self.state();
        let lock = &*state.lock(&name, self.clock.now());
        let readers = lock.shared.readers.iter().filter(|_| lock.shared.is_shared());
        let stored = readers.map(|(&owner, &(token, left))| lock.describe(Grant { owner, token }, left));
        Ok(stored.map(|stored| stored.holder(name.clone()).with_mode(Mode::Shared)).collect())
    }

    async fn set_intent(self: Arc<Self>, claim: Arc<Claim>, is_waiting: bool) -> Result<Vote> {
        self.arrive().await?;
        let (mut state, now) = (self.state(), self.clock.now());
        let lifetime = is_waiting.then(|| claim.ttl.min(Duration::from_secs(6)));
        state.lock(&claim.name, now).shared.set_intent(claim.owner, lifetime);
        self.changes.send_replace(());
        Ok(Vote { answer: Answer::Yes(Duration::ZERO), age: now.since(state.started) })
    }

    fn has_watermarks(&self) -> bool {
        true
    }

    async fn raise_watermark(self: Arc<Self>, name: LockName, to: u64) -> Result<u64> {
        self.arrive().await?;
        let mut state = self.state();
        let watermark = &mut state.lock(&name, self.clock.now()).watermark;
        *watermark = to.max(*watermark);
        Ok(*watermark)
    }

    async fn clear_watermark(self: Arc<Self>, name: LockName) -> Result<()> {
        self.arrive().await?;
        self.state().lock(&name, self.clock.now()).watermark = 0;
        Ok(())
    }

    async fn list_watermarks(self: Arc<Self>) -> Result<Vec<LockName>> {
        self.arrive().await?;
        Ok(self.state().locks.iter().filter(|(_, lock)| lock.watermark > 0).map(|(name, _)| name.clone()).collect())
    }

    async fn inspect(self: Arc<Self>, name: LockName) -> Result<Option<StoredGrant>> {
        self.arrive().await?;
        Ok(self.stored(&name))
    }

    async fn list(self: Arc<Self>, beginning: String) -> Result<Vec<(LockName, StoredGrant)>> {
        self.arrive().await?;
        let names =
            self.state().locks.keys().filter(|name| name.as_str().starts_with(&beginning)).cloned().collect::<Vec<_>>();
        Ok(names.into_iter().filter_map(|name| self.stored(&name).map(|stored| (name, stored))).collect())
    }

    async fn watch(self: Arc<Self>, claim: Arc<Claim>, what: Watching) {
        let mut changes = self.changes.subscribe();
        while !self.has_occurred(&claim, what) && changes.changed().await.is_ok() {}
    }

    async fn preflight(self: Arc<Self>) -> Vec<Finding> {
        match self.arrive().await {
            Ok(()) => vec![Finding::good("version", "memory")],
            Err(error) => vec![Finding::refused("connection", error, "")],
        }
    }

    fn close(&self) {}
}

impl fmt::Debug for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}
