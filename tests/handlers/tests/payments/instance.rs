//! One process of the service, and the requests to it.
use std::io;
use std::net::SocketAddr;

use lock_lab::{Probe, Program, Server, ServerError, Setup};
use lock_matrix::until;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const PROGRAM: Program = Program { name: env!("CARGO_BIN_EXE_payment-server"), package: "lock-handlers" };

/// The methods of the handler and of the shutdown.
pub(crate) type Pattern = [&'static str; 2];

pub(crate) struct Instance(Server);

impl Instance {
    pub(crate) async fn start(lock_url: &str, database_url: &str, pattern: Pattern) -> Self {
        let server = Server::start(|port| {
            let address = port.address().to_string();
            let setup = Setup::new(PROGRAM, port).with_probe(Probe::new("GET / HTTP/1.0\r\n\r\n", "404"));
            setup.with_args([&address, lock_url, database_url]).with_args(pattern)
        });
        Self(server.await.unwrap())
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.0.address()
    }

    /// Sends SIGTERM, and checks that the process releases all its locks and exits.
    pub(crate) async fn terminate(&self) {
        kill(Pid::from_raw(self.0.process_id().cast_signed()), Signal::SIGTERM).unwrap();
        until(async || matches!(self.0.continue_(), Err(ServerError::NotRunning { .. }))).await;
        assert_eq!(self.0.output().unwrap(), "unreleased: []\n");
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Payment {
    pub(crate) order: i32,
    pub(crate) request: i32,
    pub(crate) has_key: bool,
    pub(crate) commit_millis: i32,
}

impl Payment {
    /// Returns the body of a successful response. Dropping the future closes the connection.
    pub(crate) async fn send(self, address: SocketAddr) -> io::Result<String> {
        let Self { order, request, has_key, commit_millis } = self;
        let head = format!("POST /{order}/{request}/{has_key}/{commit_millis} HTTP/1.1\r\nConnection: close\r\n\r\n");
        let mut stream = TcpStream::connect(address).await?;
        stream.write_all(head.as_bytes()).await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await?;
        match response.split_once("\r\n\r\n") {
            Some((head, body)) if head.starts_with("HTTP/1.1 200") => Ok(body.to_owned()),
            _ => Err(io::Error::other(response)),
        }
    }
}
