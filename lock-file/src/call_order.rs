use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use lock_core::internal::{PerProcess, lock, pop_front_if};
use lock_core::{BootTime, Clock, OwnerId};
use tokio::sync::OwnedMutexGuard;

/// How long the end of a claim is remembered: longer than any of its calls can take.
const DEAD_MARK: Duration = Duration::from_secs(15 * 60);

/// What this process knows of its claims, across all backends and runtimes.
///
/// A system call goes on even if its future is dropped. So the calls of each claim take turns, and a call that was left
/// behind finds out whether its claim has been released meanwhile.
#[derive(Debug, Default)]
struct Claims {
    turns: HashMap<OwnerId, Arc<tokio::sync::Mutex<()>>>,
    /// And whether a call that was left behind has ended the grant, so that the release finds nothing to end.
    released: HashMap<OwnerId, bool>,
    /// In the order of their ends.
    marks: VecDeque<(BootTime, OwnerId)>,
}

static CLAIMS: PerProcess<Mutex<Claims>> = PerProcess::new(|_| Mutex::default());

fn claims() -> MutexGuard<'static, Claims> {
    lock(CLAIMS.get())
}

/// The turn of one call among those of its claim. When it is dropped, the next call gets its turn.
#[derive(Debug)]
pub(crate) struct Turn {
    owner: OwnerId,
    queue: Arc<tokio::sync::Mutex<()>>,
    guard: Option<OwnedMutexGuard<()>>,
}

impl Turn {
    /// Waits until no other call of this claim is under way.
    ///
    /// # Cancel safety
    ///
    /// Dropping it gives up the place in the queue.
    pub(crate) async fn of(owner: OwnerId) -> Self {
        let queue = Arc::clone(claims().turns.entry(owner).or_default());
        let mut turn = Self { owner, queue, guard: None };
        turn.guard = Some(Arc::clone(&turn.queue).lock_owned().await);
        turn
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut claims = claims();
        self.guard = None;
        // Only the map and this turn have it: nobody else waits.
        if Arc::strong_count(&self.queue) == 2 {
            claims.turns.remove(&self.owner);
        }
    }
}

/// Whether a call of this claim is under way.
pub(crate) fn is_busy(owner: OwnerId) -> bool {
    claims().turns.contains_key(&owner)
}

/// Remembers that this claim has been released.
pub(crate) fn mark_released(owner: OwnerId) {
    let now = Clock::system().now();
    let mut claims = claims();
    while let Some((_, old)) = pop_front_if(&mut claims.marks, |(end, _)| *end <= now) {
        claims.released.remove(&old);
    }
    if let Entry::Vacant(vacant) = claims.released.entry(owner) {
        vacant.insert(false);
        claims.marks.push_back((now + DEAD_MARK, owner));
    }
}

pub(crate) fn is_released(owner: OwnerId) -> bool {
    claims().released.contains_key(&owner)
}

/// Remembers that a call of this claim has ended its grant, for the release that is still to come.
pub(crate) fn note_ended(owner: OwnerId) {
    if let Some(ended) = claims().released.get_mut(&owner) {
        *ended = true;
    }
}

/// Whether a call of this claim has ended its grant before the release did. Answers yes only once.
pub(crate) fn take_ended(owner: OwnerId) -> bool {
    claims().released.get_mut(&owner).is_some_and(std::mem::take)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn calls_of_one_claim_take_turns_and_leave_nothing() {
        let owner = OwnerId::random();
        let first = Turn::of(owner).await;
        let mut second = Box::pin(Turn::of(owner));
        let mut third = Box::pin(Turn::of(owner));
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
        let (released, other) = (OwnerId::random(), OwnerId::random());
        mark_released(released);
        mark_released(released);
        assert!(is_released(released) && !is_released(other));
    }

    #[test]
    fn that_a_call_ended_the_grant_is_told_once() {
        let (released, other) = (OwnerId::random(), OwnerId::random());
        mark_released(released);
        assert!(!take_ended(released));
        note_ended(released);
        note_ended(other);
        assert!(take_ended(released) && !take_ended(released));
        assert!(is_released(released) && !take_ended(other));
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
