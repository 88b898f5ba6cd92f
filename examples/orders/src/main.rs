//! An order service that can run as any number of instances. Start it with the path of its configuration file.
mod background;
mod orders;
mod probes;
mod telemetry;

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, anyhow};
use axum::middleware::from_fn;
use fencelock::LockConfig;
use metrics_exporter_prometheus::PrometheusBuilder;
use sqlx::postgres::PgPoolOptions;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Config {
    listen: SocketAddr,
    metrics: SocketAddr,
    traces: Option<String>,
    database: String,
    report_seconds: u64,
    locks: LockConfig,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let config = read_config(&std::env::args().nth(1).context("usage: order-service CONFIG")?)?;
    // Parse the database URL before logging starts. sqlx logs the value of any unknown URL parameter, and that value
    // may be a password.
    let options = config.database.parse().context("invalid database URL")?;
    let traces = telemetry::start(config.traces.as_deref()).context("cannot export traces")?;

    // Install the metrics recorder before the lock client connects, because the client registers its metrics at that
    // point.
    PrometheusBuilder::new().with_http_listener(config.metrics).install().context("cannot serve the metrics")?;
    let locks = config.locks.connect().await?;
    let pool = PgPoolOptions::new().acquire_timeout(Duration::from_secs(5));
    let database = pool.connect_with(options).await.context("cannot connect to the database")?;

    // Create the tables under a lock, because concurrent `CREATE TABLE IF NOT EXISTS` statements can fail.
    let schema = locks.lock("schema").wait(Duration::from_secs(60));
    schema.run(|_lease| sqlx::raw_sql(include_str!("schema.sql")).execute(&database)).await??;

    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let listener = TcpListener::bind(config.listen).await.context(config.listen)?;
    let (stop_server, stopped) = tokio::sync::oneshot::channel::<()>();
    let api = orders::router(locks.clone(), database.clone()).layer(from_fn(telemetry::trace_request));
    let server = axum::serve(listener, api.merge(probes::router(locks.clone())));
    let server = server.with_graceful_shutdown(async {
        // This completes when `stop_server` is dropped.
        let _ = stopped.await;
    });
    let election = locks.election("dashboard");
    let report = locks.lock("report").every(Duration::from_secs(config.report_seconds));

    // The server, the election and the report all run on this task. To spawn them as separate tasks instead, write
    // `async move` and give each closure its own clone of the database pool.
    let work = async {
        tokio::try_join!(
            async { Ok(server.await) },
            election.campaign_with(async |lease| background::lead(&database, &lease).await),
            report.run_until_stopped(async |_lease| background::write_report(&database).await),
        )
    };
    // After a signal, this tells all three to stop. It completes only if `work` has not finished 10 s later.
    let shutdown = async {
        tokio::select! { _ = terminate.recv() => {}, _ = interrupt.recv() => {} }
        drop(stop_server);
        election.resign();
        report.stop();
        tokio::time::sleep(Duration::from_secs(10)).await;
    };
    let result = tokio::select! {
        result = work => result.map(drop).map_err(|error: fencelock::Error| error.into()),
        () = shutdown => Err(anyhow!("the open requests or the report did not finish within 10 s")),
    };

    // Unlike `close`, this leaves a lock held if its request is still running.
    for name in locks.drain(Duration::from_secs(5)).await {
        tracing::warn!("{name} stays held until it expires");
    }
    if let Some(Err(error)) = traces.map(|traces| traces.shutdown()) {
        tracing::warn!("the last spans were not exported: {error}");
    }
    result
}

fn read_config(path: &str) -> anyhow::Result<Config> {
    let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {path}"))?;
    // The parser's full error would quote the file, which may contain passwords. So report only the line number, and
    // the message up to its first quoted value.
    toml::from_str(&text).map_err(|error| {
        let offset = error.span().map_or(0, |span| span.start);
        let line = text[..offset].split('\n').count();
        let message_before_value = error.message().split('"').next().unwrap_or_default();
        anyhow!("{path}:{line}: {message_before_value}")
    })
}
