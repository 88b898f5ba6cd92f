//! A server that gives scripted responses, and logs its calls.
use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{Claim, Error, ErrorKind, Finding, Holder, LockName, Place, Result, Watching};
use lock_redis::parts::{QueueEntry, StoredGrant};
use tokio::time::sleep;

use super::{MAX_TTL, ms, name};
use crate::RedlockBackend;
use crate::instance::{Answer, Instance, NO_STAMP, Request, Vote};
use crate::rules::Action;

pub(super) const ROUND_TRIP: Duration = Duration::from_millis(10);
pub(super) const YES: Answer = Answer::Yes(Duration::from_secs(30));

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Call {
    Vote { action: Action, stamp: u64 },
    SetIntent { is_waiting: bool },
    LeaveQueue(Option<Place>),
    RaiseWatermark(u64),
    ClearWatermark,
    Watch,
    Close,
}

/// Clones share their scripts and their log.
#[derive(Clone, Debug)]
pub(super) struct Stub {
    pub(super) round_trip: Duration,
    pub(super) uptime: Duration,
    /// The responses to the next requests for a vote. The last one repeats.
    pub(super) answers: Arc<Mutex<VecDeque<Result<Answer>>>>,
    /// The responses to the next requests to enter the queue.
    pub(super) queue: Arc<Mutex<VecDeque<QueueEntry>>>,
    pub(super) stored: Result<Option<StoredGrant>>,
    pub(super) readers: Result<Vec<Holder>>,
    /// The watermark until it is cleared.
    pub(super) watermark: Result<u64>,
    /// The floor from the first call on.
    pub(super) token_floor: u64,
    pub(super) needs_connection: bool,
    pub(super) log: Arc<Mutex<Vec<Call>>>,
}

pub(super) fn backend(servers: &[Stub]) -> RedlockBackend<Stub> {
    RedlockBackend::over(servers.iter().cloned(), MAX_TTL)
}

pub(super) fn three(server: impl Fn() -> Stub) -> [Stub; 3] {
    [server(), server(), server()]
}

pub(super) fn error(kind: ErrorKind) -> Error {
    Error::new(kind, "scripted")
}

impl Stub {
    /// Creates a server that accepts every request.
    pub(super) fn new() -> Self {
        Self::scripted([Ok(YES)])
    }

    pub(super) fn scripted(answers: impl Into<VecDeque<Result<Answer>>>) -> Self {
        Self {
            round_trip: ROUND_TRIP,
            uptime: MAX_TTL,
            answers: Arc::new(Mutex::new(answers.into())),
            queue: Arc::default(),
            stored: Ok(None),
            readers: Ok(Vec::new()),
            watermark: Ok(0),
            token_floor: 0,
            needs_connection: false,
            log: Arc::default(),
        }
    }

    pub(super) fn storing(grant: StoredGrant) -> Self {
        Self { stored: Ok(Some(grant.clone())), ..Self::scripted([Ok(Answer::No(Some(grant)))]) }
    }

    pub(super) fn failing(error: Error) -> Self {
        Self { stored: Err(error.clone()), watermark: Err(error.clone()), ..Self::scripted([Err(error)]) }
    }

    pub(super) fn unresponsive() -> Self {
        Self { round_trip: ms(3_600_000), ..Self::new() }
    }

    /// Makes the server respond before the others.
    pub(super) fn first(self) -> Self {
        Self { round_trip: ms(1), ..self }
    }

    pub(super) fn calls(&self) -> Vec<Call> {
        lock(&self.log).clone()
    }

    /// Returns the actions on which the server has voted.
    pub(super) fn actions(&self) -> Vec<Action> {
        let action = |call| if let Call::Vote { action, .. } = call { Some(action) } else { None };
        self.calls().into_iter().filter_map(action).collect()
    }

    async fn receive(&self, call: Call) {
        lock(&self.log).push(call);
        sleep(self.round_trip).await;
    }

    fn next_answer(&self) -> Result<Answer> {
        let mut answers = lock(&self.answers);
        if answers.len() == 1 { answers[0].clone() } else { answers.pop_front().unwrap() }
    }
}

impl Instance for Stub {
    async fn ask(self: Arc<Self>, request: Arc<Request>) -> Result<Vote> {
        self.ask_shared(request, NO_STAMP).await
    }

    fn can_share(&self) -> bool {
        true
    }

    async fn ask_shared(self: Arc<Self>, request: Arc<Request>, stamp: u64) -> Result<Vote> {
        let answer = self.next_answer();
        self.receive(Call::Vote { action: request.action, stamp }).await;
        Ok(Vote { answer: answer?, age: self.uptime })
    }

    async fn set_intent(self: Arc<Self>, _: Arc<Claim>, is_waiting: bool) -> Result<Vote> {
        self.receive(Call::SetIntent { is_waiting }).await;
        Ok(Vote { answer: YES, age: self.uptime })
    }

    async fn inspect(self: Arc<Self>, _: LockName) -> Result<Option<StoredGrant>> {
        sleep(self.round_trip).await;
        self.stored.clone()
    }

    async fn holders(self: Arc<Self>, _: LockName) -> Result<Vec<Holder>> {
        sleep(self.round_trip).await;
        self.readers.clone()
    }

    async fn list(self: Arc<Self>, _: String) -> Result<Vec<(LockName, StoredGrant)>> {
        Ok(Vec::from_iter(self.inspect(name()).await?.map(|grant| (name(), grant))))
    }

    async fn raise_watermark(self: Arc<Self>, _: LockName, to: u64) -> Result<u64> {
        self.receive(Call::RaiseWatermark(to)).await;
        if self.calls().contains(&Call::ClearWatermark) { Ok(to) } else { Ok(self.watermark.clone()?.max(to)) }
    }

    async fn clear_watermark(self: Arc<Self>, _: LockName) -> Result<()> {
        self.receive(Call::ClearWatermark).await;
        Ok(())
    }

    async fn enter_queue(&self, _: &Claim, _: bool) -> Option<QueueEntry> {
        lock(&self.queue).pop_front()
    }

    async fn leave_queue(&self, claim: &Claim) {
        self.receive(Call::LeaveQueue(claim.place.clone())).await;
    }

    async fn watch(self: Arc<Self>, _: Arc<Claim>, _: Watching) {
        self.receive(Call::Watch).await;
    }

    async fn preflight(self: Arc<Self>) -> Vec<Finding> {
        Vec::from_iter(self.stored.clone().err().map(|error| Finding::refused("connection", error, "")))
    }

    fn token_floor(&self) -> u64 {
        if lock(&self.log).is_empty() { 0 } else { self.token_floor }
    }

    fn needs_connection(&self) -> bool {
        self.needs_connection
    }

    fn close(&self) {
        lock(&self.log).push(Call::Close);
    }
}

/// All stubs have the same name, so the first one stores the queue.
impl fmt::Display for Stub {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("stub")
    }
}
