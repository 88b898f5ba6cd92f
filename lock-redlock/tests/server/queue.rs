//! The queue of waiters on one of the servers.
use std::time::Duration;

use lock_core::{Attempt, Backend, Claim, Clock, Extension, Watching};
use lock_lab::{Server, soon};
use lock_redlock::RedlockBackend;
use tokio::time::sleep;

use crate::support::{acquire, claim, client, query, script_calls, start, until, wait_for_voting_uptime};

/// How long a free lock is reserved for the waiter that was woken.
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

/// Returns `false` if the machine was too slow for a conclusive result.
async fn is_served_in_order() -> bool {
    let mut servers = start::<3>().await;
    let clients = [0, 1, 2].map(|_| {
        servers.rotate_left(1);
        client(servers.iter().map(Server::address))
    });
    let mut claims = [acquire(&clients[0]).await, queueing(), queueing()];
    for waiter in [1, 2] {
        // A rejection can arrive before the connection to the queue's server is open.
        until(async || request(&clients[waiter], &mut claims[waiter]).await || claims[waiter].place.is_some()).await;
    }
    // New servers vote only unanimously, and a release returns after a majority.
    let release = async |holder: usize, claim: &Claim| {
        clients[holder].release(claim).await.unwrap();
        for server in &servers {
            until(async || !query::<bool>(server, "EXISTS lock:a").await).await;
        }
    };
    let clock = Clock::system();
    // The first holder has not come through the queue, so its release is only published on the lock's channel.
    for [holder, next, behind] in [[0, 1, 2], [1, 2, 1], [2, 1, 2], [1, 2, 1]] {
        let start = clock.now();
        release(holder, &claims[holder]).await;
        claims[holder] = queueing();
        let has_overtaken = request(&clients[behind], &mut claims[behind]).await;
        if !has_overtaken {
            soon(clients[next].watch(&claims[next], Watching::Turn)).await;
        }
        let is_granted = request(&clients[next], &mut claims[next]).await;
        if clock.now().since(start) >= TURN {
            return false;
        }
        assert!(!has_overtaken && is_granted && claims[behind].place.is_some(), "{claims:?}");
        let extension = clients[next].extend(&claims[next]).await.unwrap();
        assert!(matches!(extension, Extension::Extended { place: Some(_), .. }), "{extension:?}");
    }
    true
}

pub(crate) async fn waiters_are_served_in_order_and_the_releasing_client_comes_last() {
    until(is_served_in_order).await;
}

pub(crate) async fn a_waiter_acquires_if_the_queues_server_is_stale_or_unresponsive() {
    let servers = start::<3>().await;
    let queue_server = servers.iter().min_by_key(|server| server.address().to_string()).unwrap();
    let first = client(servers.iter().map(Server::address));
    let second = client(servers.iter().map(Server::address));
    wait_for_voting_uptime().await;
    for is_stale in [true, false] {
        let mut held = claim();
        until(async || request(&first, &mut held).await).await;
        let mut waiting = queueing();
        until(async || request(&second, &mut waiting).await || waiting.place.is_some()).await;
        first.release(&held).await.unwrap();
        if is_stale {
            let () = query(queue_server, "SET lock:a stale PX 600000").await;
        } else {
            queue_server.stop().unwrap();
        }
        assert!(request(&second, &mut waiting).await, "{is_stale}");
        second.release(&waiting).await.unwrap();
    }
}

/// A claim with its own client.
struct Contender {
    client: RedlockBackend,
    claim: Claim,
}

/// Returns the servers, beginning with that of the queue, and three waiters behind a holder that has come through it.
async fn start_queue() -> ([Server; 3], [Contender; 4]) {
    let mut servers = start::<3>().await;
    servers.sort_by_key(|server| server.address().to_string());
    let mut contenders =
        [(); 4].map(|()| Contender { client: client(servers.iter().map(Server::address)), claim: queueing() });
    let first = client(servers.iter().map(Server::address));
    let held = acquire(&first).await;
    for Contender { client, claim } in &mut contenders {
        until(async || request(client, claim).await || claim.place.is_some()).await;
    }
    first.release(&held).await.unwrap();
    let Contender { client, claim } = &mut contenders[0];
    until(async || request(client, claim).await).await;
    (servers, contenders)
}

pub(crate) async fn only_the_waiters_in_front_propose_while_the_lock_is_held() {
    let (servers, [_holder, mut next, _, mut last]) = start_queue().await;
    // The requests of earlier calls may still be in flight.
    sleep(Duration::from_millis(500)).await;
    let before = script_calls(&servers[1]).await;
    assert!(!request(&last.client, &mut last.claim).await);
    assert_eq!(script_calls(&servers[1]).await, before);
    assert!(!request(&next.client, &mut next.claim).await);
    until(async || script_calls(&servers[1]).await > before).await;
}

pub(crate) async fn a_waiter_whose_turn_was_announced_sends_only_its_proposal() {
    let (servers, [holder, mut next, ..]) = start_queue().await;
    assert!(!request(&next.client, &mut next.claim).await);
    holder.client.release(&holder.claim).await.unwrap();
    soon(next.client.watch(&next.claim, Watching::Turn)).await;
    sleep(Duration::from_millis(500)).await;
    let before = script_calls(&servers[0]).await;
    let before_other = script_calls(&servers[1]).await;
    assert!(request(&next.client, &mut next.claim).await);
    // New servers vote only unanimously, so all have responded. The queue's server has run no further script.
    let proposals = script_calls(&servers[1]).await - before_other;
    assert_eq!(script_calls(&servers[0]).await - before, proposals);
}

pub(crate) async fn a_waiter_whose_proposal_overtakes_the_release_keeps_its_place() {
    let (servers, [holder, mut next, ..]) = start_queue().await;
    assert!(!request(&next.client, &mut next.claim).await);
    holder.client.release(&holder.claim).await.unwrap();
    soon(next.client.watch(&next.claim, Watching::Turn)).await;
    for server in &servers[1..] {
        until(async || query::<bool>(server, "SET lock:a unreleased NX PX 60000").await).await;
    }
    assert!(!request(&next.client, &mut next.claim).await);
    assert!(next.claim.place.is_some());
}
