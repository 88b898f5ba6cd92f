//! The throughput of a deployment without faults.
use std::time::Duration;

use lock_core::{Clock, Lock, Result};
use tokio::task::JoinSet;

use crate::error::Played;
use crate::{Deployment, TTL, client};

/// The number of concurrent tasks. Each has its own lock.
pub(crate) const TASKS: usize = 16;

/// Long enough for a JVM to compile its hot code.
const WARM_UP: Duration = Duration::from_secs(3);

const SAMPLE: Duration = Duration::from_secs(1);

/// Returns the acquire and release cycles per second of one client, as the median of three samples.
pub(crate) async fn measure(deployment: &Deployment) -> Played<u64> {
    let servers = (deployment.start)().await?;
    let client = client(&(servers.direct_url() + &deployment.url_suffix(TTL))).map_err(std::io::Error::other)?;
    let mut rates = Vec::new();
    for time in [WARM_UP, SAMPLE, SAMPLE, SAMPLE] {
        let locks = (0..TASKS).map(|task| client.lock(format!("throughput/{task}")).ttl(TTL));
        let tasks = JoinSet::from_iter(locks.map(|lock| cycles_per_second(lock, time)));
        rates.push(tasks.join_all().await.into_iter().sum::<Result<f64>>().map_err(std::io::Error::other)?);
    }
    rates[1..].sort_by(f64::total_cmp);
    Ok(rates[2] as u64)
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
