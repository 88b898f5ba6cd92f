//! What a relay forwards when no fault is injected.
use std::time::Duration;

use lock_lab::Direction::{ToClient, ToServer};
use lock_lab::Relay;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::support::{Client, ManualServer, Stream, echo, relay, with_timeout};

#[tokio::test]
async fn what_is_sent_comes_through_and_is_counted() {
    let relay = relay().await;
    let mut client = Client::connect(&relay).await;
    client.send("one").await;
    client.assert_receives("one").await;
    client.send("and two").await;
    client.assert_receives("and two").await;
    let counts = with_timeout(relay.until(|counts| counts.to_client.delivered == 10)).await;
    assert_eq!((counts.connections, counts.open), (1, 1));
    for direction in [ToServer, ToClient] {
        let traffic = counts.traffic(direction);
        assert_eq!((traffic.bytes, traffic.chunks, traffic.delivered, traffic.swallowed), (10, 2, 10, 0));
    }
}

#[tokio::test]
async fn a_closing_is_passed_on_and_the_other_direction_stays_open() {
    let (server, relay) = ManualServer::new().await;
    let mut client = Client::connect(&relay).await;
    let mut served = server.accept().await;
    client.send("last words").await;
    client.shutdown().await;
    served.assert_receives("last words").await;
    served.assert_eof().await;
    served.send("an answer to them").await;
    client.assert_receives("an answer to them").await;
    assert_eq!(relay.counts().open, 1);
    served.shutdown().await;
    client.assert_eof().await;
    with_timeout(relay.until(|counts| counts.open == 0)).await;
}

#[tokio::test]
async fn a_reset_by_either_side_reaches_the_other() {
    let (server, relay) = ManualServer::new().await;
    let mut client = Client::connect(&relay).await;
    let mut served = server.accept().await;
    served.0.set_zero_linger().unwrap();
    drop(served.0);
    client.assert_reset().await;

    (client, served) = (Client::connect(&relay).await, server.accept().await);
    client.0.set_zero_linger().unwrap();
    drop(client.0);
    served.assert_reset().await;
    with_timeout(relay.until(|counts| counts.open == 0)).await;
}

#[tokio::test]
async fn a_server_that_sends_to_a_client_that_has_left_learns_of_it() {
    let (server, relay) = ManualServer::new().await;
    let mut client = Client::connect(&relay).await;
    let mut served = server.accept().await;
    client.shutdown().await;
    served.assert_eof().await;
    drop(client);
    with_timeout(async {
        while served.0.write_all(b"more").await.is_ok() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    })
    .await;
    with_timeout(relay.until(|counts| counts.open == 0)).await;
}

#[tokio::test]
async fn a_client_is_reset_when_nothing_listens_at_the_target() {
    let gone = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let relay = Relay::to(gone).await.unwrap();
    Client::connect(&relay).await.assert_reset().await;
}

#[tokio::test]
async fn much_comes_through_unchanged_while_the_receiver_is_slow() {
    // More than the relay and the system can buffer together.
    const LENGTH: usize = 64 << 20;
    let (server, relay) = ManualServer::new().await;
    let mut client = Client::connect(&relay).await;
    let mut served = server.accept().await;
    let sending = tokio::spawn(async move {
        for at in (0..LENGTH).step_by(1 << 16) {
            client.0.write_all(Stream::piece(at, 1 << 16)).await.unwrap();
        }
    });
    // The relay's buffer is bounded, so the sender eventually blocks.
    let mut kept = 0;
    loop {
        tokio::time::sleep(Duration::from_millis(50)).await;
        let bytes = relay.counts().to_server.bytes;
        if bytes == kept && bytes > 0 {
            break;
        }
        kept = bytes;
    }
    assert!(!sending.is_finished(), "{kept} bytes were read from the sender and never delivered");
    let mut received = Stream::default();
    while received.length < LENGTH {
        assert!(received.read_and_verify(&mut served.0).await, "the stream ended after {}", received.length);
    }
    sending.await.unwrap();
}

/// Imitates a DNS change: a name resolves to another server, and existing connections stay with the old one.
#[tokio::test]
async fn new_connections_go_to_another_server_and_present_ones_stay() {
    let relay = Relay::to(echo("old: ").await).await.unwrap();
    let mut existing = Client::connect(&relay).await;
    existing.assert_receives("old: ").await;
    relay.point_to(echo("new: ").await);
    let mut new = Client::connect(&relay).await;
    new.send("mine").await;
    new.assert_receives("new: mine").await;
    existing.send("mine").await;
    existing.assert_receives("mine").await;
    relay.heal();
    Client::connect(&relay).await.assert_receives("new: ").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_connections_come_through() {
    // Each of them needs four open files here, and a shell may allow only 1024.
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }).unwrap();
    let relay = relay().await;
    let mut clients = JoinSet::new();
    for number in 0..1000 {
        let address = relay.address();
        clients.spawn(async move {
            let mut client = Client(with_timeout(TcpStream::connect(address)).await.unwrap());
            for round in 0..3 {
                let text = format!("{number}/{round};");
                client.send(&text).await;
                client.assert_receives(&text).await;
            }
            client
        });
    }
    let clients = clients.join_all().await;
    let counts = relay.counts();
    assert_eq!((counts.connections, counts.open, counts.to_client.swallowed), (1000, 1000, 0));
    drop(clients);
    let counts = with_timeout(relay.until(|counts| counts.open == 0)).await;
    assert_eq!(counts.to_server, counts.to_client);
}
