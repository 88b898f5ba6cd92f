//! The protected resource: a process of its own that keeps numbers. No fault ever reaches it.
use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;

use lock_core::{Clock, FencingToken, LockName};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;

use crate::trial_log::{Deed, Effect, Fence, Line, Said, say};

/// What somebody wants to do.
#[derive(Debug, Serialize, Deserialize)]
struct Request {
    name: LockName,
    fence: Fence,
    op: u64,
    token: FencingToken,
    /// What to write; to read, if nothing.
    value: Option<u64>,
}

/// One number, and the highest token that was shown to it.
#[derive(Default)]
struct Number {
    value: u64,
    highest: Option<FencingToken>,
}

/// Somebody's way to the resource.
pub(crate) struct Resource(Mutex<BufReader<TcpStream>>);

/// Serves until the process ends.
pub(crate) async fn serve() -> io::Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    say(&Said::Listens(listener.local_addr()?));
    let numbers = std::sync::Arc::new(Mutex::new(HashMap::<(LockName, Fence), Number>::new()));
    loop {
        let mut client = BufReader::new(listener.accept().await?.0);
        let numbers = std::sync::Arc::clone(&numbers);
        tokio::spawn(async move {
            while let Ok(request) = read::<Request>(&mut client).await {
                let mut numbers = numbers.lock().await;
                let number = numbers.entry((request.name.clone(), request.fence)).or_default();
                let deed = number.does(&request);
                let Request { name, fence, op, .. } = request;
                // Under the lock, so that the lines are in the order of the writes.
                say(&Said::Told(Line::Effect(Effect { at: Clock::system().now(), name, fence, op, deed })));
                drop(numbers);
                if write(&mut client, &deed).await.is_err() {
                    break;
                }
            }
        });
    }
}

impl Number {
    fn does(&mut self, request: &Request) -> Deed {
        let is_checked = match request.fence {
            Fence::None => false,
            Fence::Writes => request.value.is_some(),
            Fence::ReadsAndWrites => true,
        };
        if is_checked {
            if self.highest > Some(request.token) {
                return if request.value.is_some() { Deed::WriteRefused } else { Deed::ReadRefused };
            }
            self.highest = Some(request.token);
        }
        match request.value {
            Some(value) => {
                self.value = value;
                Deed::Written(value)
            }
            None => Deed::Read(self.value),
        }
    }
}

impl Resource {
    pub(crate) async fn at(address: SocketAddr) -> io::Result<Self> {
        Ok(Self(Mutex::new(BufReader::new(TcpStream::connect(address).await?))))
    }

    /// Reads the number, or writes it where there's a `value`.
    pub(crate) async fn asks(
        &self,
        fence: Fence,
        value: Option<u64>,
        (name, op, token): (&LockName, u64, FencingToken),
    ) -> io::Result<Deed> {
        let mut stream = self.0.lock().await;
        write(&mut stream, &Request { name: name.clone(), fence, op, token, value }).await?;
        read(&mut stream).await
    }
}

async fn read<T: for<'a> Deserialize<'a>>(from: &mut BufReader<TcpStream>) -> io::Result<T> {
    let mut line = String::new();
    from.read_line(&mut line).await?;
    Ok(serde_json::from_str(&line)?)
}

async fn write(to: &mut BufReader<TcpStream>, what: &impl Serialize) -> io::Result<()> {
    to.write_all((serde_json::to_string(what)? + "\n").as_bytes()).await
}
