use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

const HEADER: &[u8] = b"\r\nDate: ";

/// Every HTTP date has this length.
const DATE_BYTES: usize = 29;

/// A relay for plain HTTP that shifts the `Date` header of each response. To the S3 and Kubernetes backends, the shift
/// looks like a jump of the server's clock.
#[derive(Debug)]
pub struct DateShift {
    /// The address on which the relay listens.
    pub address: SocketAddr,
    seconds: Arc<AtomicI64>,
    _listener: JoinSet<()>,
}

impl DateShift {
    /// Starts a relay without an offset.
    pub async fn to(server: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let seconds = Arc::default();
        let mut task = JoinSet::new();
        task.spawn(accept(listener, server, Arc::clone(&seconds)));
        Self { address, seconds, _listener: task }
    }

    /// Sets how many seconds the dates are ahead.
    pub fn set_offset(&self, seconds: i64) {
        self.seconds.store(seconds, Ordering::Relaxed);
    }
}

async fn accept(listener: TcpListener, server: SocketAddr, seconds: Arc<AtomicI64>) {
    let mut connections = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        // Reap the connections that have closed.
        while connections.try_join_next().is_some() {}
        connections.spawn(forward(client, server, Arc::clone(&seconds)));
    }
}

async fn forward(mut client: TcpStream, server: SocketAddr, seconds: Arc<AtomicI64>) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut from_client, mut to_client) = client.split();
    let (mut from_server, mut to_server) = server.split();
    let responses = async {
        // MinIO and the Kubernetes API server write the head of a response in one piece, so a `Date` header is never
        // split between two reads.
        let mut buffer = vec![0; 1 << 16];
        loop {
            let length = from_server.read(&mut buffer).await?;
            if length == 0 {
                return Ok(());
            }
            shift(&mut buffer[..length], seconds.load(Ordering::Relaxed));
            to_client.write_all(&buffer[..length]).await?;
        }
    };
    tokio::select! {
        result = copy(&mut from_client, &mut to_server) => result.map(drop),
        result = responses => result,
    }
}

fn shift(response: &mut [u8], seconds: i64) {
    let Some(header) = response.windows(HEADER.len()).position(|bytes| bytes == HEADER) else { return };
    let date = &mut response[header + HEADER.len()..][..DATE_BYTES];
    let time = httpdate::parse_http_date(str::from_utf8(date).unwrap()).unwrap();
    let offset = Duration::from_secs(seconds.unsigned_abs());
    let shifted = if seconds < 0 { time - offset } else { time + offset };
    date.copy_from_slice(httpdate::fmt_http_date(shifted).as_bytes());
}
