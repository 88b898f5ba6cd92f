use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::sleep;

use crate::{Port, Probe, Program, Server, Setup};

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The Redis server.
pub const REDIS: Program = Program { name: "redis-server", package: "redis-server" };

/// Arguments that make [`redis()`] sync each write to disk before it responds. Without them, a restart loses all data.
pub const REDIS_DURABLE: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "always"];

/// Returns the setup for a Redis server without persistence. Arguments added later override the defaults.
pub fn redis(port: Port) -> Setup {
    let number = port.number().to_string();
    Setup::new(REDIS, port)
        .with_args(["--port", &number, "--bind", "127.0.0.1", "--save", "", "--appendonly", "no"])
        // A server that is still loading its data responds to PING with an error.
        .with_probe(Probe::new("PING\r\nQUIT\r\n", "+PONG"))
}

/// Sends an inline command other than `PING`, and returns the raw RESP2 response.
pub(crate) async fn command(server: &Server, command: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect(server.address()).await?;
    // The response to PING marks the end of the command's response.
    stream.write_all(format!("{command}\r\nPING\r\n").as_bytes()).await?;
    let mut response = Vec::new();
    loop {
        if let Some(before_pong) = response.strip_suffix(b"+PONG\r\n") {
            return Ok(String::from_utf8_lossy(before_pong).into_owned());
        }
        if stream.read_buf(&mut response).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

/// Repeats a command until `is_expected` accepts its response, and returns that response.
pub(crate) async fn wait_until(server: &Server, request: &str, is_expected: impl Fn(&str) -> bool) -> String {
    loop {
        match command(server, request).await {
            Ok(response) if is_expected(&response) => return response,
            _ => sleep(POLL_INTERVAL).await,
        }
    }
}

/// Waits until `count` replicas have synchronized with `primary` and sent it an acknowledgement.
pub(crate) async fn wait_for_replicas(primary: &Server, count: usize) {
    wait_until(primary, "INFO replication", |info| info.matches("state=online").count() >= count).await;
    // After a diskless synchronization, a replica receives writes only once it has sent an acknowledgement. Publish a
    // message to advance the replication offset, so that an acknowledgement shows up as a nonzero offset.
    command(primary, "PUBLISH replication test").await.ok();
    let is_acknowledged = |line: &&str| line.contains("state=online") && !line.contains("offset=0,");
    wait_until(primary, "INFO replication", |info| info.lines().filter(is_acknowledged).count() >= count).await;
}
