//! More calls than the backend runs concurrently, at a round trip of 70 ms.
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use lock_conformance::Network;
use lock_core::{Clock, LockClient};
use lock_record::TokenSource;
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use crate::store::{SECOND, Server};

const DISTANT: Network = Network::Slow(Duration::from_millis(69));

fn client() -> (LockClient, impl Fn(Network)) {
    let mut server = Server::new(TokenSource::Clock);
    server.properties.can_delete = false;
    let (backend, set_network) = server.link();
    set_network(DISTANT);
    (LockClient::builder(backend).clock(Clock::tokio()).on_runtime(Handle::current()).build(), set_network)
}

#[tokio::test(start_paused = true)]
async fn a_busy_client_recovers_from_a_stall() {
    // The capacity is 76 per second: 16 concurrent acquires of three requests each.
    const RATE: u32 = 60;
    let (client, set_network) = client();
    let mut orders = Vec::new();
    for (network, seconds) in [(DISTANT, 2), (Network::Silent, 20), (DISTANT, 25)] {
        set_network(network);
        for _ in 0..RATE * seconds {
            let lock = client.lock(orders.len().to_string()).wait(SECOND * 10);
            orders.push(tokio::spawn(async move { lock.await?.finish().await }));
            sleep(SECOND / RATE).await;
        }
    }
    for order in orders.split_off(RATE as usize * (22 + 10)) {
        order.await.unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn an_extension_overtakes_a_backlog_of_releases() {
    let (client, _set_network) = client();
    let ttl = SECOND * 3600;
    let guards = (0..300).map(|number| client.lock(number.to_string()).ttl(ttl).acquire());
    let mut guards = try_join_all(guards).await.unwrap();
    guards.truncate(1);
    sleep(SECOND / 100).await;
    timeout(SECOND / 2, guards[0].extend(ttl)).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_call_without_a_permit_in_time_is_not_sent() {
    let (client, _set_network) = client();
    let results = join_all((0..1500).map(async |number| client.lock(number.to_string()).inspect().await)).await;
    let errors = Vec::from_iter(results.into_iter().filter_map(Result::err));
    assert!(!errors.is_empty());
    assert!(errors.iter().all(|error| error.had_no_effect() && error.to_string().contains("overloaded")));
}
