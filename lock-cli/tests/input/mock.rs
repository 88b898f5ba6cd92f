//! A server that is not what the URL says.
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// The URL of each network backend, with `ADDRESS` for the server.
pub(super) const REDIS: &str = "redis://ADDRESS";
pub(super) const ETCD: &str = "etcd://ADDRESS";
pub(super) const ZOOKEEPER: &str = "zookeeper://ADDRESS";
pub(super) const POSTGRES: &str = "postgres://app@ADDRESS/app";
pub(super) const MYSQL: &str = "mysql://app@ADDRESS/app";
pub(super) const KUBERNETES: &str = "kubernetes://shop?server=http://ADDRESS";
pub(super) const S3: &str = "s3://shop/ci?endpoint=http://ADDRESS";

/// The start of a script whose lockctl has 512 MB of address space, and keys for S3.
pub(super) const LIMITED: &str = "ulimit -v 500000; export AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b;";

/// Starts a server that passes each connection to `serve`, and returns `url` with its address.
async fn start<F>(url: &str, serve: impl Fn(TcpStream) -> F + Send + 'static) -> String
where
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address: SocketAddr = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(serve(client));
        }
    });
    url.replace("ADDRESS", &address.to_string())
}

/// Sends `head` after the first request, and then `filler` without end. As a MySQL server, it waits for no request.
pub(super) async fn endless(url: &'static str, head: &'static [u8], filler: &[u8]) -> String {
    let filler = Arc::new(filler.repeat(65536 / filler.len().max(1)));
    start(url, move |mut client| {
        let filler = Arc::clone(&filler);
        async move {
            if url != MYSQL {
                let _request = client.read(&mut [0; 8192]).await?;
            }
            client.write_all(head).await?;
            while !filler.is_empty() {
                client.write_all(&filler).await?;
            }
            client.read_to_end(&mut Vec::new()).await.map(drop)
        }
    })
    .await
}

/// Responds to each request, which has to arrive in one piece.
pub(super) async fn responding(url: &str, respond: impl Fn(&str) -> String + Clone + Send + 'static) -> String {
    start(url, move |mut client| {
        let respond = respond.clone();
        async move {
            let mut request = vec![0; 65536];
            while let length @ 1.. = client.read(&mut request).await? {
                let response = respond(&String::from_utf8_lossy(&request[..length]));
                client.write_all(response.as_bytes()).await?;
            }
            Ok(())
        }
    })
    .await
}

pub(super) fn http(status: &str, body: &str) -> String {
    let date = "Date: Tue, 05 Jan 2027 12:00:00 GMT";
    format!("HTTP/1.1 {status}\r\n{date}\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}
