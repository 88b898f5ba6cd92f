//! A TCP proxy in front of all servers of a deployment, which fails one request.
//!
//! Whatever a client writes in one piece counts as a request, so the steps of a handshake do too.
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use lock_matrix::{Access, Deployment};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// How long the response to a request is awaited before it is lost. Some messages have none.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);

/// What happens to a request before its connection is reset.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    LoseRequest,
    /// The server executes it.
    LoseResponse,
}

pub(super) struct FaultProxy {
    pub(super) url: String,
    /// The number of requests up to and including the one that fails, or 0.
    countdown: Arc<AtomicUsize>,
    _listeners: JoinSet<()>,
}

impl FaultProxy {
    pub(super) async fn start(service: &Deployment, fault: Fault) -> Self {
        let countdown = Arc::default();
        let mut listeners = JoinSet::new();
        let mut ports = Vec::new();
        for server in service.addresses() {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            ports.push(listener.local_addr().unwrap().port());
            listeners.spawn(accept(listener, server, fault, Arc::clone(&countdown)));
        }
        Self { url: service.url_for(Access { ports, ..service.access.clone() }), countdown, _listeners: listeners }
    }

    /// Makes the `n`th request from now fail, counted from 1.
    pub(super) fn fail(&self, n: usize) {
        self.countdown.store(n, Ordering::Relaxed);
    }

    pub(super) fn has_failed(&self) -> bool {
        self.countdown.load(Ordering::Relaxed) == 0
    }
}

async fn accept(listener: TcpListener, server: SocketAddr, fault: Fault, countdown: Arc<AtomicUsize>) {
    let mut connections = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        connections.spawn(forward(client, server, fault, Arc::clone(&countdown)));
    }
}

async fn forward(
    mut client: TcpStream,
    server: SocketAddr,
    fault: Fault,
    countdown: Arc<AtomicUsize>,
) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let mut request = vec![0; 1 << 16];
    let mut response = vec![0; 1 << 16];
    loop {
        let length = tokio::select! {
            length = client.read(&mut request) => length?,
            length = server.read(&mut response) => match length? {
                0 => return Ok(()),
                length => {
                    client.write_all(&response[..length]).await?;
                    continue;
                }
            },
        };
        if length == 0 {
            return Ok(());
        }
        let previous = countdown.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
        let fails = previous == Ok(1);
        if !fails {
            server.write_all(&request[..length]).await?;
            continue;
        }
        if let Fault::LoseResponse = fault {
            server.write_all(&request[..length]).await?;
            let _ = timeout(RESPONSE_TIMEOUT, server.read(&mut response)).await;
        }
        return client.set_zero_linger();
    }
}
