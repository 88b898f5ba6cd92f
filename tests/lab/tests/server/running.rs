//! A server that is started, stopped, killed and restarted.
use std::fs;

use lock_lab::{Data, Direction, Flow, REDIS, REDIS_DURABLE, Relay, Server, Setup, redis};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use crate::support::{Connection, NIL, ProcessWatcher, SH, assert_response};

pub(crate) async fn a_started_server_responds_and_has_its_own_directory() {
    let server = Server::start(redis).await.unwrap();
    let other = Server::start(redis).await.unwrap();
    assert_response(&server, "SET k v", "+OK\r\n").await;
    assert_response(&server, "GET k", "$1\r\nv\r\n").await;
    assert_response(&other, "GET k", NIL).await;
    let directory = server.directory();
    let path = directory.to_str().unwrap();
    assert_response(&server, "CONFIG GET dir", &format!("*2\r\n$3\r\ndir\r\n${}\r\n{path}\r\n", path.len())).await;
    assert!(server.output().unwrap().contains("Ready to accept connections"));
    drop(server);
    assert!(!directory.exists());
    assert!(other.directory().exists());
}

pub(crate) async fn a_stopped_server_accepts_and_responds_once_it_is_continued() {
    let server = Server::start(redis).await.unwrap();
    for _ in 0..3 {
        server.stop().unwrap();
        // Stopping is idempotent.
        server.stop().unwrap();
        let mut connection = Connection::to(&server).await;
        connection.send("PING").await;
        assert!(connection.0.try_read(&mut [0]).is_err(), "a stopped server has responded");
        server.continue_().unwrap();
        connection.assert_receives("+PONG\r\n").await;
    }
}

pub(crate) async fn a_stopped_server_can_be_killed() {
    let server = Server::start(redis).await.unwrap();
    server.stop().unwrap();
    server.kill().unwrap();
    server.restart(Data::Kept).await.unwrap();
    assert_response(&server, "PING", "+PONG\r\n").await;
}

pub(crate) async fn a_killed_server_comes_back_with_its_data() {
    let server = Server::start(|port| redis(port).with_args(REDIS_DURABLE)).await.unwrap();
    let address = server.address();
    assert_response(&server, "SET k v", "+OK\r\n").await;
    server.kill().unwrap();
    assert!(TcpStream::connect(address).await.is_err(), "a killed server has accepted a connection");
    server.restart(Data::Kept).await.unwrap();
    assert_eq!(server.address(), address);
    assert_response(&server, "GET k", "$1\r\nv\r\n").await;
}

pub(crate) async fn a_server_that_still_loads_its_data_is_not_ready() {
    // Loading takes 2 s, during which the server serves its clients after every 1024 commands of the file.
    let slowly = ["--key-load-delay", "1000"];
    let server = Server::start(|port| redis(port).with_args(REDIS_DURABLE).with_args(slowly)).await.unwrap();
    assert_response(&server, r#"EVAL "for key = 1, 2000 do redis.call('SET', key, 'v') end" 0"#, NIL).await;
    server.restart(Data::Kept).await.unwrap();
    assert_response(&server, "DBSIZE", ":2000\r\n").await;
}

pub(crate) async fn a_killed_server_comes_back_without_its_data() {
    let server = Server::start(|port| redis(port).with_args(REDIS_DURABLE)).await.unwrap();
    assert_response(&server, "SET k v", "+OK\r\n").await;
    server.kill().unwrap();
    server.restart(Data::Lost).await.unwrap();
    assert_response(&server, "GET k", NIL).await;
}

pub(crate) async fn a_server_without_persistence_comes_back_empty() {
    let server = Server::start(redis).await.unwrap();
    assert_response(&server, "SET k v", "+OK\r\n").await;
    server.restart(Data::Kept).await.unwrap();
    assert_response(&server, "GET k", NIL).await;
}

pub(crate) async fn a_running_server_is_restarted() {
    let server = Server::start(redis).await.unwrap();
    let before = ProcessWatcher::new(server.process_id());
    let mut connection = Connection::to(&server).await;
    server.restart(Data::Kept).await.unwrap();
    before.assert_exits();
    // A server that is killed closes its connections.
    assert_eq!(connection.0.read(&mut [0]).await.unwrap_or(0), 0);
    assert_response(&server, "PING", "+PONG\r\n").await;
}

pub(crate) async fn the_files_of_a_setup_are_there_at_each_start() {
    let server = Server::start(|port| {
        let configuration = format!("port {}\nbind 127.0.0.1\nsave \"\"\ndatabases 17\n", port.number());
        Setup::new(REDIS, port).with_args(["etc/redis.conf"]).with_file("etc/redis.conf", configuration)
    })
    .await
    .unwrap();
    for data in [Data::Kept, Data::Lost] {
        assert_response(&server, "CONFIG GET databases", "*2\r\n$9\r\ndatabases\r\n$2\r\n17\r\n").await;
        fs::write(server.directory().join("something"), "").unwrap();
        server.restart(data).await.unwrap();
        assert_eq!(server.directory().join("something").exists(), data == Data::Kept);
    }
    assert_response(&server, "CONFIG GET databases", "*2\r\n$9\r\ndatabases\r\n$2\r\n17\r\n").await;
}

pub(crate) async fn servers_that_know_each_other_are_started_together() {
    let [primary, replica] = Server::start_together(|[first, second]| {
        let of_first = ["--replicaof".to_owned(), "127.0.0.1".to_owned(), first.number().to_string()];
        [redis(first), redis(second).with_args(of_first)]
    })
    .await
    .unwrap();
    let mut connection = Connection::to(&primary).await;
    connection.send("SET k v").await;
    connection.assert_receives("+OK\r\n").await;
    // Wait without a timeout, because the replica tries to connect only once per second.
    connection.send("WAIT 1 0").await;
    connection.assert_receives(":1\r\n").await;
    assert_response(&replica, "GET k", "$1\r\nv\r\n").await;
}

pub(crate) async fn none_of_several_is_waited_for_when_one_has_ended() {
    let never_ready = |port| Setup::new(SH, port).with_args(["-c", "exec sleep 1000"]);
    let ends = |port| Setup::new(SH, port).with_args(["-c", "echo no >&2; exit 3"]);
    let error = Server::start_together(|[first, second]| [never_ready(first), ends(second)]).await.unwrap_err();
    assert_eq!(error.to_string(), "sh exited before it was ready (exit status: 3); last output:\n  no");
}

pub(crate) async fn a_server_behind_a_relay_responds() {
    let server = Server::start(redis).await.unwrap();
    let relay = Relay::to(server.address()).await.unwrap();
    let mut connection = Connection(TcpStream::connect(relay.address()).await.unwrap());
    relay.set(Direction::ToClient, Flow::Swallow);
    connection.send("SET k v").await;
    relay.until(|counts| counts.to_client.swallowed == 5).await;
    relay.heal();
    connection.send("GET k").await;
    connection.assert_receives("$1\r\nv\r\n").await;
}

pub(crate) async fn a_server_that_was_not_given_a_clock_is_known_to_ignore_it() {
    let clocks = lock_lab::WallClocks::new(2).unwrap();
    let server = Server::start(|port| clocks.for_server(redis(port), 0)).await.unwrap();
    assert_eq!([0, 1, 2].map(|number| clocks.is_ignored_by(&server, number)), [false, true, true]);
    server.kill().unwrap();
    assert!(!clocks.is_ignored_by(&server, 0));
}
