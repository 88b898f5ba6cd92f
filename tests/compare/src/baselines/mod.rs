//! The baselines that fencelock's backends are compared with: two common Redis locking patterns, and the crate rslock.
//! Each baseline is a lock-core backend too, so that only the protocol differs.
use std::sync::OnceLock;
use std::time::Duration;

use lock_config::{Scheme, Schemes};
use lock_core::{Error, ErrorKind, LockUrl, Result};
use lock_redlock::RedlockBackend;

use crate::baselines::counter::CounterBackend;
use crate::baselines::instance::Instance;
use crate::baselines::redlock::ClassicRedlock;
use crate::baselines::rslock::Rslock;
use crate::{DEFAULT_REDLOCK_MAX_TTL, REDLOCK_MAX_TTL};

mod counter;
mod instance;
mod redlock;
mod rslock;

/// The scheme of [`CounterBackend`].
pub(crate) const COUNTER: &str = "redis-counter";

/// The scheme of [`ClassicRedlock`].
pub(crate) const CLASSIC_REDLOCK: &str = "redlock-classic";

/// The scheme of [`Rslock`].
pub(crate) const RSLOCK: &str = "rslock";

/// The scheme of the Redlock backend with its default maximum TTL.
pub(crate) const DEFAULT_REDLOCK: &str = "redlock-default";

/// The schemes that the program has passed to [`main_with`](crate::main_with).
pub(crate) static ADDED_SCHEMES: OnceLock<Vec<Scheme>> = OnceLock::new();

/// Returns the URL schemes that deployments can use: the built-in backends, the baselines, and those that were passed
/// to [`main_with`](crate::main_with).
///
/// `redlock` is configured with a maximum TTL of 2 s, so that trials do not wait a minute after each server start.
pub fn schemes() -> Schemes {
    let built_in = Schemes::builtin()
        .with("redlock", |url| redlock(url, REDLOCK_MAX_TTL))
        .with(DEFAULT_REDLOCK, |url| redlock(url, DEFAULT_REDLOCK_MAX_TTL))
        .with(COUNTER, |url| Ok(CounterBackend::new(instances(url)?.remove(0))))
        .with(CLASSIC_REDLOCK, |url| Ok(ClassicRedlock::new(instances(url)?)))
        .with(RSLOCK, |url| Ok(Rslock::new(server_urls(url)?)));
    ADDED_SCHEMES.get().into_iter().flatten().cloned().fold(built_in, Schemes::with_scheme)
}

fn redlock(url: &LockUrl, max_ttl: Duration) -> Result<RedlockBackend> {
    let mut settings = url.settings();
    let uses_tls = false;
    let servers = lock_redis::RedisConfig::at_hosts(&mut settings, uses_tls)?;
    settings.finish()?;
    Ok(RedlockBackend::over(servers.into_iter().map(lock_redlock::Redis::new), max_ttl))
}

fn instances(url: &LockUrl) -> Result<Vec<Instance>> {
    server_urls(url)?.iter().map(|url| Instance::new(url)).collect()
}

/// Returns a Redis URL for each server in `url`. Fails if `url` names no server.
fn server_urls(url: &LockUrl) -> Result<Vec<String>> {
    let mut settings = url.settings();
    let hosts = settings.hosts();
    settings.finish()?;
    if hosts.is_empty() {
        return Err(Error::new(ErrorKind::InvalidConfig, "invalid URL: expected at least one host"));
    }
    Ok(hosts.iter().map(|host| format!("redis://{}:{}", host.name(), host.port().unwrap_or(6379))).collect())
}
