//! A process that increments the counter under the lock, until it receives SIGTERM.
use std::io::{Write, stdin, stdout};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use lock_config::LockConfig;
use lock_core::Lease;
use signal_hook::consts::SIGTERM;

use super::counter::Request;

/// The variable that makes this program a worker. It contains the configuration.
pub(crate) const CONFIG: &str = "MIGRATION_TEST_CONFIG";

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn work(config: &str) -> ExitCode {
    let is_stopping = Arc::new(AtomicBool::new(false));
    signal_hook::flag::register(SIGTERM, Arc::clone(&is_stopping)).unwrap();
    let locks = serde_json::from_str::<LockConfig>(config).unwrap().connect().await.unwrap();
    while !is_stopping.load(Ordering::Relaxed) {
        let guard = locks.lock("counter").acquire().await.unwrap();
        // The worker does not check its lease. That is left to the fence.
        if let Some(value) = send(&guard.lease(), None) {
            send(&guard.lease(), Some(value + 1));
        }
        // After a pause, this reports that the lock was lost.
        let _ = guard.finish().await;
        // On a service without a queue, this lets the others acquire the lock.
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    locks.close(Duration::from_secs(5)).await;
    ExitCode::SUCCESS
}

/// Returns the counter's value, or `None` if it has rejected the token.
fn send(lease: &Lease, write: Option<u64>) -> Option<u64> {
    let request = Request { token: lease.token().as_u64(), deadline: lease.deadline().since_boot(), write };
    writeln!(stdout(), "{}", serde_json::to_string(&request).unwrap()).unwrap();
    serde_json::from_str(&stdin().lines().next().unwrap().unwrap()).unwrap()
}
