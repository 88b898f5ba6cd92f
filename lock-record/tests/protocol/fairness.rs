//! Contended locks, with the default settings unless a test says otherwise.
use std::cell::Cell;
use std::time::Duration;

use futures_util::future::join_all;
use lock_conformance::Network;
use lock_core::{Backend, Clock, ErrorKind, Lock, LockClient};
use lock_record::TokenSource;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};

use crate::store::{SECOND, Server};

const HOLD: Duration = Duration::from_millis(100);

/// Whether a store declares `has_cheap_writes`.
#[derive(Clone, Copy, PartialEq)]
enum Writes {
    Cheap,
    Expensive,
}
use Writes::{Cheap, Expensive};

fn server(write_cost: Writes) -> Server {
    fastrand::seed(1);
    let mut server = Server::new(TokenSource::Revision);
    server.properties.has_cheap_writes = write_cost == Cheap;
    server
}

fn lock_on(backend: impl Backend) -> Lock {
    // This name leaves no room for the suffix of a pause request.
    let name = "ü".repeat(256);
    LockClient::builder(backend).clock(Clock::tokio()).on_runtime(Handle::current()).build().lock(name)
}

/// Returns the lock of a new client with this round trip.
fn lock(server: &Server, millis: u64) -> Lock {
    let (backend, set) = server.link();
    set(Network::Slow(Duration::from_millis(millis - 1)));
    lock_on(backend)
}

fn start_looping(lock: Lock) {
    tokio::spawn(async move {
        loop {
            let _ = lock.run(async |_| sleep(HOLD.mul_f32(0.5 + fastrand::f32())).await).await;
        }
    });
}

fn writes(server: &Server) -> u64 {
    server.state.borrow().revision
}

#[tokio::test(start_paused = true)]
#[ignore = "takes seconds: scripts/test --full simulation"]
async fn distant_readers_keep_their_lock_while_near_ones_come_and_go() {
    for (round_trip, ttl) in [(200, 30), (400, 30), (70, 5)] {
        let server = server(Expensive);
        let far = lock(&server, round_trip).shared().ttl(SECOND * ttl);
        let guards = join_all((0..4).map(|_| far.acquire())).await;
        let near = lock(&server, 2).shared().ttl(SECOND * ttl);
        let read = async {
            loop {
                near.run(async |_| sleep(Duration::from_millis(round_trip / 2)).await).await.unwrap();
            }
        };
        timeout(SECOND * ttl * 2, read).await.unwrap_err();
        assert!(guards.iter().all(|guard| guard.as_ref().unwrap().is_held()), "{round_trip} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn a_distant_writer_is_not_starved_by_readers_or_writers() {
    for (write_cost, is_shared) in [(Expensive, false), (Expensive, true), (Cheap, false), (Cheap, true)] {
        let server = server(write_cost);
        let near = lock(&server, 2);
        start_looping(if is_shared { near.shared() } else { near });
        sleep(SECOND).await;
        lock(&server, 200).wait(SECOND * 10).run(async |_| ()).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_distant_force_release_is_not_starved() {
    let server = server(Expensive);
    for _ in 0..3 {
        start_looping(lock(&server, 2).shared());
    }
    let stuck = lock(&server, 2).shared().acquire().await.unwrap();
    lock(&server, 200).force_release(Some(stuck.token())).await.unwrap();
    timeout(SECOND * 2, stuck.lost()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_failed_extension_names_contention_if_no_pause_is_long_enough() {
    let server = server(Expensive);
    let guard = lock(&server, 1000).shared().acquire().await.unwrap();
    start_looping(lock(&server, 2).shared());
    let error = guard.extend(SECOND * 30).await.unwrap_err();
    assert!(error.to_string().contains("contention: "), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_pause_does_not_outlast_a_short_lease_that_is_extended_to_a_long_one() {
    let server = server(Expensive);
    start_looping(lock(&server, 400).shared());
    let near = lock(&server, 2).shared().ttl(SECOND);
    for _ in 0..200 {
        let guard = near.acquire().await.unwrap();
        sleep(HOLD).await;
        guard.extend(SECOND * 60).await.unwrap();
        guard.release().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "takes seconds: scripts/test --full simulation"]
async fn readers_wait_if_the_record_cannot_take_their_extensions() {
    // The limit is two fifteenths of the TTL per round trip, and at least 8.
    for (ttl, limit) in [(30, 19), (10, 8)] {
        let server = server(Expensive);
        let reader = || lock(&server, 200).shared().ttl(SECOND * ttl);
        let mut guards = Vec::new();
        for _ in 0..30 {
            match reader().wait(SECOND * 3).acquire().await {
                Ok(guard) => guards.push(guard),
                Err(error) => assert_eq!(error.kind(), ErrorKind::Timeout, "{error}"),
            }
        }
        assert_eq!(guards.len(), limit);
        let waiter = tokio::spawn(reader().acquire());
        sleep(SECOND * ttl * 2).await;
        assert!(guards.iter().all(|guard| guard.is_held()));
        guards.truncate(limit - 2);
        assert!(timeout(SECOND * 10, waiter).await.unwrap().unwrap().unwrap().is_held());
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "takes seconds: scripts/test --full simulation"]
async fn looping_contenders_take_turns_even_if_not_all_fit_in_the_queue() {
    for (write_cost, clients) in [(Cheap, 4), (Expensive, 4), (Cheap, 20)] {
        let server = server(write_cost);
        let grants = Cell::new(0);
        let contend = async |index: u64| {
            let lock = lock(&server, 2 + index);
            for _ in 0..4 {
                let before = grants.get();
                let guard = lock.acquire().await.unwrap();
                let overtaken = grants.get() - before;
                grants.set(grants.get() + 1);
                assert!(overtaken <= clients * 3 / 2, "{overtaken} grants among {clients} clients");
                sleep(SECOND * 3).await;
                guard.release().await.unwrap();
            }
        };
        join_all((0..clients).map(contend)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn waiters_that_crash_together_delay_the_next_one_by_one_turn() {
    let server = server(Cheap);
    let holder = lock(&server, 2);
    let guard = holder.acquire().await.unwrap();
    let crashes = [(); 5].map(|()| {
        let (backend, set) = server.link();
        tokio::spawn(lock_on(backend).acquire());
        move || set(Network::Refused)
    });
    sleep(SECOND).await;
    assert_eq!(holder.waiters().await.unwrap().len(), 5);
    crashes.iter().for_each(|crash| crash());
    guard.release().await.unwrap();
    let start = Instant::now();
    assert!(holder.try_acquire().await.unwrap().is_none());
    holder.acquire().await.unwrap().release().await.unwrap();
    // The clock has whole seconds.
    assert!((SECOND * 3..SECOND * 5).contains(&start.elapsed()), "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_standby_writes_only_if_that_is_cheap() {
    for (write_cost, expected) in [(Expensive, 0), (Cheap, 3)] {
        let server = server(write_cost);
        let _guard = lock(&server, 2).ttl(SECOND * 3600).acquire().await.unwrap();
        let before = writes(&server);
        tokio::spawn(lock(&server, 2).acquire());
        sleep(SECOND * 28).await;
        assert_eq!(writes(&server) - before, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn waits_that_end_during_conflicts_for_the_queue_are_timeouts() {
    let server = server(Cheap);
    let guard = lock(&server, 2).acquire().await.unwrap();
    for result in join_all((0..16).map(|_| lock(&server, 70).wait(SECOND).acquire())).await {
        assert_eq!(result.unwrap_err().kind(), ErrorKind::Timeout);
    }
    sleep(SECOND * 3).await;
    guard.release().await.unwrap();
    assert!(lock(&server, 2).try_acquire().await.unwrap().is_some(), "a waiter has stayed in the queue");
}

#[tokio::test(start_paused = true)]
async fn waiters_that_come_and_go_do_not_end_a_short_distant_lease() {
    for wait in [HOLD * 5, SECOND * 11] {
        let server = server(Cheap);
        let guard = lock(&server, 200).ttl(SECOND * 3).acquire().await.unwrap();
        let give_up = async |index: u32| {
            let waiter = lock(&server, 2).wait(wait + HOLD * index);
            loop {
                assert_eq!(waiter.acquire().await.unwrap_err().kind(), ErrorKind::Timeout);
            }
        };
        timeout(SECOND * 25, join_all((0..10).map(give_up))).await.unwrap_err();
        guard.finish().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_lock_stays_busy_although_most_waits_time_out() {
    let server = server(Cheap);
    let grants = Cell::new(0);
    let contend = async |_| {
        let lock = lock(&server, 30).wait(HOLD * 5);
        loop {
            if lock.run(async |_| sleep(HOLD / 2).await).await.is_ok() {
                grants.set(grants.get() + 1);
            }
        }
    };
    timeout(SECOND * 10, join_all((0..8).map(contend))).await.unwrap_err();
    // A single client would get 58.
    assert!(grants.get() >= 40, "{} grants", grants.get());
}

#[tokio::test(start_paused = true)]
async fn a_wait_that_ends_during_a_pause_is_a_timeout() {
    let server = server(Expensive);
    start_looping(lock(&server, 400).shared());
    let near = lock(&server, 2).shared().wait(HOLD * 3);
    let mut timeouts = 0;
    for _ in 0..100 {
        if let Err(error) = near.acquire().await {
            assert_eq!(error.kind(), ErrorKind::Timeout, "{error}");
            timeouts += 1;
        }
        sleep(HOLD).await;
    }
    assert!(timeouts > 0);
}
