//! An order service of which any number of instances can run. Start it with the path of its configuration file.
mod background;
mod orders;

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use fencelock::LockConfig;
use metrics_exporter_prometheus::PrometheusBuilder;
use sqlx::PgPool;
use sqlx::postgres::PgConnectOptions;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

/// It does not derive `Debug`, because `database` may contain a password.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Config {
    listen: SocketAddr,
    metrics: SocketAddr,
    database: String,
    report_seconds: u64,
    locks: LockConfig,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt().init();
    let path = std::env::args().nth(1).ok_or("usage: order-service CONFIG")?;
    let text = std::fs::read_to_string(&path).map_err(|error| format!("{path}: {error}"))?;
    // The whole error would quote the file, with its passwords.
    let config: Config = toml::from_str(&text).map_err(|error| format!("{path}: {}", error.message()))?;

    // The recorder comes first, because a client registers its metrics when it connects.
    PrometheusBuilder::new().with_http_listener(config.metrics).install()?;
    let locks = config.locks.connect().await?;
    // Without this timeout, an instance that is paused inside a transaction would block its order until it resumes.
    let options = config.database.parse::<PgConnectOptions>()?.options([("idle_in_transaction_session_timeout", "5s")]);
    let database = PgPool::connect_with(options).await?;
    // Concurrent `CREATE TABLE IF NOT EXISTS` statements can fail.
    let schema = locks.lock("schema").wait(Duration::from_secs(60));
    schema.run(|_lease| sqlx::raw_sql(include_str!("schema.sql")).execute(&database)).await??;

    let election = locks.election("dashboard");
    let report = locks.lock("report").every(Duration::from_secs(config.report_seconds));
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let server = axum::serve(TcpListener::bind(config.listen).await?, orders::router(locks.clone(), database.clone()))
        .with_graceful_shutdown(async move {
            tokio::select! { _ = terminate.recv() => {}, _ = interrupt.recv() => {} }
        });
    let serve = async {
        let _ = server.await; // It returns when the open requests have finished, and never fails.
        election.resign();
        report.stop();
        Ok(())
    };
    let result = tokio::try_join!(
        serve,
        election.campaign_with(async |lease| background::lead(&database, &lease).await),
        report.run_until_stopped(async |_lease| background::write_report(&database).await),
    );
    for name in locks.close(Duration::from_secs(5)).await {
        tracing::warn!("{name} stays held until it expires");
    }
    Ok(result.map(drop)?)
}
