//! A proxy in front of a sentinel or a cluster node. In the server's responses, it replaces the ports of Redis servers
//! with the ports of their relays.
use std::io;
use std::net::SocketAddr;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, copy};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// A port that a server reports, and the port that the client sees instead.
#[derive(Clone, Copy)]
pub(crate) struct PortMapping {
    pub(crate) reported: u16,
    pub(crate) replacement: u16,
}

/// Serves connections until the task is aborted.
pub(crate) async fn serve(listener: TcpListener, server: SocketAddr, ports: Vec<PortMapping>) {
    let mut connections = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        // Reap the connections that have closed.
        while connections.try_join_next().is_some() {}
        connections.spawn(translate(client, server, ports.clone()));
    }
}

async fn translate(mut client: TcpStream, server: SocketAddr, ports: Vec<PortMapping>) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut requests, to_client) = client.split();
    let (responses, mut to_server) = server.split();
    tokio::select! {
        result = copy(&mut requests, &mut to_server) => result.map(drop),
        result = forward_responses(responses, to_client, &ports) => result,
    }
}

/// Forwards RESP responses, and replaces the ports in them.
async fn forward_responses(
    responses: ReadHalf<'_>,
    mut to_client: WriteHalf<'_>,
    ports: &[PortMapping],
) -> io::Result<()> {
    let mut responses = BufReader::new(responses);
    let mut output = Vec::new();
    // Whether the previous value was a host address.
    let mut follows_host = false;
    loop {
        let mut line = String::new();
        if responses.read_line(&mut line).await? == 0 {
            return Ok(());
        }
        let mut payload = vec![0; payload_length(&line).unwrap_or(0)];
        responses.read_exact(&mut payload).await?;

        if let Some(port) = replacement(ports, &payload) {
            // A sentinel sends a port as a bulk string.
            output.extend(format!("${}\r\n{port}\r\n", port.len()).as_bytes());
        } else {
            // A cluster node sends a port at the end of a redirect, or as an integer after the host.
            let is_redirect = line.starts_with("-MOVED ") || line.starts_with("-ASK ");
            let is_integer = line.starts_with(':');
            if is_redirect || (is_integer && follows_host) {
                replace_port_after_colon(&mut line, ports);
            }
            output.extend(line.as_bytes());
            output.extend(&payload);
        }
        follows_host = payload == b"127.0.0.1\r\n";

        if responses.buffer().is_empty() {
            to_client.write_all(&output).await?;
            output.clear();
        }
    }
}

/// Returns the length of the payload after `line`, including its line ending. Returns `None` unless `line` is the
/// header of a bulk string or a verbatim string.
fn payload_length(line: &str) -> Option<usize> {
    let length: usize = line.strip_prefix(['$', '='])?.trim_end().parse().ok()?;
    Some(length + "\r\n".len())
}

fn replace_port_after_colon(line: &mut String, ports: &[PortMapping]) {
    if let Some((start, reported)) = line.rsplit_once(':')
        && let Some(port) = replacement(ports, reported.as_bytes())
    {
        *line = format!("{start}:{port}\r\n");
    }
}

/// Returns the replacement port if `text` consists of a reported port and a line ending.
fn replacement(ports: &[PortMapping], text: &[u8]) -> Option<String> {
    let mapping = ports.iter().find(|mapping| format!("{}\r\n", mapping.reported).as_bytes() == text)?;
    Some(mapping.replacement.to_string())
}
