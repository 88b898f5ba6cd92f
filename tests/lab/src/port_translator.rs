//! A proxy in front of a sentinel or a cluster node, which replaces the ports that it reports with those of relays.
use std::io;
use std::net::SocketAddr;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// Serves connections until it is aborted. `ports` has pairs of a reported port and its replacement.
pub(crate) async fn serve(listener: TcpListener, server: SocketAddr, ports: Vec<(u16, u16)>) {
    let mut connections = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        while connections.try_join_next().is_some() {}
        connections.spawn(translate(client, server, ports.clone()));
    }
}

async fn translate(mut client: TcpStream, server: SocketAddr, ports: Vec<(u16, u16)>) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut requests, mut to_client) = client.split();
    let (responses, mut to_server) = server.split();
    let replacement = |text: &[u8]| {
        let pair = ports.iter().find(|(port, _)| format!("{port}\r\n").as_bytes() == text);
        pair.map(|(_, port)| port.to_string())
    };
    let respond = async {
        let mut responses = BufReader::new(responses);
        let mut output = Vec::new();
        let mut follows_host = false;
        loop {
            let mut line = String::new();
            if responses.read_line(&mut line).await? == 0 {
                return Ok(());
            }
            let length = line.strip_prefix(['$', '=']).and_then(|length| length.trim_end().parse::<usize>().ok());
            let mut value = vec![0; length.map_or(0, |length| length + 2)];
            responses.read_exact(&mut value).await?;
            if line.starts_with("-MOVED ") || line.starts_with("-ASK ") {
                let start = line.rfind(':').map_or(0, |colon| colon + 1);
                if let Some(port) = replacement(&line.as_bytes()[start..]) {
                    line.replace_range(start.., &format!("{port}\r\n"));
                }
            }
            // A sentinel sends a port as a bulk string, and a node as an integer after the host.
            let integer = line.strip_prefix(':').filter(|_| follows_host);
            match (replacement(&value), integer.and_then(|integer| replacement(integer.as_bytes()))) {
                (Some(port), _) => output.extend(format!("${}\r\n{port}\r\n", port.len()).as_bytes()),
                (_, Some(port)) => output.extend(format!(":{port}\r\n").as_bytes()),
                _ => output.extend([line.as_bytes(), &value].concat()),
            }
            follows_host = value == b"127.0.0.1\r\n";
            if responses.buffer().is_empty() {
                to_client.write_all(&std::mem::take(&mut output)).await?;
            }
        }
    };
    tokio::select! {
        result = copy(&mut requests, &mut to_server) => result.map(drop),
        result = respond => result,
    }
}
