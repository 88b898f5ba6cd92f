//! A service whose responses the test scripts.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use lock_core::{
    Attempt, Backend, Capabilities, Claim, Clock, Error, ErrorKind, Extension, FencingToken, Grant, Holder, LockClient,
    LockName, Notice, Op, Place, Release, Result, Scope, TtlChange, TtlPer, Watching, async_trait,
};
use tokio::runtime::Handle;
use tokio::sync::Notify;

pub(crate) const TTL: Duration = Duration::from_secs(30);

/// A service that returns scripted responses and records the requests. Without a script, every request succeeds.
#[derive(Debug, Default)]
pub(crate) struct Scripted {
    pub(crate) attempts: Mutex<VecDeque<Result<Attempt>>>,
    pub(crate) extensions: Mutex<VecDeque<Action<Extension>>>,
    pub(crate) releases: Mutex<VecDeque<Action<Release>>>,
    pub(crate) requests: Mutex<Vec<Request>>,
    pub(crate) watched: Mutex<Vec<Option<Place>>>,
    /// Whether new watches are never armed, and so miss every hint.
    pub(crate) watches_hang: AtomicBool,
    pub(crate) hints: Notify,
    /// How long an acquire takes.
    pub(crate) latency: Duration,
    pub(crate) ttl_is_fixed: bool,
    pub(crate) grants_belong_to_a_session: bool,
    pub(crate) extension_may_block: bool,
}

/// What the service does with one request.
#[derive(Debug)]
pub(crate) enum Action<T> {
    Respond(Result<T>),
    Panic,
}

#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) op: Op,
    pub(crate) claim: Claim,
}

impl Scripted {
    pub(crate) fn client(self) -> (&'static Self, LockClient) {
        self.client_with(Clock::tokio())
    }

    pub(crate) fn client_with(self, clock: Clock) -> (&'static Self, LockClient) {
        let service: &Self = Box::leak(Box::new(self));
        (service, LockClient::builder(service).clock(clock).on_runtime(Handle::current()).build())
    }

    pub(crate) fn will_attempt(&self, response: Result<Attempt>) {
        locked(&self.attempts).push_back(response);
    }

    pub(crate) fn will_extend(&self, response: Result<Extension>) {
        locked(&self.extensions).push_back(Action::Respond(response));
    }

    pub(crate) fn will_panic_in_extend(&self) {
        locked(&self.extensions).push_back(Action::Panic);
    }

    pub(crate) fn will_release(&self, response: Result<Release>) {
        locked(&self.releases).push_back(Action::Respond(response));
    }

    pub(crate) fn will_panic_in_release(&self) {
        locked(&self.releases).push_back(Action::Panic);
    }

    /// Returns the claim of each `op` request so far.
    pub(crate) fn claims(&self, op: Op) -> Vec<Claim> {
        let requests = locked(&self.requests);
        requests.iter().filter(|request| request.op == op).map(|request| request.claim.clone()).collect()
    }

    fn record(&self, op: Op, claim: &Claim) {
        locked(&self.requests).push(Request { op, claim: claim.clone() });
    }
}

#[async_trait]
impl Backend for &'static Scripted {
    fn capabilities(&self) -> Capabilities {
        let mut capabilities = Capabilities::new(Scope::Process, "nothing");
        if self.ttl_is_fixed {
            capabilities.ttl_change = TtlChange::Fixed;
        }
        if self.grants_belong_to_a_session {
            capabilities.ttl_per = TtlPer::Session;
        }
        capabilities.wakeup = Notice::Push;
        capabilities.extension_may_block = self.extension_may_block;
        capabilities
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        self.record(Op::TryAcquire, claim);
        if !self.latency.is_zero() {
            tokio::time::sleep(self.latency).await;
        }
        if let Some(response) = locked(&self.attempts).pop_front() {
            return response;
        }
        let next_token = claim.above.map_or(1, |above| above.as_u64() + 1);
        Ok(grant(next_token, claim.ttl))
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        self.record(Op::Extend, claim);
        let action = locked(&self.extensions).pop_front();
        match action {
            Some(Action::Respond(response)) => response,
            Some(Action::Panic) => panic!("scripted panic"),
            None => Ok(Extension::extended(claim.ttl)),
        }
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        self.record(Op::Release, claim);
        match locked(&self.releases).pop_front() {
            Some(Action::Respond(response)) => response,
            Some(Action::Panic) => panic!("scripted panic"),
            None => Ok(Release::Released),
        }
    }

    async fn inspect(&self, _: &LockName) -> Result<Option<Holder>> {
        Ok(None)
    }

    async fn watch(&self, claim: &Claim, _: Watching) {
        locked(&self.watched).push(claim.place.clone());
        if self.watches_hang.load(Ordering::Relaxed) {
            std::future::pending().await
        }
        self.hints.notified().await;
    }
}

pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no thread panics while holding it")
}

pub(crate) fn token(number: u64) -> FencingToken {
    FencingToken::new(number).expect("a small number")
}

pub(crate) fn grant(number: u64, ttl: Duration) -> Attempt {
    Attempt::Granted(Grant::new(token(number), ttl))
}

pub(crate) fn no_response<T>() -> Result<T> {
    Err(Error::new(ErrorKind::Unavailable, "no response"))
}
