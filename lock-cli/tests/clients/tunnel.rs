//! A proxy for HTTP and SOCKS5. It connects to one server on this host, whatever a client requests.
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// The user and the password for HTTP, as they stand in a URL and in a header.
pub(super) const USERINFO: &str = "me:s3cret%40";
const AUTHORIZATION: &str = "Basic bWU6czNjcmV0QA==";

/// The `HOST:PORT` of each `CONNECT` request.
type Targets = Arc<Mutex<Vec<String>>>;

pub(super) struct Tunnel {
    pub(super) address: SocketAddr,
    scheme: &'static str,
    connections: Arc<AtomicUsize>,
    targets: Targets,
}

impl Tunnel {
    pub(super) async fn to(server: SocketAddr) -> Self {
        Self::start(server, None).await
    }

    /// Starts an `https://` proxy.
    pub(super) async fn with_tls(server: SocketAddr, certificate: impl AsRef<Path>, key: impl AsRef<Path>) -> Self {
        let chain = vec![CertificateDer::from_pem_file(certificate).unwrap()];
        let builder = ServerConfig::builder_with_provider(default_provider().into());
        let builder = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let config = builder.with_single_cert(chain, PrivateKeyDer::from_pem_file(key).unwrap()).unwrap();
        Self::start(server, Some(Arc::new(config).into())).await
    }

    async fn start(server: SocketAddr, tls: Option<TlsAcceptor>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let scheme = if tls.is_some() { "https" } else { "http" };
        let tunnel = Self { address, scheme, connections: Arc::default(), targets: Targets::default() };
        let connections = Arc::clone(&tunnel.connections);
        let targets = Arc::clone(&tunnel.targets);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                connections.fetch_add(1, Ordering::Relaxed);
                let tls = tls.clone();
                let targets = Arc::clone(&targets);
                tokio::spawn(async move {
                    match tls {
                        Some(tls) => serve(tls.accept(client).await?, server, targets).await,
                        None => serve(client, server, targets).await,
                    }
                });
            }
        });
        tunnel
    }

    pub(super) fn url(&self) -> String {
        format!("{}://{USERINFO}@{}", self.scheme, self.address)
    }

    /// Returns the servers that clients have requested since the last call.
    pub(super) fn targets(&self) -> Vec<String> {
        let mut targets = std::mem::take(&mut *self.targets.lock().unwrap());
        targets.dedup();
        targets
    }

    /// Returns whether a client has connected since the last call.
    pub(super) fn was_used(&self) -> bool {
        self.connections.swap(0, Ordering::Relaxed) > 0
    }
}

async fn serve(client: impl AsyncRead + AsyncWrite + Unpin, server: SocketAddr, targets: Targets) -> io::Result<()> {
    let mut client = BufReader::new(client);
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
        targets.lock().unwrap().extend(head.split(' ').nth(1).map(str::to_owned));
        if !head.starts_with("CONNECT ") || !head.contains(AUTHORIZATION) {
            return client.write_all(b"HTTP/1.1 407 X\r\nContent-Length: 0\r\n\r\n").await;
        }
        client.write_all(b"HTTP/1.1 200 X\r\n\r\n").await?;
    }
    copy_bidirectional(&mut client, &mut TcpStream::connect(server).await?).await.map(drop)
}
