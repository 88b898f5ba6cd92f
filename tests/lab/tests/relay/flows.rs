//! Traffic that is delayed, held or dropped in one direction.
use std::time::Duration;

use lock_lab::Direction::{ToClient, ToServer};
use lock_lab::Flow;
use tokio::io::AsyncWriteExt;
use tokio::time::Instant;

use crate::support::{Client, ManualServer, Stream, relay, with_timeout};

#[tokio::test]
async fn delayed_bytes_are_late_and_in_order() {
    let late = Duration::from_millis(300);
    let relay = relay().await;
    let mut client = Client::connect(&relay).await;
    client.send("at once").await;
    client.assert_receives("at once").await;
    relay.set(ToServer, Flow::Delay(late));
    let sent = Instant::now();
    client.send("first, ").await;
    with_timeout(relay.until(|counts| counts.to_server.chunks == 2)).await;
    client.send("second").await;
    client.assert_receives("first, second").await;
    assert!(sent.elapsed() >= late);
    relay.set(ToClient, Flow::Delay(late));
    let sent = Instant::now();
    client.send("both ways").await;
    client.assert_receives("both ways").await;
    assert!(sent.elapsed() >= 2 * late);
}

#[tokio::test]
async fn a_delay_does_not_limit_the_throughput() {
    let late = Duration::from_secs(2);
    let relay = relay().await;
    relay.set(ToServer, Flow::Delay(late));
    let mut client = Client::connect(&relay).await;
    let sent = Instant::now();
    for number in 100..200_u64 {
        client.send(&number.to_string()).await;
        with_timeout(relay.until(|counts| counts.to_server.chunks == number - 99)).await;
    }
    client.assert_receives(&(100..200).map(|number| number.to_string()).collect::<String>()).await;
    // One after another they would take 100 times as long.
    assert!(sent.elapsed() < 50 * late);
}

#[tokio::test]
async fn delayed_bytes_arrive_at_once_when_the_delay_is_taken_back() {
    let relay = relay().await;
    relay.set(ToServer, Flow::Delay(Duration::from_secs(3600)));
    let mut client = Client::connect(&relay).await;
    client.send("waits").await;
    with_timeout(relay.until(|counts| counts.to_server.bytes == 5)).await;
    relay.set(ToServer, Flow::Pass);
    client.assert_receives("waits").await;
}

#[tokio::test]
async fn swallowed_replies_are_lost_and_later_ones_are_not() {
    let relay = relay().await;
    let mut client = Client::connect(&relay).await;
    relay.set(ToClient, Flow::Swallow);
    client.send("lost").await;
    let counts = with_timeout(relay.until(|counts| counts.to_client.swallowed == 4)).await;
    assert_eq!((counts.to_server.delivered, counts.to_client.delivered), (4, 0));
    relay.set(ToClient, Flow::Pass);
    client.send("found").await;
    client.assert_receives("found").await;
}

#[tokio::test]
async fn swallowed_requests_never_reach_the_server() {
    let (server, relay) = ManualServer::new().await;
    let mut client = Client::connect(&relay).await;
    let mut served = server.accept().await;
    relay.set(ToServer, Flow::Swallow);
    client.send("lost").await;
    with_timeout(relay.until(|counts| counts.to_server.swallowed == 4)).await;
    served.send("unasked").await;
    client.assert_receives("unasked").await;
    relay.set(ToServer, Flow::Pass);
    client.send("found").await;
    served.assert_receives("found").await;
}

#[tokio::test]
async fn a_closing_is_held_and_not_swallowed() {
    let (server, relay) = ManualServer::new().await;
    let mut client = Client::connect(&relay).await;
    let mut served = server.accept().await;
    relay.set(ToServer, Flow::Swallow);
    client.send("lost").await;
    client.shutdown().await;
    with_timeout(relay.until(|counts| counts.to_server.swallowed == 4)).await;
    served.send("still there?").await;
    client.assert_receives("still there?").await;
    served.assert_nothing_received();
    relay.set(ToServer, Flow::Pass);
    served.assert_eof().await;
}

#[tokio::test]
async fn held_bytes_come_in_order_when_they_are_let_go() {
    let (server, relay) = ManualServer::new().await;
    let mut client = Client::connect(&relay).await;
    let mut served = server.accept().await;
    relay.set(ToServer, Flow::Hold);
    for chunk in 1..=3 {
        client.send(&chunk.to_string()).await;
        with_timeout(relay.until(|counts| counts.to_server.chunks == chunk)).await;
    }
    // The other direction is independent.
    served.send("go on").await;
    client.assert_receives("go on").await;
    served.assert_nothing_received();
    // The bytes of a client that has left are held too.
    drop(client);
    relay.set(ToServer, Flow::Pass);
    served.assert_receives("123").await;
    served.assert_eof().await;
}

#[tokio::test]
async fn held_bytes_may_still_be_thrown_away() {
    let relay = relay().await;
    let mut client = Client::connect(&relay).await;
    relay.set(ToServer, Flow::Hold);
    client.send("held").await;
    with_timeout(relay.until(|counts| counts.to_server.bytes == 4)).await;
    relay.set(ToServer, Flow::Swallow);
    with_timeout(relay.until(|counts| counts.to_server.swallowed == 4)).await;
    relay.set(ToServer, Flow::Pass);
    client.send("sent").await;
    client.assert_receives("sent").await;
}

/// The flow keeps changing during a large transfer. No bytes may be lost, duplicated or reordered.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changing_flows_leave_a_stream_as_it_is() {
    const LENGTH: usize = 4 << 20;
    let relay = relay().await;
    let (mut from, mut to) = Client::connect(&relay).await.0.into_split();
    let sending = tokio::spawn(async move {
        for at in (0..LENGTH).step_by(1 << 12) {
            to.write_all(Stream::piece(at, 1 << 12)).await.unwrap();
        }
        to.shutdown().await.unwrap();
    });
    let receiving = tokio::spawn(async move {
        let mut received = Stream::default();
        while received.read_and_verify(&mut from).await {}
        received.length
    });
    for round in 0..100_u64 {
        let flow = [Flow::Hold, Flow::Delay(Duration::from_millis(round % 7)), Flow::Pass][round as usize % 3];
        relay.set(if round % 2 == 0 { ToServer } else { ToClient }, flow);
        if round % 10 == 9 {
            relay.black_hole();
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
        if round % 10 == 9 {
            relay.heal();
        }
    }
    relay.heal();
    with_timeout(sending).await.unwrap();
    assert_eq!(with_timeout(receiving).await.unwrap(), LENGTH);
}
