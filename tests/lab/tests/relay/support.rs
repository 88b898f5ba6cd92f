//! Test servers and their clients.
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;

use lock_lab::Relay;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

/// Longer than anything takes on a busy machine, unless it is broken.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// Starts a server that sends `name` and then echoes its input. It closes a connection when the client does.
pub(crate) async fn echo(name: &'static str) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        loop {
            let (mut client, _) = listener.accept().await.unwrap();
            tokio::spawn(async move {
                let (mut from, mut to) = client.split();
                to.write_all(name.as_bytes()).await?;
                tokio::io::copy(&mut from, &mut to).await?;
                to.shutdown().await
            });
        }
    });
    address
}

pub(crate) async fn relay() -> Relay {
    Relay::to(echo("").await).await.unwrap()
}

/// A server whose connections the test itself accepts and drives.
pub(crate) struct ManualServer(pub(crate) TcpListener);

impl ManualServer {
    pub(crate) async fn new() -> (Self, Relay) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let relay = Relay::to(listener.local_addr().unwrap()).await.unwrap();
        (Self(listener), relay)
    }

    pub(crate) async fn accept(&self) -> Client {
        Client(with_timeout(self.0.accept()).await.unwrap().0)
    }
}

/// One side of a connection.
pub(crate) struct Client(pub(crate) TcpStream);

impl Client {
    pub(crate) async fn connect(relay: &Relay) -> Self {
        Self(with_timeout(TcpStream::connect(relay.address())).await.unwrap())
    }

    pub(crate) async fn send(&mut self, text: &str) {
        with_timeout(self.0.write_all(text.as_bytes())).await.unwrap();
    }

    pub(crate) async fn assert_receives(&mut self, text: &str) {
        let mut received = vec![0; text.len()];
        with_timeout(self.0.read_exact(&mut received)).await.unwrap();
        assert_eq!(String::from_utf8(received).unwrap(), text);
    }

    pub(crate) async fn shutdown(&mut self) {
        with_timeout(self.0.shutdown()).await.unwrap();
    }

    pub(crate) async fn assert_eof(&mut self) {
        assert_eq!(with_timeout(self.0.read(&mut [0])).await.unwrap(), 0);
    }

    pub(crate) async fn assert_reset(&mut self) {
        assert_eq!(with_timeout(self.0.read(&mut [0])).await.unwrap_err().kind(), ErrorKind::ConnectionReset);
    }

    /// Asserts that neither data nor an EOF has arrived so far.
    pub(crate) fn assert_nothing_received(&self) {
        assert_eq!(self.0.try_read(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);
    }
}

/// A long stream in which each byte is a function of its offset. `length` counts the bytes received.
#[derive(Default)]
pub(crate) struct Stream {
    pub(crate) length: usize,
}

impl Stream {
    /// How many different pieces there are of one length.
    const PERIOD: usize = 251;

    pub(crate) fn piece(at: usize, length: usize) -> &'static [u8] {
        static BYTES: LazyLock<Vec<u8>> =
            LazyLock::new(|| (0..1 << 17).map(|at| (at % Stream::PERIOD) as u8).collect());
        &BYTES[at % Self::PERIOD..][..length]
    }

    /// Reads and verifies the next bytes. Returns `false` at the end of the stream.
    pub(crate) async fn read_and_verify(&mut self, from: &mut (impl AsyncRead + Unpin)) -> bool {
        let mut buffer = vec![0; 1 << 16];
        let length = with_timeout(from.read(&mut buffer)).await.unwrap();
        assert!(buffer[..length] == *Self::piece(self.length, length), "other bytes after {}", self.length);
        self.length += length;
        length > 0
    }
}

/// Awaits a future, and panics after [`TIMEOUT`].
#[track_caller]
pub(crate) fn with_timeout<T>(what: impl Future<Output = T>) -> impl Future<Output = T> {
    let at = std::panic::Location::caller();
    async move { timeout(TIMEOUT, what).await.unwrap_or_else(|_| panic!("{at}: not within {TIMEOUT:?}")) }
}
