use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// How long a probe waits for a response. A ready server responds sooner. A server that does not respond in time is
/// probed again, until its startup timeout expires.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A TCP readiness check, such as a Redis `PING`, a ZooKeeper four-letter command or an HTTP `GET`.
///
/// Prefer a request after which the server closes the connection. Otherwise an unexpected response is detected only
/// when the probe times out, after 5 s.
#[derive(Clone, Debug)]
pub struct Probe {
    request: String,
    expected: String,
}

impl Probe {
    /// Creates a probe that sends `request` verbatim, including any line endings, and expects the response to contain
    /// `expected`.
    pub fn new(request: impl Into<String>, expected: impl Into<String>) -> Self {
        Self { request: request.into(), expected: expected.into() }
    }

    /// Returns `true` if the server at `address` sends the expected response within 5 s.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future closes the connection.
    pub async fn succeeds(&self, address: SocketAddr) -> bool {
        let Ok(result) = timeout(RESPONSE_TIMEOUT, self.exchange(address)).await else { return false };
        result.unwrap_or(false)
    }

    /// Sends the request, and returns whether the expected text arrives before the server closes the connection.
    async fn exchange(&self, address: SocketAddr) -> io::Result<bool> {
        let mut server = TcpStream::connect(address).await?;
        server.write_all(self.request.as_bytes()).await?;
        let mut response = Vec::new();
        while !String::from_utf8_lossy(&response).contains(&self.expected) {
            if server.read_buf(&mut response).await? == 0 {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// What the server does with the connection after its response.
    enum Then {
        Close,
        KeepOpen,
    }

    /// Returns whether a probe for "ready" succeeds against a server that sends `pieces` one by one.
    async fn succeeds_with(pieces: &'static [&str], then: Then) -> bool {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let serving = tokio::spawn(async move {
            let (mut client, _) = listener.accept().await.unwrap();
            client.read_exact(&mut [0; 5]).await.unwrap();
            for piece in pieces {
                client.write_all(piece.as_bytes()).await.unwrap();
                tokio::task::yield_now().await;
            }
            if matches!(then, Then::KeepOpen) {
                std::future::pending::<()>().await;
            }
        });
        let succeeds = Probe::new("well?", "ready").succeeds(address).await;
        serving.abort();
        succeeds
    }

    #[tokio::test]
    async fn a_response_may_arrive_in_pieces() {
        assert!(succeeds_with(&["HTTP/1.0 200\r\n\r\n", "it is re", "ady"], Then::KeepOpen).await);
    }

    #[tokio::test]
    async fn another_response_is_no_success() {
        assert!(!succeeds_with(&["still loading\r\n"], Then::Close).await);
    }

    #[tokio::test(start_paused = true)]
    async fn silence_is_no_success() {
        assert!(!succeeds_with(&["still loading\r\n"], Then::KeepOpen).await);
    }
}
