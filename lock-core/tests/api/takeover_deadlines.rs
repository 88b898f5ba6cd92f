//! After a fault, a takeover retries until its caller's deadline, and no longer. The clock is paused.
use std::time::Duration;

use lock_core::{ErrorKind, LockClient, Op, TestLocks};
use tokio::time::{Instant, sleep, timeout};

use crate::takeover::{DELAY, SECOND, abandon, client};

const MILLISECOND: Duration = Duration::from_millis(1);
const OP_TIMEOUT: Duration = Duration::from_secs(5);
const WAIT: Duration = Duration::from_secs(3);

/// How long a takeover waits for an open mark, with its allowance for clock drift.
const FULL_DELAY: Duration = DELAY.saturating_add(Duration::from_millis(20));

/// The lock that each [`Caller`] acquires.
const NAME: &str = "gpu/permit/0";

#[derive(Clone, Copy, Debug)]
enum Caller {
    Lock,
    Semaphore,
    Set,
}

impl Caller {
    const ALL: [Self; 3] = [Self::Lock, Self::Semaphore, Self::Set];

    /// Returns how an acquisition has ended, and after what time.
    async fn acquire(self, locks: &LockClient, wait: Duration) -> (Result<(), ErrorKind>, Duration) {
        let started = Instant::now();
        let acquire = async {
            match self {
                Self::Lock => locks.lock(NAME).wait(wait).acquire().await.map(drop),
                Self::Semaphore => locks.semaphore("gpu", 1).wait(wait).acquire().await.map(drop),
                Self::Set => locks.all([locks.lock(NAME)]).wait(wait).acquire().await.map(drop),
            }
        };
        let result = timeout(DELAY * 10, acquire).await.expect("the acquisition ends");
        (result.map_err(|error| error.kind()), started.elapsed())
    }
}

/// Returns a service on which the next `count` calls of `op` fail.
fn failing(op: Op, count: usize) -> TestLocks {
    let service = TestLocks::new();
    (0..count).for_each(|_| service.fail_next(op, ErrorKind::Unavailable));
    service
}

/// Acquires a lock whose mark is open, and loses the grant after `WAIT`.
async fn acquire_with_loss(caller: Caller, wait: Duration) -> (Result<(), ErrorKind>, Duration) {
    let service = TestLocks::new();
    abandon(&service, NAME).await;
    let locks = client(&service);
    let evict = async {
        sleep(WAIT).await;
        service.evict(NAME).await;
    };
    let (outcome, ()) = tokio::join!(caller.acquire(&locks, wait), evict);
    outcome
}

#[tokio::test(start_paused = true)]
async fn a_failing_request_is_retried_exactly_until_the_deadline() {
    for caller in Caller::ALL {
        for op in [Op::ReadWatermark, Op::RaiseWatermark, Op::Extend] {
            let outcome = caller.acquire(&client(&failing(op, 1000)), WAIT).await;
            assert_eq!(outcome, (Err(ErrorKind::Unavailable), WAIT), "{caller:?}, {op:?}");
            let (result, _) = caller.acquire(&client(&failing(op, 4)), WAIT).await;
            assert_eq!(result, Ok(()), "{caller:?}, {op:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_single_attempt_retries_only_the_opening_for_a_tenth_of_the_timeout() {
    for caller in Caller::ALL {
        for (op, retry_time) in
            [(Op::ReadWatermark, Duration::ZERO), (Op::RaiseWatermark, OP_TIMEOUT / 10), (Op::Extend, OP_TIMEOUT / 10)]
        {
            let outcome = caller.acquire(&client(&failing(op, 1000)), Duration::ZERO).await;
            assert_eq!(outcome, (Err(ErrorKind::Unavailable), retry_time), "{caller:?}, {op:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_that_times_out_after_the_deadline_is_not_retried() {
    for caller in Caller::ALL {
        let service = TestLocks::new();
        service.hang(Op::ReadWatermark);
        let outcome = caller.acquire(&client(&service), WAIT).await;
        assert_eq!(outcome, (Err(ErrorKind::Unavailable), OP_TIMEOUT), "{caller:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_loss_restarts_the_takeover_only_before_the_deadline() {
    for caller in Caller::ALL {
        for wait in [Duration::ZERO, WAIT] {
            assert_eq!(acquire_with_loss(caller, wait).await, (Err(ErrorKind::Unavailable), WAIT), "{caller:?}");
        }
    }
    for caller in [Caller::Lock, Caller::Semaphore] {
        assert_eq!(acquire_with_loss(caller, WAIT + MILLISECOND).await, (Ok(()), WAIT + FULL_DELAY), "{caller:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_set_restarts_only_if_its_backoff_ends_before_the_deadline() {
    let within_backoff = WAIT + MILLISECOND;
    assert_eq!(acquire_with_loss(Caller::Set, within_backoff).await, (Err(ErrorKind::Timeout), within_backoff));
    let (result, _) = acquire_with_loss(Caller::Set, WAIT + SECOND / 5).await;
    assert_eq!(result, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_restart_keeps_the_deadline() {
    for caller in Caller::ALL {
        let service = TestLocks::new();
        abandon(&service, NAME).await;
        let locks = client(&service);
        let replace = async {
            sleep(SECOND).await;
            service.evict(NAME).await;
            service.client().lock(NAME).await.unwrap()
        };
        let (outcome, _rival) = tokio::join!(caller.acquire(&locks, WAIT), replace);
        assert_eq!(outcome, (Err(ErrorKind::Timeout), WAIT), "{caller:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_retries_end_when_the_caller_has_gone() {
    let service = failing(Op::ReadWatermark, 1000);
    let locks = client(&service);
    timeout(SECOND, locks.lock(NAME).acquire()).await.unwrap_err();
    // The current backoff still ends with one more request.
    sleep(SECOND * 3).await;
    assert_eq!(locks.leftovers(), []);
}
