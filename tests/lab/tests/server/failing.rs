//! Ports that are taken, programs that are missing, servers that are never ready.
use std::cell::RefCell;
use std::time::Duration;

use lock_lab::{Data, Port, Probe, Program, Server, ServerError, Setup, redis};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket};

use crate::support::{Connection, ProcessWatcher, SH, assert_response};

/// Listens on a port despite its reservation, and responds like Redis.
fn fake_redis(port: &Port) -> tokio::task::JoinHandle<()> {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind(port.address()).unwrap();
    let listener = socket.listen(16).unwrap();
    tokio::spawn(async move {
        loop {
            let (mut client, _) = listener.accept().await.unwrap();
            let _ = client.write_all(b"+PONG\r\n").await;
        }
    })
}

pub(crate) async fn a_port_that_is_in_use_is_replaced_by_another() {
    let occupied = RefCell::new(Vec::new());
    let server = Server::start(|port| {
        if occupied.borrow().len() < 2 {
            occupied.borrow_mut().push((port.address(), fake_redis(&port)));
        }
        redis(port)
    })
    .await
    .unwrap();
    assert!(occupied.borrow().len() == 2 && occupied.borrow().iter().all(|(address, _)| *address != server.address()));
    assert_response(&server, "SET k v", "+OK\r\n").await;
}

pub(crate) async fn a_port_that_was_taken_while_the_server_was_down_is_an_error() {
    let reserved = RefCell::new(None);
    let server = Server::start(|port| {
        reserved.replace(Some(port.clone()));
        redis(port)
    })
    .await
    .unwrap();
    server.kill().unwrap();
    let fake_redis = fake_redis(&reserved.take().unwrap());
    let error = server.restart(Data::Kept).await.unwrap_err();
    let port = server.address().port();
    assert!(matches!(error, ServerError::PortTaken { port: taken, .. } if taken == port), "{error}");
    fake_redis.abort();
    assert!(fake_redis.await.unwrap_err().is_cancelled());
    server.restart(Data::Kept).await.unwrap();
    assert_response(&server, "PING", "+PONG\r\n").await;
}

pub(crate) async fn the_port_of_a_server_that_is_down_is_not_given_away() {
    let server = Server::start(redis).await.unwrap();
    server.kill().unwrap();
    // Only a socket that requests this port by number and sets `SO_REUSEADDR` can bind it.
    let unshared = TcpSocket::new_v4().unwrap().bind(server.address()).unwrap_err();
    assert_eq!(unshared.kind(), std::io::ErrorKind::AddrInUse);
    let mut others = Vec::new();
    for _ in 0..200 {
        others.push(TcpListener::bind("127.0.0.1:0").await.unwrap());
        assert_ne!(others.last().unwrap().local_addr().unwrap(), server.address());
    }
    server.restart(Data::Kept).await.unwrap();
    assert_response(&server, "PING", "+PONG\r\n").await;
}

pub(crate) async fn a_missing_program_is_an_error_that_names_its_package() {
    let absent = Program { name: "no-such-server", package: "no-such-package" };
    let error = Server::start(|port| Setup::new(absent, port)).await.unwrap_err();
    let expected = "no-such-server is not installed; on Debian run as root: apt-get install no-such-package";
    assert_eq!(error.to_string(), expected);
}

pub(crate) async fn a_server_that_ends_at_once_is_an_error_that_shows_what_it_said() {
    let error = Server::start(|port| redis(port).with_args(["--no-such-option", "1"])).await.unwrap_err().to_string();
    assert!(error.starts_with("redis-server exited before it was ready (exit status: 1); "), "{error}");
    assert!(error.contains("no-such-option"), "{error}");
}

pub(crate) async fn a_server_that_is_never_ready_is_an_error_that_shows_what_it_said() {
    let second = Duration::from_secs(1);
    let script = "i=0; while [ $i -lt 100 ]; do i=$((i+1)); echo line $i >&2; done; exec sleep 1000";
    let never_listens = |port| Setup::new(SH, port).with_args(["-c", script]).with_patience(second);
    let error = Server::start(never_listens).await.unwrap_err().to_string();
    assert!(error.starts_with("sh was not ready after 1s: it does not listen on port "), "{error}");
    assert!(error.contains("; last output:\n  line 81\n") && error.ends_with("\n  line 100"), "{error}");

    let fails_probe =
        |port| redis(port).with_probe(Probe::new("PING\r\nQUIT\r\n", "another answer")).with_patience(second);
    let error = Server::start(fails_probe).await.unwrap_err().to_string();
    assert!(
        error.starts_with("redis-server was not ready after 1s: it does not respond as expected on port "),
        "{error}"
    );
}

pub(crate) async fn a_server_that_has_ended_can_be_neither_stopped_nor_continued() {
    let server = Server::start(redis).await.unwrap();
    server.kill().unwrap();
    server.kill().unwrap();
    for result in [server.stop(), server.continue_()] {
        assert!(matches!(result, Err(ServerError::NotRunning { .. })), "{result:?}");
    }
    server.restart(Data::Kept).await.unwrap();
    let mut connection = Connection::to(&server).await;
    connection.send("SHUTDOWN NOSAVE").await;
    // The server closes the connection when it exits.
    let _ = connection.0.read(&mut [0]).await;
    ProcessWatcher::new(server.process_id()).assert_exits();
    for result in [server.stop(), server.continue_()] {
        assert!(matches!(result, Err(ServerError::NotRunning { .. })), "{result:?}");
    }
}
