//! Holds a lock for one second at a time, logs failures, and serves its metrics to Prometheus.
//!
//! `cargo run -p fencelock --features metrics,redis --example metrics -- redis://localhost 127.0.0.1:9464`
use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use metrics_exporter_prometheus::PrometheusBuilder;
use tokio::time::sleep;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut args = std::env::args().skip(1);
    let url = args.next().unwrap_or_else(|| "memory:".to_owned());
    let address: SocketAddr = args.next().as_deref().unwrap_or("127.0.0.1:9464").parse()?;
    tracing_subscriber::fmt().init();

    // Install the recorder before connecting. Without buckets, it exports summaries instead of histograms.
    let buckets = [0.001, 0.01, 0.1, 1.0, 10.0, 60.0, 600.0, 3600.0];
    PrometheusBuilder::new().with_http_listener(address).set_buckets(&buckets)?.install()?;
    let locks = fencelock::connect(&url).await?;
    println!("serving http://{address}/metrics");

    loop {
        // The library logs and counts a failure.
        let _ = locks.lock("example").run(|_lease| sleep(Duration::from_secs(1))).await;
        sleep(Duration::from_millis(100)).await;
    }
}
