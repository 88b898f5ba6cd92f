//! Copies a grant to the servers that lack it, so that its holder does not depend on a bare majority.
//!
//! A task is spawned for each server that rejects an acquire or an extension. The task waits at a [`RestoreGate`],
//! which opens only if a majority has accepted the request.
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
use crate::instance::{Answer, Instance, NO_STAMP, Request, Vote};
use crate::rules::Action;

/// The longest backoff is the TTL divided by this number. That allows about 20 retries between two extensions.
const BACKOFFS_PER_TTL: u32 = 30;

/// How many [stamps](Instance::ask_shared) a reader tries in a row. Each release of another reader raises the floor
/// that a stamp has to exceed.
const MAX_STAMPS: usize = 6;

/// Allows the restores that follow one acquire or extension. Dropping it stops their retries.
pub(super) struct RestoreGate {
    is_open: watch::Sender<bool>,
}

impl RestoreGate {
    fn has_restores(&self) -> bool {
        !self.is_open.is_closed()
    }
}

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
    pub(super) async fn broadcast_and_prepare<I: Instance>(
        &self,
        servers: &Servers<I>,
        claim: &Claim,
        action: Action,
        is_usable: impl Fn(Tally<'_>) -> bool,
    ) -> (Vec<Response<Vote>>, RestoreGate) {
        let is_reader = claim.mode == Mode::Shared;
        let stamps = if is_reader { Some(Arc::clone(&self.stamps)) } else { None };
        let (is_open, gate) = watch::channel(false);
        let restore = Restore { request: Request::new(claim, action), sent: Instant::now(), gate, stamps };

        let send = |server: Arc<I>| {
            let request = Arc::clone(&restore.request);
            // Boxed to keep the future of a writer's request small.
            let vote = if is_reader {
                Either::Left(Box::pin(Arc::clone(&server).ask_shared(request, NO_STAMP)))
            } else {
                Either::Right(Arc::clone(&server).ask(request))
            };
            let restore = restore.clone();
            let background = servers.background.clone();
            vote.inspect_ok(move |vote| {
                if !vote.is_accepted() {
                    background.spawn(restore.run(server, vote.answer.clone()));
                }
            })
        };
        let is_decided = |votes: &[_]| servers.tally(votes).is_decided();
        let votes = servers.broadcast(send, is_decided, |votes| is_usable(servers.tally(votes))).await;
        (votes, RestoreGate { is_open })
    }

    /// Starts the restores of a grant that a majority has confirmed, and stops the owner's earlier ones.
    pub(super) fn start(&self, owner: OwnerId, gate: RestoreGate) {
        gate.is_open.send_replace(true);
        let mut gates = lock(&self.open_gates);
        // A claim that has lost its lock may never be released, which would leave its gate in the map forever. So
        // before the map grows, the gates without a running restore are removed.
        if gates.len() == gates.capacity() {
            gates.retain(|_, gate| gate.has_restores());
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

/// Everything that is needed to restore the grant on one server, if that server rejects an acquire or an extension.
#[derive(Clone, Debug)]
struct Restore {
    /// The acquire or extension.
    request: Arc<Request>,
    /// When `request` was sent.
    sent: Instant,
    gate: watch::Receiver<bool>,
    /// For a reader, the source of its stamps.
    stamps: Option<Arc<TokenGenerator>>,
}

impl Restore {
    /// Restores the grant on a server that has rejected it with `rejection`, once the gate opens.
    ///
    /// If the server is occupied, the restore is retried, because that is temporary: a waiter's proposal stays for one
    /// round trip, and a stale grant stays until it expires. After any other failure, the restore is left to the next
    /// extension.
    async fn run<I: Instance>(mut self, server: Arc<I>, rejection: Answer) {
        let (Action::Acquire(grant) | Action::Extend(grant)) = self.request.action else { return };
        if self.gate.wait_for(|is_open| *is_open).await.is_err() {
            return;
        }

        // A server that merely lacks the grant gets it immediately.
        let mut must_back_off = rejection != Answer::No(None);
        loop {
            let backoff = (self.request.ttl / BACKOFFS_PER_TTL).mul_f64(fastrand::f64());
            if must_back_off {
                // An open gate changes only when it is dropped.
                let is_stopped = timeout(backoff, self.gate.changed()).await.is_ok();
                if is_stopped {
                    return;
                }
            }
            // Shorten the TTL, so that the copy expires at the same time as the grant on the other servers.
            let ttl = self.request.ttl.saturating_sub(self.sent.elapsed());
            if ttl <= self.request.ttl / 2 {
                return;
            }
            let restore = Request { action: Action::Restore(grant), ttl, ..Request::clone(&self.request) };
            match self.send(&server, Arc::new(restore)).await {
                Some(Answer::No(_)) => must_back_off = true,
                _ => return,
            }
        }
    }

    /// Returns the server's response, or `None` if the request fails or is abandoned.
    async fn send<I: Instance>(&self, server: &Arc<I>, restore: Arc<Request>) -> Option<Answer> {
        let Some(stamps) = &self.stamps else {
            // A writer needs no stamp.
            let vote = Arc::clone(server).ask(restore).await.ok()?;
            return Some(vote.answer);
        };
        let mut above = 0;
        for _ in 0..MAX_STAMPS {
            let stamp = stamps.next_stamp(above);
            // The gate is checked after the stamp was generated, and a release drops the gate before it reads the
            // highest stamp. So either this restore stops here, or the release covers its stamp.
            let is_stopped = self.gate.has_changed().is_err();
            if is_stopped {
                return None;
            }
            let sent = Instant::now();
            let vote = Box::pin(Arc::clone(server).ask_shared(Arc::clone(&restore), stamp)).await.ok()?;
            match vote.answer {
                Answer::Below(floor) if floor >= stamp => above = stamps.ahead_of(floor, sent.elapsed()),
                response => return Some(response),
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_gates_without_a_restore_are_dropped_before_the_map_grows() {
        let restores = Restores::new(Arc::default());
        let start = || {
            let (is_open, restore) = watch::channel(false);
            restores.start(OwnerId::random(), RestoreGate { is_open });
            restore
        };
        let mut running = vec![start(), start()];
        while running.len() < lock(&restores.open_gates).capacity() {
            running.push(start());
        }
        running.truncate(1);
        start();
        assert_eq!(lock(&restores.open_gates).len(), 2);
        assert!(running[0].has_changed().is_ok(), "the running restore was stopped");
    }
}
