//! What is compared with the backends: locks on Redis as most write them. They go through the same core, so that what differs is the
//! protocol alone.
use std::time::Duration;

use lock_config::Schemes;
use lock_core::{Error, ErrorKind, LockUrl, Result};
use lock_redlock::RedlockBackend;

use crate::baselines::counter::CounterBackend;
use crate::baselines::instance::Instance;
use crate::baselines::redlock::ClassicRedlock;
use crate::{DEFAULT_LONGEST_LEASE, LONGEST_LEASE};

mod counter;
mod instance;
mod redlock;

/// The scheme of [`CounterBackend`].
pub(crate) const COUNTER: &str = "redis-counter";

/// The scheme of [`ClassicRedlock`].
pub(crate) const CLASSIC_REDLOCK: &str = "redlock-classic";

/// The scheme of the Redlock backend with its default maximum TTL.
pub(crate) const DEFAULT_REDLOCK: &str = "redlock-default";

/// Returns the URL schemes that deployments can use: the built-in backends and the two baselines.
///
/// `redlock` is configured with a maximum TTL of 2 s, so that trials do not wait a minute after each server start.
pub fn schemes() -> Schemes {
    Schemes::builtin()
        .with("redlock", |url| redlock(url, LONGEST_LEASE))
        .with(DEFAULT_REDLOCK, |url| redlock(url, DEFAULT_LONGEST_LEASE))
        .with(COUNTER, |url| Ok(CounterBackend::new(instances(url)?.remove(0))))
        .with(CLASSIC_REDLOCK, |url| Ok(ClassicRedlock::new(instances(url)?)))
}

fn redlock(url: &LockUrl, max_ttl: Duration) -> Result<RedlockBackend> {
    let mut settings = url.settings();
    let servers = lock_redis::RedisConfig::at_hosts(&mut settings, false)?;
    settings.finish()?;
    Ok(RedlockBackend::over(servers.into_iter().map(lock_redlock::Redis::new), max_ttl))
}

/// The servers that a URL names, of which there is one at least.
fn instances(url: &LockUrl) -> Result<Vec<Instance>> {
    let mut settings = url.settings();
    let hosts = settings.hosts();
    settings.finish()?;
    let instances = hosts.iter().map(|host| Instance::new(host.name(), host.port().unwrap_or(6379)));
    let instances = instances.collect::<Result<Vec<_>>>()?;
    if instances.is_empty() {
        Err(Error::new(ErrorKind::InvalidConfig, "invalid URL: expected at least one host"))
    } else {
        Ok(instances)
    }
}
