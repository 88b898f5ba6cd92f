//! Black holes, resets, refusals and cut replies.
use std::io::ErrorKind;
use std::time::Duration;

use tokio::net::TcpStream;

use crate::support::{Client, ManualServer, relay, with_timeout};

#[tokio::test]
async fn a_black_hole_forwards_nothing_and_delivers_everything_when_it_ends() {
    let (server, relay) = ManualServer::new().await;
    let mut first = Client::connect(&relay).await;
    let mut first_served = server.accept().await;
    let mut second = Client::connect(&relay).await;
    let mut second_served = server.accept().await;
    let third = Client::connect(&relay).await;
    let mut third_served = server.accept().await;
    relay.black_hole();
    first.send("request").await;
    second_served.send("reply").await;
    with_timeout(relay.until(|counts| counts.to_server.bytes == 7 && counts.to_client.bytes == 5)).await;
    drop(second_served);
    third.0.set_zero_linger().unwrap();
    drop(third);
    let mut late = Client::connect(&relay).await;
    late.send("hello").await;
    with_timeout(relay.until(|counts| counts.connections == 4)).await;
    // The kernel has seen all of these events. Give the relay time to forward one by mistake.
    tokio::time::sleep(Duration::from_millis(100)).await;
    [&first_served, &second, &third_served, &late].iter().for_each(|side| side.assert_nothing_received());
    assert_eq!(relay.counts().open, 4);

    relay.heal();
    first_served.assert_receives("request").await;
    second.assert_receives("reply").await;
    second.assert_eof().await;
    third_served.assert_reset().await;
    server.accept().await.assert_receives("hello").await;
}

#[tokio::test]
async fn a_client_that_came_and_left_in_a_black_hole_was_never_there() {
    let (server, relay) = ManualServer::new().await;
    relay.black_hole();
    let mut client = Client::connect(&relay).await;
    client.send("anybody?").await;
    with_timeout(relay.until(|counts| counts.open == 1)).await;
    drop(client);
    relay.heal();
    with_timeout(relay.until(|counts| counts.open == 0)).await;
    let mut next = Client::connect(&relay).await;
    next.send("me").await;
    server.accept().await.assert_receives("me").await;
    assert_eq!(relay.counts().to_server.bytes, 2);
}

#[tokio::test]
async fn a_reset_ends_every_present_connection_and_no_later_one() {
    let relay = relay().await;
    let mut existing = Vec::new();
    for _ in 0..10 {
        let mut client = Client::connect(&relay).await;
        client.send("here").await;
        client.assert_receives("here").await;
        existing.push(client);
    }
    // The relay may not have accepted this one yet.
    existing.push(Client::connect(&relay).await);
    relay.reset();
    let mut later = Client::connect(&relay).await;
    for client in &mut existing {
        client.assert_reset().await;
    }
    later.send("still here").await;
    later.assert_receives("still here").await;
    with_timeout(relay.until(|counts| (counts.connections, counts.open) == (12, 1))).await;
}

#[tokio::test]
async fn forgotten_connections_are_silent_and_new_ones_work() {
    let (server, relay) = ManualServer::new().await;
    let mut old = Client::connect(&relay).await;
    let mut old_served = server.accept().await;
    relay.forget();
    old.send("request").await;
    old_served.send("reply").await;
    with_timeout(relay.until(|counts| counts.to_server.bytes == 7 && counts.to_client.bytes == 5)).await;
    let mut new = Client::connect(&relay).await;
    let mut new_served = server.accept().await;
    new.send("hello").await;
    new_served.assert_receives("hello").await;
    [&old_served, &old].iter().for_each(|side| side.assert_nothing_received());
    // Now this one is old too.
    relay.forget();
    new.send("again").await;
    with_timeout(relay.until(|counts| counts.to_server.bytes == 17)).await;
    new_served.assert_nothing_received();
    relay.heal();
    old_served.assert_receives("request").await;
    old.assert_receives("reply").await;
    new_served.assert_receives("again").await;
}

#[tokio::test]
async fn what_a_black_hole_has_taken_is_lost_by_a_reset() {
    let (server, relay) = ManualServer::new().await;
    let mut client = Client::connect(&relay).await;
    let mut served = server.accept().await;
    relay.black_hole();
    client.send("lost").await;
    with_timeout(relay.until(|counts| counts.to_server.bytes == 4)).await;
    relay.reset();
    client.assert_reset().await;
    served.assert_reset().await;
    relay.heal();
    let mut client = Client::connect(&relay).await;
    client.send("found").await;
    server.accept().await.assert_receives("found").await;
}

#[tokio::test]
async fn new_connections_can_be_refused_and_then_accepted_again() {
    let relay = relay().await;
    let mut existing = Client::connect(&relay).await;
    existing.send("here").await;
    existing.assert_receives("here").await;
    for _ in 0..3 {
        relay.refuse();
        let refused = TcpStream::connect(relay.address()).await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
        relay.refuse();
        relay.heal();
        let mut new = Client::connect(&relay).await;
        new.send("back").await;
        new.assert_receives("back").await;
    }
    existing.send("all the time").await;
    existing.assert_receives("all the time").await;
}

#[tokio::test]
async fn a_reply_is_cut_in_the_middle_once() {
    let (server, relay) = ManualServer::new().await;
    relay.cut_reply_after(8);
    let mut client = Client::connect(&relay).await;
    let mut served = server.accept().await;
    served.send("first").await;
    client.assert_receives("first").await;
    served.send("second").await;
    client.assert_receives("sec").await;
    client.assert_reset().await;
    served.assert_reset().await;
    let mut client = Client::connect(&relay).await;
    let mut served = server.accept().await;
    served.send("all of this").await;
    client.assert_receives("all of this").await;
}

#[tokio::test]
async fn a_reply_is_cut_before_its_first_byte() {
    let relay = relay().await;
    let mut client = Client::connect(&relay).await;
    client.send("before").await;
    client.assert_receives("before").await;
    relay.cut_reply_after(0);
    client.send("after").await;
    client.assert_reset().await;
    assert_eq!(relay.counts().to_client.delivered, 6);
}
