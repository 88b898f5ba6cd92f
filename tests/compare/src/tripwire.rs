//! A proxy that starts a fault when a client of a record store sends the write that acquires a lock.
//!
//! Such a client first reads the lock. A fault that starts earlier would hit only that read, which has no effect.
use std::net::SocketAddr;
use std::{fmt, io};

use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Only a record with a holder or a waiter has the field `owner`. Kubernetes escapes its closing quote, and MySQL
/// receives it in hexadecimal.
const OWNER_FIELD: [&[u8]; 2] = [b"\"owner", b"226f776e6572"];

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

    /// Calls `fault` before the next granting write is forwarded.
    pub(crate) fn arm(&self, fault: impl FnOnce() + Send + Sync + 'static) {
        self.trigger.send_replace(Some(Box::new(fault)));
    }

    /// Waits until no fault is armed.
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
        while connections.try_join_next().is_some() {}
        connections.spawn(forward(client, server, trigger.clone()));
    }
}

async fn forward(mut client: TcpStream, server: SocketAddr, trigger: Trigger) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut from_client, mut to_client) = client.split();
    let (mut from_server, mut to_server) = server.split();
    let requests = async {
        // The clients send a record in one piece.
        let mut buffer = vec![0; 1 << 16];
        while let length @ 1.. = from_client.read(&mut buffer).await? {
            let request = &buffer[..length];
            if OWNER_FIELD.iter().any(|field| request.windows(field.len()).any(|bytes| bytes == *field)) {
                trigger.send_modify(|armed| armed.take().into_iter().for_each(|fault| fault()));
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
