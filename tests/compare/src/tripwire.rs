//! A proxy that starts a fault when a client of a record store sends the write that acquires a lock.
//!
//! Such a client reads the lock before it writes. A fault that started any earlier would hit only the read, and a read
//! changes nothing on the server.
use std::net::SocketAddr;
use std::{fmt, io};

use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The byte patterns that identify a write that acquires a lock. Both match the name of the field `owner`, which a
/// record has only if it has a holder or a waiter.
///
/// The first pattern omits the closing quote, because that quote is escaped in requests to Kubernetes. The second is
/// the same text in hexadecimal, as MySQL receives it.
const OWNER_FIELD: [&[u8]; 2] = [b"\"owner", b"226f776e6572"];

/// Holds the function that starts the fault, while the tripwire is armed.
type Trigger = watch::Sender<Option<Box<dyn FnOnce() + Send + Sync>>>;

pub(crate) struct Tripwire {
    address: SocketAddr,
    trigger: Trigger,
    _accepting: JoinSet<()>,
}

impl Tripwire {
    pub(crate) async fn to(server: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let trigger = Trigger::new(None);
        let mut accepting = JoinSet::new();
        accepting.spawn(accept(listener, server, trigger.clone()));
        Ok(Self { address, trigger, _accepting: accepting })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Arms the tripwire: `fault` will be called just before the next write that acquires a lock is forwarded.
    pub(crate) fn arm(&self, fault: impl FnOnce() + Send + Sync + 'static) {
        self.trigger.send_replace(Some(Box::new(fault)));
    }

    /// Waits until the armed fault has started. Returns immediately if no fault is armed.
    pub(crate) async fn tripped(&self) {
        self.trigger.subscribe().wait_for(Option::is_none).await.expect("self has the sender");
    }
}

impl fmt::Debug for Tripwire {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tripwire").field("address", &self.address).finish_non_exhaustive()
    }
}

async fn accept(listener: TcpListener, server: SocketAddr, trigger: Trigger) {
    let mut connections = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        // Remove the tasks of closed connections.
        while connections.try_join_next().is_some() {}
        connections.spawn(forward(client, server, trigger.clone()));
    }
}

fn has_owner_field(request: &[u8]) -> bool {
    OWNER_FIELD.iter().any(|field| request.windows(field.len()).any(|bytes| bytes == *field))
}

async fn forward(mut client: TcpStream, server: SocketAddr, trigger: Trigger) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut from_client, mut to_client) = client.split();
    let (mut from_server, mut to_server) = server.split();
    let requests = async {
        // A client sends a record in one piece, so the field `owner` is never split across two reads.
        let mut buffer = vec![0; 1 << 16];
        loop {
            let length = from_client.read(&mut buffer).await?;
            if length == 0 {
                break;
            }
            let request = &buffer[..length];
            if has_owner_field(request) {
                trigger.send_modify(|armed| {
                    if let Some(start_fault) = armed.take() {
                        start_fault();
                    }
                });
            }
            to_server.write_all(request).await?;
        }
        to_server.shutdown().await
    };
    let responses = async {
        copy(&mut from_server, &mut to_client).await?;
        to_client.shutdown().await
    };
    tokio::try_join!(requests, responses).map(drop)
}
