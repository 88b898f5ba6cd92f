//! Copies a grant to the servers that lack it, so that its holder does not depend on a bare majority.
use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use futures_util::TryFutureExt;
use futures_util::future::Either;
use lock_core::internal::lock;
use lock_core::{Claim, Mode, OwnerId};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::token_generator::TokenGenerator;
use crate::broadcast::Servers;
use crate::broadcast::responses::Response;
use crate::broadcast::tally::Tally;
use crate::instance::{Answer, Instance, Request, Vote};
use crate::rules::Action;

/// The longest backoff is the TTL divided by this. That makes about 20 retries between two extensions.
const BACKOFFS_PER_TTL: u32 = 30;

/// How many stamps a reader tries in a row, while the releases of other readers raise the floor.
const MAX_STAMPS: usize = 6;

/// Allows the restores that follow one acquire or extension. Dropping it stops their retries.
pub(super) struct RestoreGate(watch::Sender<bool>);

/// The restores of all holders of one client.
pub(crate) struct Restores {
    open_gates: Mutex<HashMap<OwnerId, RestoreGate>>,
    stamps: Arc<TokenGenerator>,
}

impl Restores {
    pub(crate) fn new(stamps: Arc<TokenGenerator>) -> Self {
        Self { open_gates: Mutex::default(), stamps }
    }

    /// Broadcasts an acquire or an extension, and prepares a restore for each server that rejects it. The restores wait
    /// until the caller passes the gate to [`start`](Self::start).
    pub(super) async fn vote_and_prepare<I: Instance>(
        &self,
        servers: &Servers<I>,
        claim: &Claim,
        action: Action,
        is_usable: impl Fn(Tally<'_>) -> bool,
    ) -> (Vec<Response<Vote>>, RestoreGate) {
        let is_reader = claim.mode == Mode::Shared;
        let stamps = is_reader.then(|| Arc::clone(&self.stamps));
        let (sender, gate) = watch::channel(false);
        let restore = Restore { request: Request::new(claim, action), sent: Instant::now(), gate, stamps };
        let send = |server: Arc<I>| {
            let request = Arc::clone(&restore.request);
            // Boxed to keep the future of a writer's request small.
            let vote = if is_reader {
                Either::Left(Box::pin(Arc::clone(&server).ask_shared(request, 0)))
            } else {
                Either::Right(Arc::clone(&server).ask(request))
            };
            let restore = restore.clone();
            let background = servers.background.clone();
            vote.inspect_ok(move |vote| {
                if !matches!(vote.answer, Answer::Yes(_)) {
                    background.spawn(restore.run(server, vote.answer.clone()));
                }
            })
        };
        let is_decided = |votes: &[_]| servers.tally(votes).is_decided();
        (servers.broadcast(send, is_decided, |votes| is_usable(servers.tally(votes))).await, RestoreGate(sender))
    }

    /// Starts the restores of a grant that a majority has confirmed, and stops the owner's earlier ones.
    pub(super) fn start(&self, owner: OwnerId, gate: RestoreGate) {
        gate.0.send_replace(true);
        let mut gates = lock(&self.open_gates);
        // A claim that has lost its lock may never be released.
        if gates.len() == gates.capacity() {
            gates.retain(|_, gate| !gate.0.is_closed());
        }
        gates.insert(owner, gate);
    }

    pub(super) fn stop(&self, owner: OwnerId) {
        lock(&self.open_gates).remove(&owner);
    }

    pub(crate) fn stop_all(&self) {
        lock(&self.open_gates).clear();
    }
}

/// The restore for one server, in case it rejects an acquire or an extension.
#[derive(Clone, Debug)]
struct Restore {
    /// The acquire or extension, and when it was sent.
    request: Arc<Request>,
    sent: Instant,
    gate: watch::Receiver<bool>,
    /// For a reader, the source of its stamps.
    stamps: Option<Arc<TokenGenerator>>,
}

impl Restore {
    /// Restores the grant on a server that has rejected it with `rejection`, once the gate opens.
    ///
    /// A waiter's proposal occupies the server for a round trip, and a stale grant until it expires, so an occupied
    /// server is retried. After any other failure, the next extension tries again.
    async fn run<I: Instance>(mut self, server: Arc<I>, rejection: Answer) {
        let (Action::Acquire(grant) | Action::Extend(grant)) = self.request.action else { return };
        if self.gate.wait_for(|is_open| *is_open).await.is_err() {
            return;
        }
        let mut must_back_off = rejection != Answer::No(None);
        loop {
            let backoff = (self.request.ttl / BACKOFFS_PER_TTL).mul_f64(fastrand::f64());
            if must_back_off && timeout(backoff, self.gate.changed()).await.is_ok() {
                return;
            }
            // The copy expires with the grant on the other servers.
            let ttl = self.request.ttl.saturating_sub(self.sent.elapsed());
            if ttl <= self.request.ttl / 2 {
                return;
            }
            let restore = Request { action: Action::Restore(grant), ttl, ..Request::clone(&self.request) };
            let Some(Answer::No(_)) = self.send(&server, Arc::new(restore)).await else { return };
            must_back_off = true;
        }
    }

    async fn send<I: Instance>(&self, server: &Arc<I>, restore: Arc<Request>) -> Option<Answer> {
        let Some(stamps) = &self.stamps else { return Some(Arc::clone(server).ask(restore).await.ok()?.answer) };
        let mut above = 0;
        for _ in 0..MAX_STAMPS {
            let stamp = stamps.next_stamp(above);
            // A release closes the gate before it reads the highest stamp. So it rejects every stamp that is sent.
            self.gate.has_changed().ok()?;
            let sent = Instant::now();
            match Box::pin(Arc::clone(server).ask_shared(Arc::clone(&restore), stamp)).await.ok()?.answer {
                Answer::Below(floor) if floor >= stamp => above = stamps.ahead_of(floor, sent.elapsed()),
                answer => return Some(answer),
            }
        }
        None
    }
}
