//! Acquires a lock, prints its fencing token, and releases it.
//!
//! `cargo run -p fencelock --features redis --example acquire -- redis://localhost`
use std::process::ExitCode;

#[tokio::main]
async fn main() -> ExitCode {
    let url = std::env::args().nth(1).unwrap_or_else(|| "memory:".to_owned());
    if let Err(error) = acquire(&url).await {
        eprintln!("{error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

async fn acquire(url: &str) -> fencelock::Result<()> {
    let locks = fencelock::connect(url).await?;
    let guard = locks.lock("example").acquire().await?;
    println!("token {}", guard.token());
    guard.finish().await?;
    Ok(())
}
