//! The order in which waiting writers acquire a lock. A turn counts from a waiter's first request for the free lock, so
//! that request is refused however slowly a test runs.
#![cfg(not(any(target_os = "macos", fencelock_portable)))]

use std::pin::pin;
use std::time::Duration;

use futures_util::future::select_all;
use lock_core::{Attempt, Backend, Claim, LockClient, Mode, Watching};
use lock_file::FileBackend;
use tokio::time::timeout;

use crate::lab::*;

const TURN: Duration = Duration::from_millis(50);

/// A client with one claim that may queue.
struct Waiter {
    backend: FileBackend,
    claim: Claim,
}

impl Waiter {
    fn new(lab: &Lab) -> Self {
        let mut claim = claim("a");
        claim.may_queue = true;
        Self { backend: lab.backend(), claim }
    }

    async fn holding(lab: &Lab) -> Self {
        let mut holder = Self::new(lab);
        assert!(holder.is_granted().await);
        holder
    }

    async fn queued(lab: &Lab) -> Self {
        let mut waiter = Self::new(lab);
        assert!(!waiter.is_granted().await);
        waiter
    }

    async fn is_granted(&mut self) -> bool {
        let Attempt::Contended(contention) = self.backend.try_acquire(&self.claim).await.unwrap() else { return true };
        self.claim.place = contention.place;
        false
    }

    async fn release(&self) {
        self.backend.release(&self.claim).await.unwrap();
    }

    async fn watch(&self) {
        timeout(Duration::from_secs(60), self.backend.watch(&self.claim, Watching::Turn)).await.unwrap();
    }
}

#[tokio::test]
async fn a_free_lock_goes_to_the_first_waiter_and_not_to_a_newcomer() {
    let lab = Lab::new();
    let holder = Waiter::holding(&lab).await;
    let mut first = Waiter::queued(&lab).await;
    let mut second = Waiter::queued(&lab).await;
    holder.release().await;
    let mut newcomer = Waiter::queued(&lab).await;
    assert!(!second.is_granted().await && first.is_granted().await);
    first.release().await;
    assert!(!newcomer.is_granted().await && second.is_granted().await);
    second.release().await;
    assert!(newcomer.is_granted().await);
}

#[tokio::test]
async fn a_waiter_keeps_its_place_when_a_single_attempt_overtakes_it() {
    let lab = Lab::new();
    let holder = Waiter::holding(&lab).await;
    let mut first = Waiter::queued(&lab).await;
    let mut second = Waiter::queued(&lab).await;
    holder.release().await;
    first.watch().await;
    let single = claim("a");
    granted(holder.backend.try_acquire(&single).await);
    assert!(!first.is_granted().await);
    holder.backend.release(&single).await.unwrap();
    assert!(!second.is_granted().await && first.is_granted().await);
}

#[tokio::test]
async fn waiters_that_have_left_or_exited_delay_no_other() {
    let lab = Lab::new();
    let holder = Waiter::holding(&lab).await;
    let cancelled = Waiter::queued(&lab).await;
    let exited = Waiter::queued(&lab).await;
    let mut last = Waiter::queued(&lab).await;
    holder.release().await;
    {
        let mut watch = pin!(last.watch());
        assert!(timeout(TURN * 4, &mut watch).await.is_err(), "two waiters are ahead");
        cancelled.release().await;
        drop(exited);
        watch.await;
    }
    assert!(last.is_granted().await);
}

#[tokio::test]
async fn a_stopped_waiter_loses_its_turn_and_delays_the_others_once() {
    let lab = Lab::new();
    let holder = Waiter::holding(&lab).await;
    let mut stopped = Waiter::queued(&lab).await;
    let mut second = Waiter::queued(&lab).await;
    let mut third = Waiter::queued(&lab).await;
    holder.release().await;
    let (_, woken, _) = select_all([Box::pin(third.watch()), Box::pin(second.watch())]).await;
    assert_eq!(woken, 1);
    assert!(!second.is_granted().await);
    lab.clock.jump(TURN);
    assert!(second.is_granted().await);
    second.release().await;
    assert!(third.is_granted().await);

    // The waiter resumes, and is ahead of later arrivals again.
    let mut later = Waiter::queued(&lab).await;
    assert!(!stopped.is_granted().await);
    third.release().await;
    assert!(!later.is_granted().await && stopped.is_granted().await);
}

#[tokio::test]
async fn a_short_wait_does_not_fail_on_a_free_lock_because_of_a_stopped_waiter() {
    let lab = Lab::new();
    let holder = Waiter::holding(&lab).await;
    let _stopped = Waiter::queued(&lab).await;
    holder.release().await;
    let lock = LockClient::new(lab.backend()).lock("a").wait(TURN / 2);
    lock.acquire().await.unwrap().finish().await.unwrap();
}

#[tokio::test]
async fn a_turn_starts_again_after_each_grant() {
    let lab = Lab::new();
    let holder = Waiter::holding(&lab).await;
    let mut first = Waiter::queued(&lab).await;
    let _second = Waiter::queued(&lab).await;
    holder.release().await;
    let mut third = Waiter::queued(&lab).await;
    assert!(first.is_granted().await);
    lab.clock.jump(TURN);
    first.release().await;
    assert!(!third.is_granted().await);
}

#[tokio::test]
async fn a_queued_writer_blocks_new_readers_only_once_readers_have_refused_it() {
    let lab = Lab::new();
    let reader = || {
        let mut reader = claim("a");
        reader.mode = Mode::Shared;
        reader
    };
    let holder = Waiter::holding(&lab).await;
    let mut writer = Waiter::queued(&lab).await;
    assert!(!writer.is_granted().await);
    holder.release().await;
    granted(holder.backend.try_acquire_shared(&reader()).await);
    writer.watch().await;
    assert!(!writer.is_granted().await);
    assert!(is_contended(&holder.backend.try_acquire_shared(&reader()).await));
}
