use std::future::pending;
use std::task::Waker;

use futures_util::future::join_all;
use tokio::runtime::Handle;
use tokio::time::sleep;

use super::*;
use crate::base::lock;
use crate::keeper::tests::{Stub, context, ms, name};
use crate::{ErrorKind, LockClient, Mode, Op, TestLocks};

fn usage(client: &LockClient, what: &str) -> usize {
    client.context().usage().into_iter().find(|(name, _)| *name == what).unwrap().1
}

async fn fill_release_limit(client: &LockClient) -> impl Sized {
    join_all((0..1024).map(|_| client.context().release_limit.acquire())).await
}

#[tokio::test(start_paused = true)]
async fn the_release_of_a_dropped_guard_waits_at_the_limit_and_is_timed_from_then() {
    let locks = TestLocks::new();
    let client = locks.client();
    let _permits = fill_release_limit(&client).await;
    locks.hang(Op::Release);
    drop(client.lock("a").await.unwrap());
    // The limit rises after 100 ms, and a release is slow after another 500 ms.
    for (wait, releases, slow_calls) in [(99, 0, 0), (2, 1, 0), (498, 1, 0), (2, 1, 1)] {
        sleep(ms(wait)).await;
        assert_eq!(locks.calls(Op::Release), releases);
        assert_eq!(usage(&client, "slow calls"), slow_calls);
    }
}

#[tokio::test(start_paused = true)]
async fn neither_an_awaited_release_nor_a_retry_waits_at_the_limit() {
    let locks = TestLocks::new();
    let client = locks.client();
    locks.fail_next(Op::Release, ErrorKind::Unavailable);
    drop(client.lock("retried").await.unwrap());
    sleep(ms(1)).await;
    let _permits = fill_release_limit(&client).await;
    let guard = client.lock("awaited").await.unwrap();
    tokio::time::timeout(ms(1), guard.release()).await.unwrap().unwrap();
    sleep(ms(99)).await;
    assert_eq!(locks.calls(Op::Release), 3);
}

#[tokio::test(start_paused = true)]
async fn an_admitted_call_is_in_flight_only_until_its_response() {
    let locks = TestLocks::new();
    let client = locks.client();
    let guard = client.lock("a").await.unwrap();
    assert_eq!(usage(&client, "calls in flight"), 0);
    (0..2).for_each(|_| locks.fail_next(Op::Release, ErrorKind::Unavailable));
    drop(guard);
    sleep(ms(1000)).await;
    assert_eq!(locks.calls(Op::Release), 3);
    assert_eq!(usage(&client, "calls in flight"), 0);
}

#[tokio::test(start_paused = true)]
async fn the_check_of_a_hint_keeps_its_permit_until_the_response() {
    let locks = TestLocks::new();
    let client = locks.client();
    // A watch that fails gives a wrong hint. The watch starts after 100 ms.
    locks.fail_next(Op::Watch, ErrorKind::Unavailable);
    locks.delay_next(Op::Extend, ms(10));
    let _guard = client.lock("a").await.unwrap();
    for (wait, checks) in [(109, 1), (2, 0)] {
        sleep(ms(wait)).await;
        assert_eq!(usage(&client, "checks of hints"), checks);
    }
}

#[tokio::test(start_paused = true)]
async fn the_backend_learns_which_extensions_may_take_long_and_which_is_the_last_retry() {
    let backend = Arc::new(Stub::default());
    let client = LockClient::builder(Arc::clone(&backend)).clock(Clock::tokio()).on_runtime(Handle::current()).build();
    let ttl = ms(300_000);
    client.lock("a").ttl(ttl).await.unwrap().lost().await;
    let calls = lock(&backend.extensions);
    let min_timeouts = Vec::from_iter(calls.iter().map(|call| call.min_timeout));
    assert_eq!(min_timeouts[..5], [ttl / 2, ttl / 2, ttl / 2, Duration::ZERO, Duration::ZERO]);
    assert!(!calls[0].is_last_retry && calls.last().unwrap().is_last_retry);
}

/// A runtime that shuts down can cancel an extension while another of its threads polls the keeper.
#[tokio::test(start_paused = true)]
async fn a_cancelled_extension_is_not_mistaken_for_a_panic() {
    let context = Arc::new(context(Stub::default()));
    let ticket = context.queues.bypass(&name(), Mode::Exclusive);
    let mut driver = Driver {
        metrics: context.metrics.for_lock(None),
        timer: Timer::new(&context.clock),
        io: Io::default(),
        registration: context.keepers.register(&name(), &ticket),
        bearer: None,
        ticket,
        context,
    };
    driver.io.extensions.get_or_insert_default().spawn(pending()).abort();
    sleep(ms(1)).await;
    assert!(driver.poll_event(&mut Context::from_waker(Waker::noop()), NEVER).is_pending());
}
