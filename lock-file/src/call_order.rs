//! Runs the calls of each claim one at a time, and remembers which claims were released.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use lock_core::internal::{PerProcess, lock};
use lock_core::{BootTime, Clock, OwnerId};
use tokio::sync::OwnedMutexGuard;

/// How long a release is remembered. This is long enough to outlast any call that was running at the release.
const TOMBSTONE_TTL: Duration = Duration::from_secs(15 * 60);

/// The state of this process's claims, across all backends and runtimes.
///
/// A call continues after its future is dropped. So the claim's next call has to wait for the abandoned call. And the
/// abandoned call has to be able to check whether its claim was released in the meantime.
#[derive(Debug, Default)]
struct Claims {
    /// One mutex for each claim that has a running or waiting call. The running call holds it.
    queues: HashMap<OwnerId, Arc<tokio::sync::Mutex<()>>>,
    /// The claims that were released while an earlier call may still have been running.
    released: HashMap<OwnerId, Tombstone>,
    /// When each tombstone expires, oldest first.
    expirations: VecDeque<Expiration>,
}

#[derive(Debug)]
struct Tombstone {
    /// Whether an earlier call has already ended the grant. The release then finds no grant, but still reports success.
    has_grant_ended: bool,
}

#[derive(Debug)]
struct Expiration {
    at: BootTime,
    owner: OwnerId,
}

static CLAIMS: PerProcess<Mutex<Claims>> = PerProcess::new(|_| Mutex::default());

fn claims() -> MutexGuard<'static, Claims> {
    lock(CLAIMS.get())
}

/// The permission to run one call of a claim. Dropping it admits the next call.
#[derive(Debug)]
pub(crate) struct CallPermit {
    owner: OwnerId,
    queue: Arc<tokio::sync::Mutex<()>>,
    guard: Option<OwnedMutexGuard<()>>,
}

impl CallPermit {
    /// Waits until no other call of this claim is running.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future gives up its place in the queue.
    pub(crate) async fn acquire(owner: OwnerId) -> Self {
        let queue = Arc::clone(claims().queues.entry(owner).or_default());
        let mut permit = Self { owner, queue, guard: None };
        permit.guard = Some(Arc::clone(&permit.queue).lock_owned().await);
        permit
    }
}

impl Drop for CallPermit {
    fn drop(&mut self) {
        let mut claims = claims();
        self.guard = None;
        // If only the map and this permit refer to the queue, no other call is waiting.
        if Arc::strong_count(&self.queue) == 2 {
            claims.queues.remove(&self.owner);
        }
    }
}

/// Returns whether a call of this claim is running or waiting.
pub(crate) fn is_busy(owner: OwnerId) -> bool {
    claims().queues.contains_key(&owner)
}

/// Remembers that this claim has been released.
pub(crate) fn mark_released(owner: OwnerId) {
    let now = Clock::system().now();
    let mut claims = claims();
    while let Some(expired) = claims.expirations.pop_front_if(|expiration| expiration.at <= now) {
        claims.released.remove(&expired.owner);
    }
    if let Entry::Vacant(vacant) = claims.released.entry(owner) {
        vacant.insert(Tombstone { has_grant_ended: false });
        claims.expirations.push_back(Expiration { at: now + TOMBSTONE_TTL, owner });
    }
}

pub(crate) fn is_released(owner: OwnerId) -> bool {
    claims().released.contains_key(&owner)
}

/// Remembers that a call of this claim has ended the claim's grant. The pending release reads this with
/// `take_grant_ended`.
pub(crate) fn set_grant_ended(owner: OwnerId) {
    if let Some(tombstone) = claims().released.get_mut(&owner) {
        tombstone.has_grant_ended = true;
    }
}

/// Returns whether an earlier call of this claim has ended its grant, and clears that flag.
pub(crate) fn take_grant_ended(owner: OwnerId) -> bool {
    match claims().released.get_mut(&owner) {
        Some(tombstone) => std::mem::take(&mut tombstone.has_grant_ended),
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn calls_of_one_claim_take_turns_and_leave_nothing() {
        let owner = OwnerId::random();
        let first = CallPermit::acquire(owner).await;
        let mut second = Box::pin(CallPermit::acquire(owner));
        let mut third = Box::pin(CallPermit::acquire(owner));
        assert!(ready_now(&mut second).await.is_none());
        assert!(ready_now(&mut third).await.is_none());
        drop(second);
        assert!(is_busy(owner));
        drop(first);
        drop(third.await);
        assert!(!is_busy(owner));
    }

    async fn ready_now<F: Future + Unpin>(future: &mut F) -> Option<F::Output> {
        tokio::select! { biased; output = future => Some(output), () = std::future::ready(()) => None }
    }

    #[test]
    fn a_release_is_remembered() {
        let released = OwnerId::random();
        let other = OwnerId::random();
        mark_released(released);
        mark_released(released);
        assert!(is_released(released) && !is_released(other));
    }

    #[test]
    fn that_a_call_ended_the_grant_is_reported_once() {
        let released = OwnerId::random();
        let other = OwnerId::random();
        mark_released(released);
        assert!(!take_grant_ended(released));
        set_grant_ended(released);
        set_grant_ended(other);
        assert!(take_grant_ended(released) && !take_grant_ended(released));
        assert!(is_released(released) && !take_grant_ended(other));
    }

    #[test]
    fn a_fork_can_lock_although_the_claims_were_in_use() {
        crate::in_a_fork::check("the_claims_were_in_use", claims, || {
            let directory = tempfile::tempdir().unwrap();
            let backend = crate::FileBackend::new(crate::FileConfig::new(directory.path()));
            lock_core::LockClient::new(backend).lock("a").acquire_blocking().unwrap().finish_blocking().unwrap();
        });
    }
}
