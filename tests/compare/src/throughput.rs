//! The throughput of a deployment without faults.
use std::time::Duration;

use lock_core::{Clock, Lock, LockClient, Result};
use tokio::task::JoinSet;

use crate::error::TrialResult;
use crate::{Deployment, TTL, client};

/// The number of concurrent tasks. Each has its own lock.
pub(crate) const TASKS: usize = 16;

/// Long enough for a JVM to compile its hot code.
const WARM_UP: Duration = Duration::from_secs(3);

const SAMPLE: Duration = Duration::from_secs(1);

/// Returns how many acquire-release cycles one client completes per second, as the median of three samples.
pub(crate) async fn measure(deployment: &Deployment) -> TrialResult<u64> {
    let servers = (deployment.start)().await?;
    let client = client(&(servers.direct_url() + &deployment.url_suffix(TTL))).map_err(std::io::Error::other)?;
    total_rate(&client, WARM_UP).await?;
    let mut rates = [0.0; 3];
    for rate in &mut rates {
        *rate = total_rate(&client, SAMPLE).await?;
    }
    rates.sort_by(f64::total_cmp);
    let [_, median, _] = rates;
    Ok(median as u64)
}

/// Runs all tasks for `time`, and returns the sum of their cycles per second.
async fn total_rate(client: &LockClient, time: Duration) -> std::io::Result<f64> {
    let locks = (0..TASKS).map(|task| client.lock(format!("throughput/{task}")).ttl(TTL));
    let tasks = JoinSet::from_iter(locks.map(|lock| cycles_per_second(lock, time)));
    let total: Result<f64> = tasks.join_all().await.into_iter().sum();
    total.map_err(std::io::Error::other)
}

async fn cycles_per_second(lock: Lock, time: Duration) -> Result<f64> {
    let clock = Clock::system();
    let start = clock.now();
    let mut cycles = 0.0;
    while clock.now().since(start) < time {
        lock.acquire().await?.release().await?;
        cycles += 1.0;
    }
    Ok(cycles / clock.now().since(start).as_secs_f64())
}
