//! A proxy in front of a sentinel, which replaces the ports that the sentinel reports with those of relays.
use std::io;
use std::net::SocketAddr;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// Serves connections until it is aborted. `ports` has pairs of a reported port and its replacement.
pub(crate) async fn serve(listener: TcpListener, sentinel: SocketAddr, ports: Vec<(u16, u16)>) {
    let mut connections = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        while connections.try_join_next().is_some() {}
        connections.spawn(translate(client, sentinel, ports.clone()));
    }
}

async fn translate(mut client: TcpStream, sentinel: SocketAddr, ports: Vec<(u16, u16)>) -> io::Result<()> {
    let mut sentinel = TcpStream::connect(sentinel).await?;
    client.set_nodelay(true)?;
    sentinel.set_nodelay(true)?;
    let (mut requests, mut to_client) = client.split();
    let (responses, mut to_sentinel) = sentinel.split();
    let respond = async {
        let mut lines = BufReader::new(responses).lines();
        while let Some(mut line) = lines.next_line().await? {
            // A sentinel sends a port as a bulk string: its length, and then its digits.
            if line.starts_with('$') {
                let value = lines.next_line().await?.unwrap_or_default();
                let replacement = ports.iter().find(|(port, _)| port.to_string() == value);
                let value = replacement.map_or(value, |(_, port)| port.to_string());
                line = format!("${}\r\n{value}", value.len());
            }
            to_client.write_all(format!("{line}\r\n").as_bytes()).await?;
        }
        Ok(())
    };
    tokio::select! {
        result = copy(&mut requests, &mut to_sentinel) => result.map(drop),
        result = respond => result,
    }
}
