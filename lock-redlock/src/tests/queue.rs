//! How the queue's server decides whether a waiter proposes, and when it retries.
use lock_core::internal::lock;
use lock_core::{Attempt, Backend, Claim, Contention, Place};
use lock_redis::parts::{QueueEntry, QueueState};

use super::stub::{Call, Stub, backend, three};
use super::{claim, grant, ms, token};

/// Tries to acquire the lock as a waiter. The queue reports `states` in turn, at the places "1", "2" and so on.
async fn wait(servers: &[Stub], mut claim: Claim, states: &[QueueState]) -> Attempt {
    let entry =
        |(state, number): (&QueueState, u32)| QueueEntry::new(Place::new(number.to_string()), *state, Some(ms(2000)));
    lock(&servers[0].queue).extend(states.iter().zip(1..).map(entry));
    claim.may_queue = true;
    backend(servers).try_acquire(&claim).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_waiter_proposes_unless_other_waiters_go_first() {
    for (state, unsure, earlier_token, proposes) in [
        (QueueState::Free, false, None, true),
        (QueueState::Held, false, None, true),
        (QueueState::Reserved, true, None, false),
        (QueueState::HeldWithWaiters, false, None, false),
        // The holder may be this claim.
        (QueueState::HeldWithWaiters, true, None, true),
        (QueueState::HeldWithWaiters, false, token(1), true),
    ] {
        let mut claim = claim();
        claim.unsure = unsure;
        claim.token = earlier_token;
        let attempt = wait(&three(Stub::new), claim, &[state]).await;
        assert_eq!(matches!(attempt, Attempt::Granted(_)), proposes, "{state:?}, {unsure}, {earlier_token:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejected_waiter_stays_queued_only_if_the_queue_can_wake_it() {
    for (states, place, retry_after) in [
        (vec![QueueState::Held], Some("1"), 5000),
        (vec![QueueState::Announced], Some("1"), 0),
        (vec![QueueState::Free, QueueState::Held], Some("2"), 2000),
        (vec![QueueState::Free, QueueState::Free], None, 5000),
    ] {
        let servers = three(|| Stub::storing(grant(1, 5)));
        let mut expected = Contention::new().with_retry_after(ms(retry_after));
        expected.token = token(1);
        expected.place = place.map(Place::new);
        assert_eq!(wait(&servers, claim(), &states).await, Attempt::Contended(expected), "{states:?}");
        let has_left = servers[0].calls().contains(&Call::LeaveQueue(Some(Place::new("2"))));
        assert_eq!(has_left, place.is_none(), "{states:?}");
    }
}
