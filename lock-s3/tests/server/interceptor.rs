//! An HTTP proxy before MinIO, in which a test can respond to a request itself.
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;

use crate::support::server;

#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) head: String,
    pub(crate) body: String,
    /// When the head had arrived.
    pub(crate) started: Instant,
}

impl Request {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    pub(crate) fn method(&self) -> &str {
        self.head.split(' ').next().unwrap()
    }

    /// Returns whether it writes a record with a holder.
    pub(crate) fn grants(&self) -> bool {
        self.body.contains("\"owner\"")
    }

    /// Sends it to MinIO, and returns the response.
    pub(crate) async fn forward(&self) -> io::Result<String> {
        let mut stream = TcpStream::connect(server().await).await?;
        let text = format!("{}\r\nConnection: close\r\n\r\n{}", self.head.trim_end(), self.body);
        stream.write_all(text.as_bytes()).await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await?;
        Ok(response)
    }
}

/// The requests so far.
pub(crate) type Log = Arc<Mutex<Vec<Request>>>;

/// `head` is a status, and optionally headers.
pub(crate) fn response(head: &str, body: &str) -> String {
    format!("HTTP/1.1 {head}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

pub(crate) fn failure(head: &str, code: &str) -> String {
    response(head, &format!("<Error><Code>{code}</Code></Error>"))
}

/// Returns an address whose requests are forwarded unless `rule` returns a response. An empty one is a reset.
pub(crate) async fn intercept(rule: impl FnMut(&Request) -> Option<String> + Send + 'static) -> (SocketAddr, Log) {
    server().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let log = Log::default();
    let requests = Arc::clone(&log);
    let rule = Arc::new(Mutex::new(rule));
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(serve(BufReader::new(client), Arc::clone(&requests), Arc::clone(&rule)));
        }
    });
    (address, log)
}

async fn serve(
    mut client: BufReader<TcpStream>,
    log: Log,
    rule: Arc<Mutex<impl FnMut(&Request) -> Option<String>>>,
) -> io::Result<()> {
    let mut head = String::new();
    while client.read_line(&mut head).await? > 2 {}
    let mut request = Request { head, body: String::new(), started: Instant::now() };
    let length = request.header("content-length").map_or(0, |length| length.parse().unwrap());
    (&mut client).take(length).read_to_string(&mut request.body).await?;
    log.lock().unwrap().push(request.clone());
    let response = rule.lock().unwrap()(&request);
    let response = if let Some(response) = response { response } else { request.forward().await? };
    if response.is_empty() {
        client.get_ref().set_zero_linger()?;
    }
    client.write_all(response.as_bytes()).await
}
