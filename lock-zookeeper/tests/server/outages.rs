//! Servers that crash or pause, and connections that fail.
use std::time::Duration;

use futures_util::future::join_all;
use lock_conformance::Network;
use lock_core::{Attempt, Backend, Claim, Clock, Extension, LockClient, LossReason, Place, Release, Watching};
use lock_lab::{Data, Direction, Flow, PATIENCE, Relay, Server, USUAL_TTL, acquires, link, refusal, soon};
use tokio::time::{sleep, timeout};

use crate::support::{Ensemble, LONG, backend, claim};

/// Field case A30.
pub(crate) async fn a_lease_survives_a_short_disconnection_and_expires_in_time_in_a_long_one() {
    let ensemble = Ensemble::start().await;
    let relay = Relay::to(ensemble.servers[0].address()).await.unwrap();
    let client = LockClient::new(backend([relay.address()]));
    let guard = client.lock("a").ttl(Duration::from_secs(5)).acquire().await.unwrap();
    let znodes = ensemble.znodes("a").await;
    relay.reset();
    soon(async { while guard.extend(guard.ttl()).await.is_err() {} }).await;
    assert!(guard.is_held());
    assert_eq!(ensemble.znodes("a").await, znodes);

    relay.black_hole();
    assert_eq!(soon(guard.lost()).await, LossReason::Expired);
    assert_eq!(ensemble.znodes("a").await, znodes, "the znode was deleted before the lease expired");
    soon(ensemble.client().lock("a").acquire()).await.unwrap().release().await.unwrap();
    relay.heal();
    assert!(!guard.is_held());
    // The client opens a new session.
    let next = soon(async {
        loop {
            if let Ok(next) = client.lock("a").ttl(Duration::from_secs(5)).acquire().await {
                return next;
            }
        }
    });
    assert_eq!(next.await.release().await.unwrap(), Release::Released);
}

/// The session was about to expire, and the leader learns only with a delay that it is alive.
pub(crate) async fn a_lock_acquired_after_a_long_disconnection_is_kept() {
    let ensemble = Ensemble::start().await;
    let relay = Relay::to(ensemble.servers[0].address()).await.unwrap();
    let client = LockClient::new(backend([relay.address()]));
    let ttl = LONG / 4;
    let acquire = async || client.lock("a").ttl(ttl).acquire().await;
    acquire().await.unwrap().release().await.unwrap();

    relay.black_hole();
    // Shorter than the session timeout.
    sleep(ttl * 5 / 4).await;
    relay.heal();
    let again = soon(async {
        loop {
            if let Ok(guard) = acquire().await {
                return guard;
            }
        }
    });
    let guard = again.await;
    assert!(timeout(ttl, guard.lost()).await.is_err());
}

/// Field case A28.
pub(crate) async fn a_lost_response_leaves_one_znode() {
    let ensemble = Ensemble::start().await;
    let (address, set) = link(ensemble.servers[0].address());
    let backend = backend([address]);
    let mut ours = claim("a");
    acquires(&backend, &mut claim("opens the session")).await;
    for may_queue in [true, false] {
        ours = claim(ours.name.as_str());
        ours.may_queue = may_queue;
        set(Network::RepliesLost);
        backend.try_acquire(&ours).await.unwrap_err();
        set(Network::Healthy);
        ours.unsure = true;
        acquires(&backend, &mut ours).await;
        assert_eq!(ensemble.znodes("a").await.len(), 1);
        assert_eq!(backend.release(&ours).await.unwrap(), Release::Released);
        assert_eq!(ensemble.znodes("a").await, [""; 0]);
    }
}

/// Sequence numbers start over when the lock's znode is recreated.
pub(crate) async fn after_a_lost_response_a_new_znode_is_not_mistaken_for_an_old_one_of_its_name() {
    let ensemble = Ensemble::start().await;
    let backend = ensemble.backend();
    let mut before = claim("a");
    acquires(&backend, &mut before).await;
    let znode = ensemble.znodes("a").await.concat();
    for path in [&*format!("/lock/a/{znode}"), "/lock/a"] {
        ensemble.plain.delete(path, None).await.unwrap();
    }
    let mut lost = before.clone();
    lost.token = None;
    lost.place = None;
    acquires(&backend, &mut lost).await;
    assert_eq!(ensemble.znodes("a").await, [znode]);

    assert_eq!(backend.extend(&before).await.unwrap(), Extension::Lost);
    before.unsure = true;
    acquires(&backend, &mut before).await;
    assert_eq!(before.token, lost.token);
}

/// However long it has waited, its watch shows that it is first, and the heartbeats show how long its lease may be.
pub(crate) async fn the_next_waiter_acquires_the_lock_without_a_request() {
    let ensemble = Ensemble::start().await;
    let relay = Relay::to(ensemble.servers[0].address()).await.unwrap();
    let holder = ensemble.backend();
    let waiter = backend([relay.address()]);
    let hands_off = async |has_two_ahead: bool| {
        let mut first = claim("a");
        let mut second = claim("a");
        let mut next = claim("a");
        next.may_queue = true;
        second.may_queue = true;
        acquires(&holder, &mut first).await;
        if has_two_ahead {
            second.place = enqueue(&holder, &second).await;
        }
        next.place = enqueue(&waiter, &next).await;
        let release = async {
            if has_two_ahead {
                sleep(LONG / 20).await;
                holder.release(&first).await.unwrap();
                first = second;
            }
            sleep(LONG / 5).await;
            relay.set(Direction::ToServer, Flow::Hold);
            holder.release(&first).await.unwrap();
        };
        tokio::join!(waiter.watch(&next, Watching::Turn), release);
        let attempt = timeout(LONG / 24, waiter.try_acquire(&next)).await;
        relay.heal();
        soon(async { while waiter.release(&next).await.is_err() {} }).await;
        matches!(attempt, Ok(Ok(Attempt::Granted(_))))
    };
    // A process that stalled briefly has to send a request, so one success in three is enough.
    for has_two_ahead in [false, true] {
        assert!(hands_off(has_two_ahead).await || hands_off(has_two_ahead).await || hands_off(has_two_ahead).await);
    }
}

async fn enqueue(backend: &impl Backend, claim: &Claim) -> Option<Place> {
    match backend.try_acquire(claim).await.unwrap() {
        Attempt::Contended(contention) => contention.place,
        granted => panic!("{granted:?}"),
    }
}

/// Field case A32.
pub(crate) async fn a_waiter_acquires_the_lock_after_its_watch_was_disrupted() {
    let ensemble = Ensemble::start().await;
    let relay = Relay::to(ensemble.servers[0].address()).await.unwrap();
    let holder = ensemble.client();
    let waiter = LockClient::new(backend([relay.address()]));
    for fault in ["none", "reset", "restarted", "deleted"] {
        let guard = holder.lock("a").ttl(LONG).acquire().await.unwrap();
        let waiting = tokio::spawn({
            let lock = waiter.lock("a").ttl(LONG);
            async move { lock.acquire().await }
        });
        soon(async { while ensemble.znodes("a").await.len() < 2 {} }).await;
        sleep(Duration::from_millis(200)).await;
        match fault {
            "reset" => relay.reset(),
            "restarted" => ensemble.servers[0].restart(Data::Kept).await.unwrap(),
            "deleted" => {
                let mut znodes = ensemble.znodes("a").await;
                znodes.sort_unstable_by_key(|znode| znode[znode.len() - 10..].to_owned());
                ensemble.plain.delete(&format!("/lock/a/{}", znodes[1]), None).await.unwrap();
            }
            _ => {}
        }
        soon(async { while guard.release().await.is_err() {} }).await;
        let next = soon(waiting).await.unwrap().unwrap_or_else(|error| panic!("{fault}: {error}"));
        next.release().await.unwrap();
    }
}

pub(crate) async fn a_holder_survives_the_crash_of_any_one_server() {
    assert_holder_survives(Server::kill).await;
}

/// Field case A19, with other servers to fail over to.
pub(crate) async fn a_holder_survives_a_pause_of_any_one_server() {
    assert_holder_survives(Server::stop).await;
}

/// When the server crashes, some clients have surveyed it and are about to acquire their test lock.
pub(crate) async fn a_server_that_crashes_does_not_delay_new_clients() {
    let ensemble = Ensemble::start_three().await;
    let clock = Clock::system();
    let connect = async |start: u32| {
        sleep(start * Duration::from_millis(10)).await;
        let begin = clock.now();
        let refusal = refusal(ensemble.backend().preflight(USUAL_TTL).await);
        assert!(refusal.is_none(), "{refusal:?}");
        clock.now().since(begin)
    };
    let baseline = join_all((0..30).map(connect)).await.into_iter().max().unwrap();
    let crash = async {
        sleep(Duration::from_millis(200)).await;
        ensemble.servers[0].kill().unwrap();
    };
    let (elapsed, ()) = tokio::join!(join_all((0..30).map(connect)), crash);
    let slowest = elapsed.into_iter().max().unwrap();
    assert!(slowest < baseline + Duration::from_secs(3), "{slowest:?} instead of {baseline:?}");
}

async fn assert_holder_survives<E: std::fmt::Debug>(fault: impl Fn(&Server) -> Result<(), E>) {
    let ensemble = Ensemble::start_three().await;
    let clock = Clock::system();
    let holder = ensemble.client();
    let other = ensemble.client();
    let guard = holder.lock("held").ttl(LONG).acquire().await.unwrap();
    for (number, server) in ensemble.servers.iter().enumerate() {
        fault(server).unwrap();
        for round in 0..20 {
            let begin = clock.now();
            let lock = other.lock("free").ttl(LONG).wait(PATIENCE).acquire().await.unwrap();
            lock.release().await.unwrap();
            let elapsed = clock.now().since(begin);
            assert!(elapsed < LONG, "server {number}, round {round}: {elapsed:?}");
        }
        soon(async { while guard.extend(guard.ttl()).await.is_err() && guard.is_held() {} }).await;
        assert!(guard.is_held(), "server {number}");
        server.restart(Data::Kept).await.unwrap();
    }
    assert_eq!(guard.release().await.unwrap(), Release::Released);
}
