//! An HTTP proxy before the real server, in which a test can change a request or respond to it.
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use lock_kubernetes::KubernetesBackend;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

use crate::common::backend;
use crate::support::Namespace;

pub(crate) const DATE: &str = "Date: Thu, 01 Jan 2026 00:00:00 GMT";

#[derive(Clone, Debug, Default)]
pub(crate) struct Request {
    /// The method, the path and the protocol.
    pub(crate) line: String,
    pub(crate) body: String,
}

/// The requests so far, as the client has sent them.
pub(crate) type Log = Arc<Mutex<Vec<Request>>>;

/// `head` is a status, and optionally headers.
pub(crate) fn response(head: &str, body: &str) -> String {
    format!("HTTP/1.1 {head}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

/// Returns a backend whose requests are forwarded unless `rule` returns a response.
pub(crate) async fn intercept(
    namespace: &Namespace,
    rule: impl Fn(&mut Request) -> Option<String> + Send + Sync + 'static,
) -> (KubernetesBackend, Log) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("kubernetes://{}?server=http://{}/prefix/", namespace.name, listener.local_addr().unwrap());
    let target = namespace.cluster.proxy.address();
    let log = Log::default();
    let requests = Arc::clone(&log);
    let rule = Arc::new(move |request: &mut Request| {
        requests.lock().unwrap().push(request.clone());
        rule(request)
    });
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(serve(BufReader::new(client), target, Arc::clone(&rule)));
        }
    });
    (backend(&url), log)
}

async fn serve(
    mut client: BufReader<TcpStream>,
    target: SocketAddr,
    rule: Arc<impl Fn(&mut Request) -> Option<String>>,
) -> io::Result<()> {
    let mut head = String::new();
    while client.read_line(&mut head).await? > 2 {}
    let Some((method, rest)) = head.lines().next().and_then(|line| line.split_once("/prefix")) else { return Ok(()) };
    let mut request = Request { line: format!("{method}{rest}"), body: String::new() };
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    (&mut client).take(length.unwrap_or(0)).read_to_string(&mut request.body).await?;
    if let Some(response) = rule(&mut request) {
        return client.write_all(response.as_bytes()).await;
    }
    let Request { line, body } = request;
    let headers = "Host: localhost\r\nConnection: close\r\nContent-Type: application/json";
    let mut server = TcpStream::connect(target).await?;
    server.write_all(format!("{line}\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes()).await?;
    copy_bidirectional(&mut client, &mut server).await.map(drop)
}
