//! A connection, with or without TLS.
use std::net::SocketAddr;
use std::path::Path;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::{fmt, io};

use lock_core::{Error, ErrorKind, Result};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::error::{MAX_RESPONSE_MIB, io_error, response_too_large};
use crate::tls::{ServerCertificate, TlsClient, tls_failure};

trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// An open connection, to be handed to a client crate.
pub struct Stream {
    io: Box<dyn Io>,
    status: StreamStatus,
    addresses: Option<[SocketAddr; 2]>,
    /// Whether the stream is in plain text and has received nothing yet. If the server closes such a stream, the port
    /// may require TLS.
    may_need_tls: bool,
    has_response_limit: bool,
    received_since_write: usize,
}

/// Reports how a [`Stream`] ended.
///
/// A backend needs this to report TLS errors that occur after it has handed the stream to a client crate, because
/// client crates hide those errors. With TLS 1.3, for example, the rejection of a client certificate arrives only after
/// the handshake.
#[derive(Clone, Debug, Default)]
pub struct StreamStatus(Arc<Status>);

#[derive(Debug, Default)]
struct Status {
    has_received: AtomicBool,
    /// Set once the stream has ended. The value is the result of [`StreamStatus::failure`].
    end: OnceLock<Option<Error>>,
}

impl StreamStatus {
    /// Returns whether the server has sent any data.
    pub fn has_received(&self) -> bool {
        self.0.has_received.load(Ordering::Relaxed)
    }

    /// Returns whether the stream was dropped or has failed.
    pub fn is_closed(&self) -> bool {
        self.0.end.get().is_some()
    }

    /// Returns an error if TLS has failed, if a response was too large, or if the server may have closed the stream
    /// because it requires TLS.
    pub fn failure(&self) -> Option<Error> {
        self.0.end.get()?.clone()
    }

    fn record_data(&self) {
        self.0.has_received.store(true, Ordering::Relaxed);
    }

    /// Records how the stream has ended, unless that is already known.
    fn record_end(&self, failure: impl FnOnce() -> Option<Error>) {
        self.0.end.get_or_init(failure);
    }
}

impl Stream {
    fn new(io: Box<dyn Io>, addresses: Option<[SocketAddr; 2]>, may_need_tls: bool) -> Self {
        let status = StreamStatus::default();
        Self { io, status, addresses, may_need_tls, has_response_limit: false, received_since_write: 0 }
    }

    /// Connects to one address.
    ///
    /// # Errors
    ///
    /// `Denied` if TLS fails or the system forbids the connection, and `Unavailable` otherwise.
    pub async fn connect(address: SocketAddr, tls: Option<&TlsClient>) -> Result<Self> {
        let tcp = TcpStream::connect(address).await.map_err(io_error)?;
        // Nagle's algorithm would hold back a request until the previous one is acknowledged.
        tcp.set_nodelay(true).map_err(io_error)?;
        let addresses = tcp.local_addr().ok().map(|local| [local, address]);
        let io: Box<dyn Io> = match tls {
            Some(tls) => Box::new(tls.handshake(tcp).await?),
            None => Box::new(tcp),
        };
        Ok(Self::new(io, addresses, tls.is_none()))
    }

    /// Connects to a Unix socket.
    ///
    /// # Errors
    ///
    /// `Denied` if the system forbids the connection, `InvalidConfig` on Windows, and `Unavailable` otherwise.
    pub async fn connect_unix(path: &Path) -> Result<Self> {
        #[cfg(unix)]
        return match tokio::net::UnixStream::connect(path).await {
            Ok(socket) => Ok(Self::new(Box::new(socket), None, false)),
            Err(error) => Err(io_error(error)),
        };
        #[cfg(not(unix))]
        Err(Error::new(ErrorKind::InvalidConfig, format!("cannot use {}: Unix sockets require Unix", path.display())))
    }

    /// Makes the stream fail if more than [`MAX_RESPONSE_MIB`] arrive between two writes. A client crate buffers a
    /// whole response before the backend sees it, however long the server says that it is.
    #[must_use]
    pub fn with_response_limit(mut self) -> Self {
        self.has_response_limit = true;
        self
    }

    /// Starts TLS on an open connection, for a protocol that negotiates it in plain text.
    ///
    /// # Errors
    ///
    /// As for [`connect`](Self::connect).
    pub async fn start_tls(mut self, tls: &TlsClient) -> Result<(Self, Option<ServerCertificate>)> {
        let plain = std::mem::replace(&mut self.io, Box::new(tokio::io::empty()));
        let secured = tls.handshake(plain).await?;
        let certificate = TlsClient::server_certificate(&secured);
        self.io = Box::new(secured);
        self.may_need_tls = false;
        Ok((self, certificate))
    }

    /// Returns the local address and the server's address, in that order. Returns `None` for a Unix socket.
    pub fn addresses(&self) -> Option<[SocketAddr; 2]> {
        self.addresses
    }

    /// Returns a handle that outlives the stream.
    pub fn status(&self) -> StreamStatus {
        self.status.clone()
    }

    /// Passes on the result of a write. If the write has failed, first checks whether the server has sent a TLS alert
    /// that says why.
    fn finish_write<T>(self: Pin<&mut Self>, cx: &mut Context<'_>, result: io::Result<T>) -> Poll<io::Result<T>> {
        if result.is_err() {
            // Reading into an empty buffer consumes no data, but makes `poll_read` record the alert in the status.
            let _ = ready!(self.poll_read(cx, &mut ReadBuf::new(&mut [])));
        }
        Poll::Ready(result)
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.status.record_end(|| None);
    }
}

impl AsyncRead for Stream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.has_response_limit && self.received_since_write > MAX_RESPONSE_MIB << 20 {
            let error = response_too_large(ErrorKind::Unavailable, MAX_RESPONSE_MIB);
            self.status.record_end(|| Some(error.clone()));
            return Poll::Ready(Err(io::Error::other(error)));
        }
        let filled_before = buf.filled().len();
        let result = ready!(Pin::new(&mut self.io).poll_read(cx, buf));
        if buf.filled().len() > filled_before {
            self.received_since_write = self.received_since_write.saturating_add(buf.filled().len() - filled_before);
            self.may_need_tls = false;
            self.status.record_data();
        } else if self.may_need_tls {
            let message = "the server closed the connection without a response; check whether the port requires TLS";
            self.status.record_end(|| Some(Error::new(ErrorKind::Unavailable, message)));
        } else if let Err(error) = &result {
            self.status.record_end(|| tls_failure(error));
        }
        Poll::Ready(result)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let result = ready!(Pin::new(&mut self.io).poll_write(cx, buf));
        self.received_since_write = 0;
        self.finish_write(cx, result)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let result = ready!(Pin::new(&mut self.io).poll_flush(cx));
        self.finish_write(cx, result)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stream").field("status", &self.status).finish_non_exhaustive()
    }
}
