//! The network between one client and one service.
use std::future::pending;
use std::panic::resume_unwind;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fastrand::Rng;
use lock_core::internal::lock;
use lock_core::{Error, ErrorKind, Result};
use tokio::sync::oneshot;

use crate::faults::Fault;
use crate::random::{chance, skewed, up_to};
use crate::world::World;

pub(crate) struct Network {
    pub(crate) world: Arc<World>,
    pub(crate) client: usize,
    pub(crate) host: usize,
    pub(crate) service: usize,
    rng: Mutex<Rng>,
}

/// What happens to one call.
#[derive(Clone, Copy)]
pub(crate) struct Fate {
    pub(crate) fault: Option<Fault>,
    delay: Duration,
    /// A coin toss, which selects between the two variants that some faults have.
    coin: bool,
}

/// When the second copy of a duplicated request reaches the service.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Duplicates {
    /// The copy arrives before the client receives the response.
    BeforeResponse,
    /// The copy arrives after the client has received the response. The backend contract does not allow this for an
    /// acquire: the client would not know that its release has to leave a tombstone, which makes the copy harmless.
    AfterResponse,
}

/// Whether the client still waits for the response when a request reaches the service.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Arrival {
    DuringCall,
    AfterCall,
}

impl Network {
    pub(crate) fn new(world: &Arc<World>, client: usize, host: usize, service: usize) -> Self {
        Self { world: Arc::clone(world), client, host, service, rng: Mutex::new(world.fork_rng()) }
    }

    /// Draws one of the active faults for which `applies` is true.
    fn draw(&self, applies: impl Fn(Fault) -> bool) -> Fate {
        let rng = &mut *lock(&self.rng);
        let mut active = self.world.scenario.faults.active(self.host, self.service, self.world.now());
        let episode = active.find(|episode| applies(episode.fault) && chance(rng, episode.percent));
        let delay = episode.map_or(Duration::ZERO, |episode| up_to(rng, episode.delay));
        Fate { fault: episode.map(|episode| episode.fault), delay, coin: rng.bool() }
    }

    pub(crate) fn fate_of_call(&self, name: &str) -> Fate {
        self.world.request_sent.notify_waiters();
        let mut fate = self.draw(Fault::affects_requests);
        if self.world.ledger().clients[self.client].has_exited {
            fate.fault = Some(Fault::Rejection);
        }
        if let Some(fault) = fate.fault {
            self.world.log(&[name], format_args!("host {}: [{fault:?}] in a request for {name}", self.host));
        }
        fate
    }

    /// Returns whether `fault` occurs in the current call.
    pub(crate) fn suffers(&self, fault: Fault) -> bool {
        let mut active = self.world.scenario.faults.active(self.host, self.service, self.world.now());
        active.any(|episode| episode.fault == fault && chance(&mut lock(&self.rng), episode.percent))
    }

    /// Makes a call. `handle` runs when the request reaches the service, even if the caller has dropped the call by
    /// then.
    pub(crate) async fn call<T: Send + 'static>(
        self: &Arc<Self>,
        fate: Fate,
        duplicates: Duplicates,
        handle: impl Fn(Arrival) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let Fate { fault, delay, coin } = fate;
        let unavailable = |message: &str| Error::new(ErrorKind::Unavailable, message);
        match fault {
            None if self.world.scenario.latency().is_zero() => return handle(Arrival::DuringCall),
            Some(Fault::LostRequest) => return pending().await,
            Some(Fault::Rejection) => return Err(Error::new(ErrorKind::Denied, "rejected")),
            Some(Fault::Refusal) if coin => return Err(unavailable("refused").without_effect()),
            Some(Fault::Refusal) => return Err(unavailable("starting").without_effect().with_retry_after(delay)),
            Some(Fault::Panic) if coin => inject_panic(),
            _ => {}
        }

        let (sender, response) = oneshot::channel();
        tokio::spawn(Arc::clone(self).deliver(fate, duplicates, handle, sender));
        if fault == Some(Fault::Reset) {
            return Err(unavailable("connection reset"));
        }
        let response = response.await.unwrap_or_else(|_| Err(unavailable("the run has ended")));
        match fault {
            Some(Fault::LostResponse) => pending().await,
            Some(Fault::InvalidResponse) => Err(Error::new(ErrorKind::Unexpected, "invalid response")),
            Some(Fault::Panic) => inject_panic(),
            _ => response,
        }
    }

    /// Carries a request to the service, and its response back to the caller.
    async fn deliver<T>(
        self: Arc<Self>,
        fate: Fate,
        duplicates: Duplicates,
        handle: impl Fn(Arrival) -> Result<T>,
        caller: oneshot::Sender<Result<T>>,
    ) {
        let mut request_delay = Duration::ZERO;
        let mut response_delay = Duration::ZERO;
        match fate.fault {
            Some(Fault::Delay) if !fate.coin => response_delay = fate.delay,
            Some(Fault::Delay | Fault::Reset) => request_delay = fate.delay,
            _ => {}
        }
        let is_duplicated = fate.fault == Some(Fault::Duplicate);
        let arrival = || if caller.is_closed() { Arrival::AfterCall } else { Arrival::DuringCall };

        self.transmit(request_delay).await;
        self.wait_for_turn().await;
        let mut response = handle(arrival());
        if is_duplicated && duplicates == Duplicates::BeforeResponse {
            self.wait(fate.delay).await;
            response = handle(arrival());
        }

        self.transmit(response_delay).await;
        let _ = caller.send(response);
        if is_duplicated && duplicates == Duplicates::AfterResponse {
            self.wait(fate.delay).await;
            let _ = handle(Arrival::AfterCall);
        }
    }

    /// Sends a subscription to the service. Returns `true` once it has arrived. Returns `false` to simulate a spurious
    /// notification, in which case the watch should end although nothing has changed.
    pub(crate) async fn subscribe(&self) -> bool {
        let breaks = |fault| matches!(fault, Fault::LostRequest | Fault::Refusal | Fault::Panic);
        match self.draw(|fault| breaks(fault) || fault == Fault::SpuriousNotification).fault {
            Some(Fault::SpuriousNotification) => {
                let delay = skewed(&mut lock(&self.rng), self.world.scenario.ttl / 8);
                self.transmit(delay).await;
                return false;
            }
            Some(Fault::Panic) => inject_panic(),
            Some(_) => pending().await,
            None => {}
        }
        self.transmit(Duration::ZERO).await;
        true
    }

    /// Waits until a notification has reached the client. Never completes if the notification is lost.
    pub(crate) async fn notify(&self) {
        match self.draw(|fault| matches!(fault, Fault::LostNotification | Fault::LostResponse | Fault::Delay)) {
            Fate { fault: None | Some(Fault::Delay), delay, .. } => self.transmit(delay).await,
            _ => pending().await,
        }
    }

    /// Waits until a message has arrived.
    async fn transmit(&self, delay: Duration) {
        let jitter = up_to(&mut lock(&self.rng), self.world.scenario.jitter);
        self.wait(self.world.scenario.distances[self.host] + jitter + delay).await;
        while let Some(end) = self.end_of_partition() {
            self.world.sleep_until(end).await;
        }
    }

    async fn wait_for_turn(&self) {
        let world = &self.world;
        let turn = world.load().enqueue(self.host, self.service, world.now(), world.scenario.time_per_request);
        world.sleep_until(turn).await;
    }

    async fn wait(&self, time: Duration) {
        self.world.sleep_until(self.world.now() + time).await;
    }

    fn end_of_partition(&self) -> Option<Duration> {
        let mut active = self.world.scenario.faults.active(self.host, self.service, self.world.now());
        active.find(|episode| episode.fault == Fault::Partition).map(|episode| episode.end)
    }
}

/// Unwinds without calling the panic hook. The hook would report the injected panic as a violation.
fn inject_panic() -> ! {
    resume_unwind(Box::new("injected panic"))
}
