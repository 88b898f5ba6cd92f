//! The protected resource: a separate process with one counter for each combination of lock and fencing mode. No fault
//! is ever injected into this process.
use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use lock_core::{Clock, FencingToken, LockGuard, LockName};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;

use super::protocol::{Message, send_to_parent};
use crate::trial_log::{Access, Effect, Fence, Line};

#[derive(Debug, Serialize, Deserialize)]
struct Request {
    name: LockName,
    fence: Fence,
    /// The acquisition under which the request is made.
    op: u64,
    token: FencingToken,
    operation: Operation,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Operation {
    Read,
    Write(u64),
}

#[derive(Default)]
struct Counter {
    value: u64,
    /// The highest fencing token that has been checked.
    highest_token: Option<FencingToken>,
}

type Counters = HashMap<(LockName, Fence), Counter>;

/// Serves requests until the process is killed.
pub(super) async fn serve() -> io::Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    send_to_parent(&Message::Listening(listener.local_addr()?));
    let counters = Arc::new(Mutex::new(Counters::new()));
    loop {
        let (stream, _) = listener.accept().await?;
        tokio::spawn(serve_client(BufReader::new(stream), Arc::clone(&counters)));
    }
}

async fn serve_client(mut client: BufReader<TcpStream>, counters: Arc<Mutex<Counters>>) {
    while let Ok(request) = read::<Request>(&mut client).await {
        let mut counters = counters.lock().await;
        let counter = counters.entry((request.name.clone(), request.fence)).or_default();
        let access = counter.apply(&request);
        let Request { name, fence, op, .. } = request;
        let effect = Effect { at: Clock::system().now(), name, fence, op, deed: access };
        // Log while `counters` is still locked, so that the log lists the accesses in the order in which they happened.
        send_to_parent(&Message::Log(Line::Effect(effect)));
        drop(counters);

        if write(&mut client, &access).await.is_err() {
            break;
        }
    }
}

impl Counter {
    fn apply(&mut self, request: &Request) -> Access {
        let is_write = matches!(request.operation, Operation::Write(_));
        let is_checked = match request.fence {
            Fence::None => false,
            Fence::Writes => is_write,
            Fence::ReadsAndWrites => true,
        };
        if is_checked {
            if self.highest_token.is_some_and(|highest| request.token < highest) {
                return if is_write { Access::WriteRefused } else { Access::ReadRefused };
            }
            self.highest_token = Some(request.token);
        }
        match request.operation {
            Operation::Read => Access::Read(self.value),
            Operation::Write(value) => {
                self.value = value;
                Access::Written(value)
            }
        }
    }
}

/// A worker's connection to the resource.
pub(super) struct ResourceClient {
    stream: Mutex<BufReader<TcpStream>>,
}

impl ResourceClient {
    pub(super) async fn connect(address: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        Ok(Self { stream: Mutex::new(BufReader::new(stream)) })
    }

    /// Applies `operation` to the counter that belongs to the guard's lock and to the fencing mode `fence`. `op`
    /// identifies the acquisition in the log.
    pub(super) async fn request(
        &self,
        guard: &LockGuard,
        op: u64,
        fence: Fence,
        operation: Operation,
    ) -> io::Result<Access> {
        let request = Request { name: guard.name().clone(), fence, op, token: guard.token(), operation };
        let mut stream = self.stream.lock().await;
        write(&mut stream, &request).await?;
        read(&mut stream).await
    }
}

async fn read<T: for<'a> Deserialize<'a>>(from: &mut BufReader<TcpStream>) -> io::Result<T> {
    let mut line = String::new();
    from.read_line(&mut line).await?;
    Ok(serde_json::from_str(&line)?)
}

async fn write(to: &mut BufReader<TcpStream>, message: &impl Serialize) -> io::Result<()> {
    to.write_all((serde_json::to_string(message)? + "\n").as_bytes()).await
}
