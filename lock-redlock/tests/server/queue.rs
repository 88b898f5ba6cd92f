//! The queue of waiters on one of the servers.
use std::time::Duration;

use lock_core::{Attempt, Backend, Claim, Clock, Extension, Watching};
use lock_lab::{Server, soon};
use lock_redlock::RedlockBackend;

use crate::support::{acquires, ask, claim, client, grow_old, start, until};

/// How long a free lock is reserved for the waiter that was called.
const TURN: Duration = Duration::from_millis(120);

fn queueing() -> Claim {
    let mut claim = claim();
    claim.may_queue = true;
    claim
}

/// Returns whether the lock was granted.
async fn request(client: &RedlockBackend, claim: &mut Claim) -> bool {
    (claim.token, claim.place) = match client.try_acquire(claim).await.unwrap() {
        Attempt::Granted(grant) => (Some(grant.token), grant.place),
        Attempt::Contended(contention) => (None, contention.place),
    };
    claim.token.is_some()
}

/// Returns `false` if the machine was too slow to show anything.
async fn is_served_in_order() -> bool {
    let mut servers = start::<3>().await;
    let clients = [0, 1, 2].map(|_| {
        servers.rotate_left(1);
        client(servers.iter().map(Server::address))
    });
    let mut claims = [acquires(&clients[0]).await, queueing(), queueing()];
    let clock = Clock::system();
    let mut start = clock.now();
    let mut results = Vec::new();
    for waiter in [1, 2] {
        results.push(!request(&clients[waiter], &mut claims[waiter]).await && claims[waiter].place.is_some());
    }
    let mut slowest = clock.now().since(start);
    // The first holder has not come through the queue, so its release is only published on the lock's channel.
    clients[0].release(&claims[0]).await.unwrap();
    soon(clients[1].watch(&claims[1], Watching::Turn)).await;
    start = clock.now();
    results.push(!request(&clients[2], &mut claims[2]).await);
    results.push(request(&clients[1], &mut claims[1]).await);
    for [holder, waiter] in [[1, 2], [2, 1], [1, 2]] {
        let extension = clients[holder].extend(&claims[holder]).await.unwrap();
        results.push(matches!(extension, Extension::Extended { place: Some(_), .. }));
        clients[holder].release(&claims[holder]).await.unwrap();
        claims[holder] = queueing();
        results.push(!request(&clients[holder], &mut claims[holder]).await);
        slowest = slowest.max(clock.now().since(start));
        if slowest >= TURN {
            return false;
        }
        start = clock.now();
        soon(clients[waiter].watch(&claims[waiter], Watching::Turn)).await;
        results.push(request(&clients[waiter], &mut claims[waiter]).await);
    }
    assert!(results.iter().all(|is_expected| *is_expected), "{results:?}");
    true
}

pub(crate) async fn waiters_are_served_in_order_and_the_releasing_client_comes_last() {
    until(is_served_in_order).await;
}

pub(crate) async fn a_waiter_acquires_if_the_queues_server_is_stale_or_unresponsive() {
    let servers = start::<3>().await;
    let queue_server = servers.iter().min_by_key(|server| server.address().to_string()).unwrap();
    let [first, second] = [0, 1].map(|_| client(servers.iter().map(Server::address)));
    grow_old().await;
    for is_stale in [true, false] {
        let mut held = claim();
        until(async || request(&first, &mut held).await).await;
        let mut waiting = queueing();
        until(async || request(&second, &mut waiting).await || waiting.place.is_some()).await;
        first.release(&held).await.unwrap();
        match is_stale {
            true => ask(queue_server, "SET lock:a stale PX 600000").await,
            false => queue_server.stop().unwrap(),
        }
        assert!(request(&second, &mut waiting).await, "{is_stale}");
        second.release(&waiting).await.unwrap();
    }
}
