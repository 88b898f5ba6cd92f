//! Clients of a deployment.
use std::net::SocketAddr;
use std::time::Duration;

use lock_config::LockConfig;
use lock_core::{ErrorKind, LockClient};
use lock_lab::Server;
use lock_matrix::{Deployment, Kind};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{Done, Locks, done};

/// Runs `lockctl run` with these URL options and flags, and a command that prints "ran".
pub(crate) async fn run_on(service: &Deployment, options: &str, flags: &[&str]) -> Done {
    done(&mut Locks::at(service.url_with(options)).run("a", flags, "echo ran")).await
}

/// Connects with the configuration fields in `fields`.
pub(crate) async fn connect_to(service: &Deployment, mut fields: Value) -> LockClient {
    fields["url"] = service.url().into();
    serde_json::from_value::<LockConfig>(fields).unwrap().connect().await.unwrap()
}

/// Sends a command to a Redis server as its operator, and returns the response, which must not be an error.
pub(crate) async fn redis_command(server: &Server, command: &str) -> String {
    let mut connection = TcpStream::connect(server.address()).await.unwrap();
    connection.write_all(format!("{command}\r\nQUIT\r\n").as_bytes()).await.unwrap();
    let mut response = String::new();
    connection.read_to_string(&mut response).await.unwrap();
    assert!(response.starts_with(['+', ':', '$']), "{command}: {response}");
    response
}

/// Forwards each connection to `target`, after holding it for `delay`.
pub(crate) async fn forward(listener: TcpListener, target: SocketAddr, delay: Duration) {
    let mut connections = JoinSet::new();
    while let Ok((mut client, _)) = listener.accept().await {
        connections.spawn(async move {
            sleep(delay).await;
            copy_bidirectional(&mut client, &mut TcpStream::connect(target).await?).await
        });
    }
}

#[track_caller]
pub(crate) fn assert_ran(done: &Done) {
    assert_eq!((done.status, done.stdout.as_str()), (Some(0), "ran\n"), "{done:?}");
}

#[track_caller]
pub(crate) fn assert_failed(done: &Done, status: i32, message: &str) {
    assert!(done.status == Some(status) && done.stderr.contains(message), "expected {status}, {message:?}: {done:?}");
}

/// Returns whether the backend can list a lock's waiters. Only file locks and S3 may lack that.
pub(crate) async fn lists_waiters(kind: Kind, url: &str) -> bool {
    let Err(error) = lock_config::connect(url).await.unwrap().lock("any").waiters().await else { return true };
    assert!(error.kind() == ErrorKind::Unsupported && matches!(kind, Kind::File | Kind::S3), "{error}");
    false
}
