//! Servers that differ in `maxSessionTimeout`, change it, or pause.
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{Backend, Extension, Level, LockClient, LockGuard, Watching};
use lock_lab::{Direction, Flow, Relay, Server, acquires, is_refused, refusal, soon, zookeeper};
use tokio::time::sleep;

use crate::support::{Ensemble, LONG, backend, claim, four_letter_word};

const LOW_LIMIT: &str = "maxSessionTimeout=5000\n";
const LOW_TTL: Duration = Duration::from_secs(3);

/// Long enough to outlast a session with the low limit.
const TTL: Duration = Duration::from_secs(12);

/// Starts two servers, of which the second has the low limit.
async fn mixed_ensemble() -> Ensemble {
    let servers = Server::start_together(|[a, b, u, v, x, y]| {
        let [high, low] = zookeeper([a, b], [u, v], [x, y]);
        [high, low.with_file("zoo.cfg", LOW_LIMIT)]
    });
    Ensemble::of(servers.await.unwrap().into()).await
}

/// Replaces the server behind `relay` with one that has the same data and another configuration line.
async fn restart_with(old: &Ensemble, relay: &Relay, line: &str) -> Ensemble {
    old.servers[0].kill().unwrap();
    let new = Ensemble::start_with(&format!("dataDir={}/data\n{line}", old.servers[0].directory().display())).await;
    relay.point_to(new.servers[0].address());
    new
}

/// Gives the holder time to reconnect through `relay`, partitions it, and checks that it does not overlap a successor.
async fn assert_no_overlap(ensemble: &Ensemble, relay: &Relay, guard: &LockGuard) {
    let seen = relay.counts().to_client;
    soon(relay.until(|counts| counts.to_client != seen)).await;
    sleep(Duration::from_millis(500)).await;
    relay.refuse();
    relay.reset();
    let successor = ensemble.client();
    let _next = soon(successor.lock("a").acquire()).await.unwrap();
    assert!(!guard.is_held(), "two holders for {:?}", guard.remaining());
}

pub(crate) async fn the_lowest_limit_caps_the_ttl_and_preflight_warns() {
    let ensemble = mixed_ensemble().await;
    let warning = loop {
        let findings = ensemble.backend().preflight(LOW_TTL).await;
        // A server that has just started can be too slow for the check.
        if findings[0].level == Level::Good {
            break findings.into_iter().find(|finding| finding.level == Level::Warning).expect("a warning");
        }
    };
    for (server, limit) in ensemble.servers.iter().zip([40000, 5000]) {
        assert!(warning.found.contains(&format!("{limit} ms on {}", server.address())), "{warning:?}");
    }
    let mut capped = 0;
    for number in 0..20 {
        let grant = acquires(&ensemble.backend(), &mut claim(&number.to_string())).await;
        if grant.ttl <= LOW_TTL {
            capped += 1;
        }
    }
    // A client does not wait for a server that stalls on a busy machine.
    assert!(capped >= 18, "{capped} of 20");
}

pub(crate) async fn a_server_that_was_unreachable_cannot_shorten_a_lease() {
    let ensemble = mixed_ensemble().await;
    let high = Relay::to(ensemble.servers[0].address()).await.unwrap();
    let low = Relay::to(ensemble.servers[1].address()).await.unwrap();
    low.refuse();
    let client = LockClient::new(backend([high.address(), low.address()]));
    let guard = client.lock("a").ttl(TTL).acquire().await.unwrap();
    assert_eq!(guard.ttl(), TTL);
    low.heal();
    high.refuse();
    high.reset();
    assert_no_overlap(&ensemble, &low, &guard).await;
}

pub(crate) async fn a_server_that_lowers_its_limit_cannot_shorten_a_lease() {
    let ensemble = Ensemble::start().await;
    let relay = Relay::to(ensemble.servers[0].address()).await.unwrap();
    let client = LockClient::new(backend([relay.address()]));
    let guard = client.lock("a").ttl(TTL).acquire().await.unwrap();
    let restarted = restart_with(&ensemble, &relay, LOW_LIMIT).await;
    assert_no_overlap(&restarted, &relay, &guard).await;
}

pub(crate) async fn a_holder_continues_with_a_shorter_ttl_after_renegotiation() {
    let ensemble = Ensemble::start().await;
    let relay = Relay::to(ensemble.servers[0].address()).await.unwrap();
    let client = LockClient::new(backend([relay.address()]));
    let guard = client.lock("a").ttl(LONG).acquire().await.unwrap();
    let _restarted = restart_with(&ensemble, &relay, "maxSessionTimeout=20000\n").await;
    soon(async { while guard.extend(LONG).await.is_err() && guard.is_held() {} }).await;
    assert!(guard.is_held());
    assert_eq!(guard.ttl(), Duration::from_secs(12));
}

pub(crate) async fn a_session_without_leases_accepts_a_lower_limit_immediately() {
    let ensemble = Ensemble::start_with("maxSessionTimeout=1000000\n").await;
    let relay = Relay::to(ensemble.servers[0].address()).await.unwrap();
    let holder = ensemble.backend();
    acquires(&holder, &mut claim("a")).await;
    let backend = backend([relay.address()]);
    let mut waiting = claim("a");
    let mut released = claim("b");
    waiting.may_queue = true;
    waiting.ttl = Duration::from_secs(600);
    released.ttl = waiting.ttl;
    acquires(&backend, &mut released).await;
    backend.release(&released).await.unwrap();
    is_refused(&backend, &mut waiting).await;
    let restarted = restart_with(&ensemble, &relay, LOW_LIMIT).await;
    is_refused(&backend, &mut waiting).await;
    assert_eq!(restarted.znodes("a").await.len(), 2);
}

/// The address leads to another server between the client's check and its reconnect, as a load balancer's can.
pub(crate) async fn an_unexpected_renegotiation_ends_the_lease() {
    let ensemble = mixed_ensemble().await;
    let relay = Relay::to(ensemble.servers[0].address()).await.unwrap();
    let backend = backend([relay.address()]);
    let mut held = claim("a");
    acquires(&backend, &mut held).await;
    relay.set(Direction::ToClient, Flow::Hold);
    relay.reset();
    // The second session of this client is the check.
    soon(async { while !four_letter_word(&ensemble.servers[0], "dump").await.contains("Global Sessions(3)") {} }).await;
    relay.point_to(ensemble.servers[1].address());
    // The session ends before this watch can be armed.
    tokio::join!(soon(backend.watch(&held, Watching::Grant)), async { relay.heal() });
    assert_eq!(backend.extend(&held).await.unwrap(), Extension::Lost);
    assert_eq!(ensemble.znodes("a").await.len(), 1, "the znode was deleted before its holder was notified");
}

pub(crate) async fn reads_are_retried_until_the_callers_timeout() {
    let ensemble = Ensemble::start().await;
    let client = LockClient::builder(ensemble.backend()).op_timeout(Duration::from_secs(30)).build();
    let lock = client.lock("a");
    let guard = lock.acquire().await.unwrap();
    ensemble.servers[0].stop().unwrap();
    let resume = async {
        sleep(Duration::from_secs(6)).await;
        ensemble.servers[0].continue_().unwrap();
    };
    let (holder, listed, ()) = tokio::join!(lock.inspect(), client.list(""), resume);
    assert_eq!(holder.unwrap().unwrap().token, Some(guard.token()));
    assert_eq!(listed.unwrap().len(), 1);
    guard.extend(LONG).await.unwrap();
}

pub(crate) async fn one_unresponsive_server_of_two_fails_no_client() {
    let ensemble = Ensemble::start().await;
    let address = ensemble.servers[0].address();
    let hung = Relay::to(address).await.unwrap();
    hung.black_hole();
    let run = async |number: u32| {
        let client = LockClient::new(backend([hung.address(), address]));
        assert!(refusal(client.preflight().await.unwrap()).is_none());
        client.lock(number.to_string()).try_acquire().await.unwrap().unwrap().release().await.unwrap();
    };
    join_all((0..12).map(run)).await;
}
