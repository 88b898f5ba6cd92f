//! Copies a grant to the servers that lack it, so that its holder does not depend on a bare majority.
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use lock_core::OwnerId;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::instance::{Answer, Instance, Request};
use crate::protocol::token_generator::Tokens;
use crate::rules::Action;

/// The longest backoff is the TTL divided by this. That makes about 20 retries between two extensions.
const BACKOFFS_PER_TTL: u32 = 30;

/// How many stamps a reader tries in a row, while other readers end and raise the floor.
const STAMPS: usize = 6;

/// Allows the restores that follow one acquire or extension. Dropping it stops their retries.
#[derive(Debug)]
pub(crate) struct RestoreGate(watch::Sender<bool>);

/// The open gate of each holder.
#[derive(Debug, Default)]
pub(crate) struct Restores(Mutex<HashMap<OwnerId, RestoreGate>>);

impl Restores {
    /// Starts the restores of a grant that a majority has confirmed, and stops the owner's earlier ones.
    pub(crate) fn start(&self, owner: OwnerId, gate: RestoreGate) {
        gate.0.send_replace(true);
        let mut gates = self.gates();
        // A claim that has lost its lock may never be released.
        if gates.len() == gates.capacity() {
            gates.retain(|_, gate| !gate.0.is_closed());
        }
        gates.insert(owner, gate);
    }

    pub(crate) fn stop(&self, owner: OwnerId) {
        self.gates().remove(&owner);
    }

    pub(crate) fn stop_all(&self) {
        self.gates().clear();
    }

    fn gates(&self) -> MutexGuard<'_, HashMap<OwnerId, RestoreGate>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The restore for one server, in case it rejects an acquire or an extension.
#[derive(Clone, Debug)]
pub(crate) struct Restore {
    /// The acquire or extension, and when it was sent.
    request: Arc<Request>,
    sent: Instant,
    gate: watch::Receiver<bool>,
    /// For a reader, the source of its stamps.
    stamps: Option<Arc<Tokens>>,
}

impl Restore {
    pub(crate) fn new(request: Arc<Request>, stamps: Option<Arc<Tokens>>) -> (Self, RestoreGate) {
        let (sender, gate) = watch::channel(false);
        (Self { request, sent: Instant::now(), gate, stamps }, RestoreGate(sender))
    }

    /// Restores the grant on a server that has rejected it with `rejection`, once the gate opens.
    ///
    /// A waiter's proposal occupies the server for a round trip, and a stale grant until it expires, so an occupied
    /// server is retried. After any other failure, the next extension tries again.
    pub(crate) async fn run<I: Instance>(mut self, instance: Arc<I>, rejection: Answer) {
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
            let Some(Answer::No(_)) = self.send(&instance, Arc::new(restore)).await else { return };
            must_back_off = true;
        }
    }

    async fn send<I: Instance>(&self, instance: &Arc<I>, restore: Arc<Request>) -> Option<Answer> {
        let Some(stamps) = &self.stamps else { return Some(Arc::clone(instance).ask(restore).await.ok()?.answer) };
        let mut above = 0;
        for _ in 0..STAMPS {
            let stamp = stamps.stamp(above);
            // A release closes the gate before it reads the newest stamp. So it rejects every stamp that is sent.
            self.gate.has_changed().ok()?;
            let sent = Instant::now();
            match Box::pin(Arc::clone(instance).ask_shared(Arc::clone(&restore), stamp)).await.ok()?.answer {
                Answer::Below(floor) if floor >= stamp => above = stamps.ahead_of(floor, sent.elapsed()),
                answer => return Some(answer),
            }
        }
        None
    }
}
