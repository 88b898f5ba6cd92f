//! One process of the service.
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use lock_lab::{Probe, Program, Server, ServerError, Setup, soon};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::sleep;

pub struct Response {
    pub status: u16,
    pub body: String,
}

pub struct Instance {
    pub server: Server,
    metrics: SocketAddr,
}

impl Instance {
    /// Starts the service with the example's own configuration file, on other addresses and with other timing.
    pub async fn start(database: &str, locks: &str) -> Self {
        Self::start_with(database, locks, |config| config).await
    }

    /// Like `start`, with further changes to the configuration file.
    pub async fn start_with(database: &str, locks: &str, configure: impl Fn(String) -> String) -> Self {
        let program = Program { name: env!("CARGO_BIN_EXE_order-service"), package: "order-service" };
        let metrics = std::cell::Cell::new(None);
        let [server] = Server::start_together(|[api, other]| {
            metrics.set(Some(other.address()));
            let config = include_str!("../../orders.toml")
                .replace("127.0.0.1:8080", &api.address().to_string())
                .replace("127.0.0.1:9090", &other.address().to_string())
                .replace("postgres://postgres@localhost/postgres", database)
                .replace("redis://localhost", locks)
                .replace("report_seconds = 3600", "report_seconds = 1")
                .replace(r#"ttl = "10s""#, r#"ttl = "5s""#)
                .replace(r#"wait = "2s""#, r#"wait = "60s""#);
            let setup =
                Setup::new(program, api).with_port(other).with_probe(Probe::new("GET / HTTP/1.0\r\n\r\n", "404"));
            [setup.with_file("orders.toml", configure(config)).with_args(["orders.toml"])]
        })
        .await
        .unwrap();
        Self { server, metrics: metrics.get().unwrap() }
    }

    /// Adds an item to an order.
    pub async fn add(&self, order: i64, item: i32) -> Response {
        request(self.server.address(), &format!("POST /orders/{order}/items/{item}")).await
    }

    pub async fn get(&self, path: &str) -> Response {
        request(self.server.address(), &format!("GET {path}")).await
    }

    /// Returns the sum of the series whose names and labels start with `prefix`.
    pub async fn metric(&self, prefix: &str) -> f64 {
        let text = request(self.metrics, "GET /metrics").await.body;
        let series = text.lines().filter(|line| line.starts_with(prefix));
        series.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum()
    }

    pub async fn output_at_exit(&self) -> String {
        until(async || matches!(self.server.continue_(), Err(ServerError::NotRunning { .. }))).await;
        self.server.output().unwrap()
    }

    pub fn terminate(&self) {
        let kill = format!("kill -TERM {}", self.server.process_id());
        assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success());
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.server.output().unwrap_or_default());
        }
    }
}

#[track_caller]
pub fn until(condition: impl AsyncFn() -> bool) -> impl Future<Output = ()> {
    soon(async move {
        while !condition().await {
            sleep(Duration::from_millis(50)).await;
        }
    })
}

async fn request(address: SocketAddr, request: &str) -> Response {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(format!("{request} HTTP/1.0\r\n\r\n").as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    Response { status: head.split(' ').nth(1).unwrap().parse().unwrap(), body: body.trim().to_owned() }
}
