//! An HTTP proxy in front of a real server, in which a test can change a request or respond to it.
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;

/// An HTTP/1.1 request.
#[derive(Clone, Debug)]
pub struct Request {
    /// The request line and the headers.
    pub head: String,
    /// The body. A rule that changes it must keep its length, because `Content-Length` is not updated.
    pub body: String,
    /// The time at which the proxy finished reading the head.
    pub started: Instant,
}

impl Request {
    /// Returns the value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        headers.find(|(given, _)| given.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    /// Returns the method.
    pub fn method(&self) -> &str {
        self.head.split(' ').next().unwrap()
    }

    /// Returns whether the body is a lock record with a holder.
    pub fn grants(&self) -> bool {
        self.body.contains("\"owner\"")
    }

    /// Sends the request to `server`, and returns the connection. The server closes the connection after its response.
    pub async fn forward(&self, server: SocketAddr) -> io::Result<TcpStream> {
        let mut stream = TcpStream::connect(server).await?;
        stream.write_all(self.text().as_bytes()).await?;
        Ok(stream)
    }

    /// Sends the request to `server`, and blocks until the response has ended. Use this in the `rule` of a proxy, which
    /// cannot await.
    pub fn forward_blocking(&self, server: SocketAddr) -> io::Result<()> {
        let mut stream = std::net::TcpStream::connect(server)?;
        io::Write::write_all(&mut stream, self.text().as_bytes())?;
        io::copy(&mut stream, &mut io::sink()).map(drop)
    }

    fn text(&self) -> String {
        format!("{}\r\nConnection: close\r\n\r\n{}", self.head.trim_end(), self.body)
    }
}

/// The requests that the proxy has received, as they were before the rule changed them.
pub type Log = Arc<Mutex<Vec<Request>>>;

/// Returns the text of an HTTP response. `head` is the status, such as `200 OK`, optionally followed by header lines.
pub fn response(head: &str, body: &str) -> String {
    format!("HTTP/1.1 {head}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

/// Starts a proxy, and returns its address and its log.
///
/// The proxy calls `rule` for each request. If `rule` returns `None`, the proxy forwards the request to `server`. If it
/// returns a response, the proxy sends that to the client instead. If it returns an empty string, the proxy resets the
/// connection.
pub async fn start(
    server: SocketAddr,
    rule: impl FnMut(&mut Request) -> Option<String> + Send + 'static,
) -> (SocketAddr, Log) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let log = Log::default();
    let requests = Arc::clone(&log);
    let rule = Arc::new(Mutex::new(rule));
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(serve(BufReader::new(client), server, Arc::clone(&requests), Arc::clone(&rule)));
        }
    });
    (address, log)
}

async fn serve(
    mut client: BufReader<TcpStream>,
    server: SocketAddr,
    log: Log,
    rule: Arc<Mutex<impl FnMut(&mut Request) -> Option<String>>>,
) -> io::Result<()> {
    let mut head = String::new();
    // The head ends with an empty line.
    loop {
        let line_length = client.read_line(&mut head).await?;
        if line_length <= "\r\n".len() {
            break;
        }
    }
    if head.is_empty() {
        return Ok(());
    }
    let mut request = Request { head, body: String::new(), started: Instant::now() };
    let length = request.header("content-length").map_or(0, |length| length.parse().unwrap());
    (&mut client).take(length).read_to_string(&mut request.body).await?;
    log.lock().unwrap().push(request.clone());

    let response = rule.lock().unwrap()(&mut request);
    match response.as_deref() {
        Some("") => client.get_ref().set_zero_linger(),
        Some(response) => client.write_all(response.as_bytes()).await,
        None => {
            let mut upstream = request.forward(server).await?;
            copy_bidirectional(&mut client, &mut upstream).await.map(drop)
        }
    }
}
