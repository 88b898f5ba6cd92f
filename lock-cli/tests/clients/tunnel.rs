//! A proxy for HTTP and SOCKS5. It connects to one server on this host, whatever a client requests.
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

/// The user and the password for HTTP, as they stand in a URL and in a header.
pub(super) const USERINFO: &str = "me:s3cret%40";
const AUTHORIZATION: &str = "Basic bWU6czNjcmV0QA==";

pub(super) struct Tunnel {
    pub(super) address: SocketAddr,
    connections: Arc<AtomicUsize>,
}

impl Tunnel {
    pub(super) async fn to(server: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let tunnel = Self { address: listener.local_addr().unwrap(), connections: Arc::default() };
        let connections = Arc::clone(&tunnel.connections);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                connections.fetch_add(1, Ordering::Relaxed);
                tokio::spawn(serve(BufReader::new(client), server));
            }
        });
        tunnel
    }

    pub(super) fn url(&self) -> String {
        format!("http://{USERINFO}@{}", self.address)
    }

    /// Returns whether a client has connected since the last call.
    pub(super) fn was_used(&self) -> bool {
        self.connections.swap(0, Ordering::Relaxed) > 0
    }
}

async fn serve(mut client: BufReader<TcpStream>, server: SocketAddr) -> io::Result<()> {
    let is_socks5 = client.fill_buf().await?.first() == Some(&5);
    if is_socks5 {
        // Each of the two messages arrives whole: the methods, and the request.
        for response in [&[5, 0][..], &[5, 0, 0, 1, 0, 0, 0, 0, 0, 0]] {
            assert!(client.read(&mut [0; 512]).await? > 0);
            client.write_all(response).await?;
        }
    } else {
        let mut head = String::new();
        // The head ends with an empty line, which is only CRLF.
        while client.read_line(&mut head).await? > 2 {}
        if !head.starts_with("CONNECT ") || !head.contains(AUTHORIZATION) {
            return client.write_all(b"HTTP/1.1 407 X\r\nContent-Length: 0\r\n\r\n").await;
        }
        client.write_all(b"HTTP/1.1 200 X\r\n\r\n").await?;
    }
    copy_bidirectional(&mut client, &mut TcpStream::connect(server).await?).await.map(drop)
}
