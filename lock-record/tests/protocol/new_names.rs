//! Stores that create a record together with its holder, as MySQL does.
use std::time::Duration;

use lock_conformance::Network;
use lock_core::{Attempt, Backend, Claim, Grant, Release};
use lock_record::{RecordBackend, TokenSource};
use tokio::time::{Instant, sleep, timeout};

use crate::store::{LATENCY, MemoryStore, SECOND, Server};

const TTL: Duration = Duration::from_secs(60);

fn server() -> Server {
    let mut server = Server::new(TokenSource::Clock);
    server.properties.creates_with_holders = true;
    server.can_skip_read = true;
    server
}

/// Returns the grant, if there is one, and the number of round trips.
async fn acquire(backend: &RecordBackend<MemoryStore>, name: &str, ttl: Duration) -> (Option<Grant>, u128) {
    let started = Instant::now();
    let attempt = backend.try_acquire(&Claim::new(name.parse().unwrap(), ttl)).await.unwrap();
    let grant = if let Attempt::Granted(grant) = attempt { Some(grant) } else { None };
    (grant, started.elapsed().as_millis() / (LATENCY * 2).as_millis())
}

#[tokio::test(start_paused = true)]
async fn a_client_reads_once_a_second_while_its_names_are_new() {
    let backend = server().backend();
    assert!(matches!(acquire(&backend, "a", TTL).await, (Some(_), 2)));
    assert!(matches!(acquire(&backend, "b", TTL).await, (Some(_), 1)));
    sleep(SECOND).await;
    assert!(matches!(acquire(&backend, "c", TTL).await, (Some(_), 2)));
}

#[tokio::test(start_paused = true)]
async fn after_a_wrong_guess_a_client_reads_again() {
    let server = server();
    let other = server.backend();
    acquire(&other, "taken", TTL).await;
    acquire(&other, "also taken", TTL).await;
    let backend = server.backend();
    acquire(&backend, "a", TTL).await;
    assert!(matches!(acquire(&backend, "taken", TTL).await, (None, 2)));
    assert!(matches!(acquire(&backend, "also taken", TTL).await, (None, 1)));
}

/// The first write hangs on a dead connection, or takes effect without a response.
#[tokio::test(start_paused = true)]
async fn a_creation_without_a_read_does_not_wait_for_the_request_timeout() {
    for fault in [Network::Forgotten, Network::Slow(TTL)] {
        let server = server();
        let (backend, set_network) = server.link();
        acquire(&backend, "a", TTL).await;
        set_network(fault);
        let claim = Claim::new("b".parse().unwrap(), TTL);
        let (attempt, ()) = tokio::join!(timeout(SECOND * 2, backend.try_acquire(&claim)), async {
            sleep(SECOND / 2).await;
            // A forgotten connection's request is delivered only after the release below.
            if fault != Network::Forgotten {
                set_network(Network::Healthy);
            }
        });
        assert!(matches!(attempt, Ok(Ok(Attempt::Granted(_)))), "{fault:?}: {attempt:?}");
        assert!(matches!(acquire(&server.backend(), "b", TTL).await, (None, _)), "{fault:?}");

        assert_eq!(backend.release(&claim).await.unwrap(), Release::Released);
        set_network(Network::Healthy);
        sleep(SECOND).await;
        assert!(matches!(acquire(&server.backend(), "b", TTL).await, (Some(_), _)), "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_guess_never_takes_much_of_a_ttl() {
    let backend = server().backend();
    acquire(&backend, "a", TTL).await;
    for ttl in [SECOND / 10, SECOND, TTL] {
        let (grant, _) = acquire(&backend, &format!("{ttl:?}"), ttl).await;
        assert!(grant.unwrap().ttl >= ttl * 95 / 100, "{ttl:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_grant_lasts_for_its_ttl_although_the_clients_clock_stood_still_before() {
    let server = server();
    let backend = server.backend();
    acquire(&backend, "a", TTL).await;
    server.state.send_modify(|state| state.unnoticed_time = TTL / 2);
    let requested_at = Instant::now();
    let (grant, _) = acquire(&backend, "b", TTL).await;
    tokio::time::sleep_until(requested_at + grant.unwrap().ttl).await;
    assert!(matches!(acquire(&server.backend(), "b", TTL).await, (None, _)));
}
