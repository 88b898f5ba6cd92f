//! When the memory backend forgets its state.
use super::*;

const TTL: Duration = Duration::from_secs(30);
const NANOSECOND: Duration = Duration::from_nanos(1);

fn claim() -> Claim {
    Claim { may_queue: true, ..Claim::new(LockName::new("a").unwrap(), TTL) }
}

#[tokio::test(start_paused = true)]
async fn a_grant_and_a_queue_entry_expire_exactly_after_their_ttl() {
    for (elapsed, expected) in [(TTL - NANOSECOND, 1), (TTL, 0)] {
        let memory = MemoryBackend::with_clock(Clock::tokio());
        let [holder, waiter] = [claim(), claim()];
        memory.try_acquire(&holder).await.unwrap();
        memory.try_acquire(&waiter).await.unwrap();
        memory.clock.jump(elapsed);
        // The listing comes first, since the other calls remove what has expired.
        assert_eq!(memory.list("", None).await.unwrap().items.len(), expected);
        assert_eq!(memory.holders(&holder.name).await.unwrap().len(), expected);
        assert_eq!(memory.queued_claims(&holder.name).await.unwrap().len(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_delayed_acquire_is_rejected_for_15_minutes_after_its_release() {
    let memory = MemoryBackend::with_clock(Clock::tokio());
    let claim = Claim { unsure: true, ..claim() };
    memory.release(&claim).await.unwrap();
    memory.clock.jump(Duration::from_secs(900) - NANOSECOND);
    assert_eq!(memory.try_acquire(&claim).await.unwrap_err().kind(), ErrorKind::Unexpected);
    memory.clock.jump(NANOSECOND);
    assert!(matches!(memory.try_acquire(&claim).await, Ok(Attempt::Granted(_))));
}

#[tokio::test(start_paused = true)]
async fn an_exclusive_lock_takes_the_memory_of_one_grant_and_a_free_lock_none() {
    let memory = MemoryBackend::with_clock(Clock::tokio());
    let claim = claim();
    memory.try_acquire(&claim).await.unwrap();
    assert_eq!(lock(&memory.locks).by_name[&claim.name].grants.capacity(), 1);
    memory.release(&claim).await.unwrap();
    assert!(lock(&memory.locks).by_name.is_empty());
}

#[tokio::test]
async fn reading_a_watermark_does_not_create_it() {
    let memory = MemoryBackend::new();
    assert_eq!(memory.raise_watermark(&claim().name, 0).await.unwrap(), 0);
    assert_eq!(memory.list_watermarks(None).await.unwrap().items, []);
}
