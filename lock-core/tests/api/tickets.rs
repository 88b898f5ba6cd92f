//! `detach` and `resume`. Under a paused clock, except for the blocking forms.
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use lock_core::{
    Attempt, Backend, Capabilities, Claim, Clock, Error, ErrorKind, Extension, Holder, LeaseState, Lock, LockClient,
    LockName, LossReason, MemoryBackend, Op, Release, Result, TestLocks, Ticket, async_trait,
};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};

use crate::scripted::Scripted;

const SECOND: Duration = Duration::from_secs(1);
const TTL: Duration = Duration::from_secs(30);
const GAP: Duration = Duration::from_secs(600);

async fn detached(locks: &TestLocks) -> (Lock, Ticket) {
    let lock = locks.client().lock("a");
    let ticket = lock.acquire().await.unwrap().detach(GAP).await.unwrap();
    (lock, ticket)
}

async fn is_held(lock: &Lock) -> bool {
    lock.inspect().await.unwrap().is_some()
}

#[tokio::test(start_paused = true)]
async fn a_detached_lock_outlives_its_client_and_expires_after_its_ttl() {
    let locks = TestLocks::new();
    let client = locks.client();
    let guard = client.lock("a").min_hold(GAP * 2).await.unwrap();
    guard.detach(GAP).await.unwrap();
    assert_eq!(guard.state(), LeaseState::Released);
    assert_eq!(guard.release().await.unwrap(), Release::NotHeld);
    assert!(guard.detach(GAP).await.unwrap_err().to_string().contains("it was detached"));
    assert_eq!(client.leftovers(), []);
    assert_eq!(client.close(SECOND).await, []);

    let other = locks.client();
    sleep(GAP - SECOND).await;
    assert!(is_held(&other.lock("a")).await);
    sleep(SECOND * 2).await;
    assert_eq!(other.list("").await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn a_resumed_guard_has_the_same_grant_and_outlasts_the_tickets_ttl() {
    let locks = TestLocks::new();
    let first = locks.client().lock("a").await.unwrap();
    let ticket = first.detach(GAP).await.unwrap();
    let client = locks.client();
    let guard = client.lock("a").resume(&ticket).await.unwrap();
    assert_eq!((guard.name(), guard.owner(), guard.token()), (first.name(), first.owner(), first.token()));
    assert_eq!(guard.ttl(), TTL);
    sleep(GAP * 3).await;
    assert_eq!(guard.detach(GAP).await.unwrap(), ticket);
    sleep(GAP - SECOND).await;

    let done = client.lock("a").resume(&ticket).await.unwrap().spawn(async |lease| lease.token()).await.unwrap();
    assert_eq!(done.value, first.token());
    assert_eq!(client.list("").await.unwrap(), []);
    assert_eq!(client.leftovers(), []);
}

#[tokio::test(start_paused = true)]
async fn a_second_bearer_waits_for_the_first() {
    let locks = TestLocks::new();
    let (lock, ticket) = detached(&locks).await;
    let first = lock.resume(&ticket).await.unwrap();
    for second in [lock.clone(), locks.client().lock("a")] {
        let error = second.wait(GAP).resume(&ticket).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Timeout);
        assert_eq!(error.to_string(), "lock \"a\" not resumed in time: its ticket is in use");
    }
    let waiting = tokio::spawn(locks.client().lock("a").resume(&ticket));
    sleep(SECOND).await;
    first.finish().await.unwrap();
    assert_eq!(waiting.await.unwrap().unwrap_err().loss_reason(), Some(LossReason::Gone));
}

#[tokio::test(start_paused = true)]
async fn a_bearer_does_not_queue_behind_a_task_that_waits_for_its_lock() {
    let (lock, ticket) = detached(&TestLocks::new()).await;
    let waiter = tokio::spawn(lock.acquire());
    sleep(SECOND).await;
    let guard = timeout(SECOND, lock.resume(&ticket)).await.unwrap().unwrap();
    let token = guard.token();
    drop(guard);
    assert!(timeout(SECOND, waiter).await.unwrap().unwrap().unwrap().token() > token);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_or_failed_resume_leaves_the_lock_detached() {
    let locks = TestLocks::new();
    let (lock, ticket) = detached(&locks).await;
    locks.delay_next(Op::Extend, SECOND * 2);
    timeout(SECOND, lock.clone().wait(Duration::ZERO).resume(&ticket)).await.unwrap_err();
    sleep(SECOND * 2).await;
    locks.fail_next(Op::Extend, ErrorKind::Denied);
    assert_eq!(lock.resume(&ticket).await.unwrap_err().kind(), ErrorKind::Denied);
    timeout(SECOND, lock.resume(&ticket)).await.unwrap().unwrap().finish().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_bearer_whose_lease_expired_leaves_the_lock_to_the_next_one() {
    let locks = TestLocks::new();
    let (lock, ticket) = detached(&locks).await;
    let guard = lock.resume(&ticket).await.unwrap();
    locks.clock().jump(TTL * 2);
    let next = locks.client().lock("a").resume(&ticket).await.unwrap();
    assert_eq!(guard.finish().await.unwrap_err().loss_reason(), Some(LossReason::Expired));
    sleep(TTL).await;
    next.finish().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_bearers_ttl_is_at_most_half_of_the_tickets() {
    let lock = TestLocks::new().client().lock("a");
    let ticket = lock.acquire().await.unwrap().detach(TTL).await.unwrap();
    assert_eq!(lock.resume(&ticket).await.unwrap().ttl(), TTL / 2);
}

#[tokio::test(start_paused = true)]
async fn closing_the_client_of_a_resumed_guard_releases_the_lock() {
    let locks = TestLocks::new();
    let (lock, ticket) = detached(&locks).await;
    let client = locks.client();
    let _guard = client.lock("a").resume(&ticket).await.unwrap();
    assert_eq!(client.drain(SECOND).await, [LockName::new("a").unwrap()]);
    assert_eq!(client.close(SECOND).await, []);
    assert!(!is_held(&lock).await);
}

#[tokio::test(start_paused = true)]
async fn a_release_is_retried_and_reported_during_an_outage_that_outlasts_the_lease() {
    let locks = TestLocks::new();
    let (lock, ticket) = detached(&locks).await;
    let client = locks.client();
    let guard = client.lock("a").resume(&ticket).await.unwrap();
    locks.hang(Op::Release);
    assert_eq!(guard.finish().await.unwrap_err().kind(), ErrorKind::Unavailable);
    sleep(TTL * 3).await;
    assert_eq!(client.drain(SECOND).await, [LockName::new("a").unwrap()]);
    locks.heal();
    assert_eq!(client.drain(TTL).await, []);
    assert!(!is_held(&lock).await);
}

#[tokio::test(start_paused = true)]
async fn a_guard_can_be_detached_during_a_drain_and_after_its_client_is_dropped() {
    let locks = TestLocks::new();
    let client = locks.client();
    let guard = client.lock("a").await.unwrap();
    let (unreleased, ticket) = tokio::join!(client.drain(TTL), guard.detach(GAP));
    assert_eq!(unreleased, []);
    let guard = locks.client().lock("a").resume(&ticket.unwrap()).await.unwrap();
    guard.detach(GAP).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_force_release_ends_the_bearers_lease_and_the_ticket() {
    let locks = TestLocks::new();
    let (lock, ticket) = detached(&locks).await;
    let guard = lock.resume(&ticket).await.unwrap();
    sleep(SECOND).await;
    locks.evict("a").await;
    assert_eq!(timeout(SECOND, guard.lost()).await.unwrap(), LossReason::Gone);
    let next = lock.acquire().await.unwrap();
    assert_eq!(lock.resume(&ticket).await.unwrap_err().kind(), ErrorKind::Lost);
    next.finish().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_foreign_or_altered_ticket_is_refused_and_changes_nothing() {
    let locks = TestLocks::new();
    let (lock, ticket) = detached(&locks).await;
    let other = locks.client().lock("b").await.unwrap();
    let altered = ticket.to_string().replace(".1.", ".9.").parse().unwrap();
    let never_detached = format!("1.{}.{}.600000.2", other.owner(), other.token()).parse().unwrap();
    for (lock, ticket) in [
        (locks.client().lock("b"), &ticket),
        (TestLocks::new().client().lock("a"), &ticket),
        (lock.clone(), &altered),
        (locks.client().lock("b"), &never_detached),
    ] {
        let error = lock.resume(ticket).await.unwrap_err();
        assert!(error.kind() == ErrorKind::Lost && error.to_string().contains("ticket is not valid"), "{error}");
    }
    other.finish().await.unwrap();
    lock.resume(&ticket).await.unwrap().finish().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_detach_retries_a_lost_response() {
    for op in [Op::TryAcquire, Op::Extend] {
        let locks = TestLocks::new();
        let lock = locks.client().lock("a");
        let guard = lock.acquire().await.unwrap();
        locks.lose_reply(op);
        let ticket = guard.detach(GAP).await.unwrap();
        sleep(GAP - SECOND).await;
        lock.resume(&ticket).await.unwrap().finish().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_failed_or_cancelled_detach_the_guard_still_holds_the_lock() {
    let locks = TestLocks::new();
    let lock = locks.client().lock("a");
    let guard = lock.acquire().await.unwrap();
    locks.hang(Op::TryAcquire);
    let started = Instant::now();
    assert_eq!(guard.detach(GAP).await.unwrap_err().kind(), ErrorKind::Unavailable);
    assert!(started.elapsed() < SECOND * 20 && guard.ttl() == TTL);
    locks.heal();
    locks.delay_next(Op::Extend, SECOND * 2);
    timeout(SECOND, guard.detach(GAP)).await.unwrap_err();
    guard.finish().await.unwrap();
    assert!(!is_held(&lock).await);
}

#[tokio::test(start_paused = true)]
async fn what_cannot_be_detached_stays_held_and_the_error_names_an_alternative() {
    let builder = || LockClient::builder(MemoryBackend::new()).on_runtime(Handle::current());
    let client = builder().build();
    let with_delay = builder().takeover_delay(TTL).unwrap().build();
    let migrating = lock_core::unstable::migration::Migration::builder([builder(), builder()], "memory", 0);
    let (_, ticket) = detached(&TestLocks::new()).await;
    for (lock, alternative) in [
        (client.lock("a").shared(), "use an exclusive lock"),
        (with_delay.lock("a"), "remove the delay"),
        (migrating.unwrap().build().lock("a"), "finish the migration"),
        (Scripted::default().client().1.lock("a"), "use Redis"),
    ] {
        let guard = lock.acquire().await.unwrap();
        for error in [guard.detach(TTL).await.unwrap_err(), lock.resume(&ticket).await.unwrap_err()] {
            assert!(error.kind() == ErrorKind::Unsupported && error.to_string().contains(alternative), "{error}");
        }
        guard.finish().await.unwrap();
    }
    let permit = client.semaphore("s", 2).acquire().await.unwrap();
    assert_eq!(permit.detach(TTL).await.unwrap_err().kind(), ErrorKind::Unsupported);
    permit.finish().await.unwrap();

    let guard = client.lock("b").await.unwrap();
    let max = client.capabilities().ttl_max;
    assert_eq!(guard.detach(max + SECOND).await.unwrap_err().kind(), ErrorKind::InvalidConfig);
    guard.detach(max).await.unwrap();
}

/// A service that receives the first release of the lock "a" only after two TTLs, and whose extensions may panic.
#[derive(Debug)]
struct Unreliable {
    memory: MemoryBackend,
    has_delayed: AtomicBool,
    panics_in_usual_extension: bool,
}

impl Unreliable {
    fn client(memory: &MemoryBackend, panics_in_usual_extension: bool) -> LockClient {
        let backend = Self { memory: memory.clone(), has_delayed: AtomicBool::new(false), panics_in_usual_extension };
        LockClient::builder(backend).clock(Clock::tokio()).on_runtime(Handle::current()).build()
    }
}

#[async_trait]
impl Backend for Unreliable {
    fn capabilities(&self) -> Capabilities {
        self.memory.capabilities()
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        self.memory.try_acquire(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        if self.panics_in_usual_extension && claim.ttl == TTL {
            sleep(SECOND * 5 + Duration::from_millis(100)).await;
            panic!("as the test requires");
        }
        self.memory.extend(claim).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        if claim.name.as_str() != "a" {
            return self.memory.release(claim).await;
        }
        if !self.has_delayed.swap(true, Ordering::Relaxed) {
            let (memory, claim) = (self.memory.clone(), claim.clone());
            tokio::spawn(async move {
                sleep(TTL * 2).await;
                memory.release(&claim).await
            });
        }
        Err(Error::new(ErrorKind::Denied, "the connection is closed").with_possible_effect())
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        self.memory.inspect(name).await
    }
}

#[tokio::test(start_paused = true)]
async fn no_bearer_starts_while_a_release_of_the_lock_may_still_arrive() {
    let memory = MemoryBackend::with_clock(Clock::tokio());
    let lock = Unreliable::client(&memory, false).lock("a");
    let ticket = lock.acquire().await.unwrap().detach(GAP).await.unwrap();
    lock.resume(&ticket).await.unwrap().finish().await.unwrap_err();
    sleep(TTL + SECOND).await;
    assert!(is_held(&lock).await);
    assert_eq!(lock.resume(&ticket).await.unwrap_err().kind(), ErrorKind::Lost);
}

#[tokio::test(start_paused = true)]
async fn a_panic_of_an_earlier_extension_does_not_release_a_detached_lock() {
    let memory = MemoryBackend::with_clock(Clock::tokio());
    let guard = Unreliable::client(&memory, true).lock("a").auto_extend(false).await.unwrap();
    assert_eq!(guard.extend(TTL).await.unwrap_err().kind(), ErrorKind::Unavailable);
    let ticket = guard.detach(GAP).await.unwrap();
    let resumed = Unreliable::client(&memory, false).lock("a").resume(&ticket).await.unwrap();
    sleep(GAP * 2).await;
    assert!(resumed.is_held());
}

#[test]
fn the_blocking_forms_work_without_a_runtime() {
    let lock = LockClient::new(MemoryBackend::new()).lock("a");
    let ticket = lock.acquire_blocking().unwrap().detach_blocking(GAP).unwrap();
    assert_eq!(lock.resume_blocking(&ticket).unwrap().detach_blocking(GAP).unwrap(), ticket);
    lock.resume_blocking(&ticket).unwrap().finish_blocking().unwrap();
    assert_eq!(lock.inspect_blocking().unwrap(), None);
}

#[test]
fn a_ticket_is_read_from_its_text_and_other_text_is_refused() {
    let text = "1.0123456789abcdef0123456789abcdef.7.600000.8";
    let ticket: Ticket = format!(" {text}\r\n").parse().unwrap();
    assert_eq!((ticket.to_string().as_str(), ticket.ttl()), (text, GAP));
    assert_eq!(serde_json::to_value(&ticket).unwrap(), text);
    assert_eq!(serde_json::from_value::<Ticket>(text.into()).unwrap(), ticket);

    assert!("\n".parse::<Ticket>().unwrap_err().to_string().contains("the ticket is empty"));
    let others = [text.replacen('1', "2", 1), text.replace(".8", ""), format!("{text}.9"), text.replace(".7.", ".0.")];
    for other in others {
        assert_eq!(other.parse::<Ticket>().unwrap_err().kind(), ErrorKind::InvalidConfig, "{other}");
    }
    assert!(!"redis://app:secret@host".parse::<Ticket>().unwrap_err().to_string().contains("secret"));
}
