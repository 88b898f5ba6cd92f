//! Creates the znodes of locks, and deletes them once they are empty. The server deletes empty containers too, but only
//! 10,000 per minute.
//!
//! A client deletes only znodes that it created: it cannot distinguish another client's container from a persistent
//! znode that an operator or kazoo relies on.
//!
//! The server removes those of a client that crashed. For one that never had a child, it needs the setting
//! `znode.container.maxNeverUsedIntervalMs`.
use std::collections::VecDeque;
use std::fmt;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::{StreamExt, stream};
use lock_core::internal::lock;
use lock_core::{Claim, Result};

use crate::protocol::queue::{Creation, Queue, Written};
use crate::session::Session;

/// How many znodes are kept for reuse. If a client finds the znode of a lock that it has used missing, it needs up to
/// two more round trips.
const KEPT: usize = 512;

/// A client checks its znodes once per this many creations, so that few acquires have to wait for those requests.
const CREATIONS_PER_SWEEP: usize = 32;

/// How many znodes such a sweep checks. Some of them are still in use, so it has to check more than were created.
const CHECKS_PER_SWEEP: usize = 2 * CREATIONS_PER_SWEEP;

const CONCURRENT_SWEEPS: usize = 64;

/// The container znodes that this client has created.
#[derive(Default)]
pub(crate) struct Containers {
    /// In the order in which they will be checked.
    created: Mutex<VecDeque<Container>>,
    creations: AtomicUsize,
}

struct Container {
    path: String,
    /// Distinguishes the znode from a later one with the same path.
    czxid: i64,
}

impl Containers {
    /// Like [`Queue::create_and_enqueue`], and remembers the lock's znode if this call creates it.
    pub(super) async fn create(&self, queue: &Queue<'_>, claim: &Claim) -> Result<Option<Written>> {
        let is_due = self.creations.fetch_add(1, Ordering::Relaxed).is_multiple_of(CREATIONS_PER_SWEEP);
        let checks = if is_due && lock(&self.created).len() > KEPT { CHECKS_PER_SWEEP } else { 0 };
        let create = async {
            let Some(Creation { written, container }) = queue.create_and_enqueue(claim).await? else { return Ok(None) };
            if let Some(czxid) = container {
                lock(&self.created).push_back(Container { path: queue.path.clone(), czxid });
            }
            Ok(Some(written))
        };
        let (result, ()) = tokio::join!(create, self.sweep(queue.session, checks));
        result
    }

    /// Deletes the znode of a trial lock if it is empty, whichever client has created it.
    pub(crate) async fn delete_trial(&self, session: &Session, path: &str) {
        lock(&self.created).retain(|container| container.path != path);
        let _ = session.delete(path).await;
    }

    /// Checks up to `count` znodes, and deletes the empty ones. If a request for a znode fails, the client forgets that
    /// znode, and leaves its deletion to the server.
    pub(crate) async fn sweep(&self, session: &Session, count: usize) {
        let count = count.min(lock(&self.created).len());
        stream::iter(0..count).for_each_concurrent(CONCURRENT_SWEEPS, |_| self.sweep_next(session)).await;
    }

    async fn sweep_next(&self, session: &Session) {
        let Some(container) = lock(&self.created).pop_front() else { return };
        let Ok(Some((_, stat))) = session.get(&container.path).await else { return };
        if stat.czxid != container.czxid {
            return;
        }
        if stat.num_children > 0 {
            lock(&self.created).push_back(container);
        } else {
            // The server rejects the deletion if a claim has joined the queue since the read.
            let _ = session.delete(&container.path).await;
        }
    }
}

impl fmt::Debug for Containers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Containers({})", lock(&self.created).len())
    }
}
