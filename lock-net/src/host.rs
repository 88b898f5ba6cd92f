//! Finds an address of a host that works.
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use futures_util::TryFutureExt;
use lock_core::{Address, Error, ErrorKind, Result};
use tokio::time::{Instant, sleep_until, timeout};

use crate::error::is_connection_refused;
use crate::race::first_success;
use crate::resolver::Resolver;
use crate::timeouts::Deadline;

/// How often a pending connect is joined by a new one. The first may be stuck on a path that has since recovered, or
/// on an address that DNS has since replaced.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// A configured host, which may have several addresses.
#[derive(Debug)]
pub struct RemoteHost {
    address: Address,
    resolver: Resolver,
}

impl RemoteHost {
    /// How long one address is tried before the next one starts beside it, as RFC 8305 recommends.
    pub const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

    /// Returns the host. Nothing is resolved yet.
    pub fn new(address: Address) -> Self {
        Self { address, resolver: Resolver::default() }
    }

    /// Returns the host and port as configured.
    pub fn address(&self) -> &Address {
        &self.address
    }

    /// Returns the current addresses, of which there is at least one.
    ///
    /// # Errors
    ///
    /// `Unavailable` if the name cannot be resolved.
    pub async fn resolve(&self) -> Result<Vec<SocketAddr>> {
        self.resolver.resolve(&self.address).await
    }

    /// Returns how long the latest DNS lookup took, or zero if it is pending or there was none.
    pub fn lookup_time(&self) -> Duration {
        self.resolver.lookup_time()
    }

    /// Returns the result of the first address on which `attempt` succeeds. An attempt must include a response from
    /// the server, since a dead one may still accept TCP connections.
    ///
    /// # Errors
    ///
    /// The most informative error of any address, or `Unavailable` at the deadline.
    pub async fn connect<T, F>(&self, deadline: Deadline, attempt: impl Fn(SocketAddr) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let addresses = deadline.run("DNS", self.resolve()).await?;
        let errors = Mutex::new(Vec::new());
        let record = |error: Error| errors.lock().unwrap_or_else(PoisonError::into_inner).push(error);
        let round = |addresses: Vec<SocketAddr>| {
            let attempts = addresses.into_iter().map(|address| attempt(address).map_err(record));
            first_success(attempts.collect(), Self::ATTEMPT_DELAY)
        };
        let retries = async {
            let mut started = Instant::now();
            loop {
                sleep_until(started + RETRY_INTERVAL).await;
                started = Instant::now();
                if let Ok(addresses) = self.resolve().await
                    && let Ok(Ok(connection)) = timeout(RETRY_INTERVAL, round(addresses)).await
                {
                    return connection;
                }
            }
        };
        let connected = deadline.run("the server", async {
            tokio::select! {
                biased;
                connection = round(addresses) => Ok(connection.ok()),
                connection = retries => Ok(Some(connection)),
            }
        });
        match connected.await {
            Ok(Some(connection)) => return Ok(connection),
            Ok(None) => {}
            Err(error) => record(error),
        }
        let errors = errors.into_inner().unwrap_or_else(PoisonError::into_inner);
        // A refusal is usually that of an address family on which the server does not listen.
        let rank = |error: &Error| (error.kind() == ErrorKind::Unavailable, is_connection_refused(error));
        Err(errors.into_iter().min_by_key(rank).expect("an attempt has failed or timed out"))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tokio::time::sleep;

    use super::*;
    use crate::SharedTimeouts;

    /// Returns the number of the attempt that succeeds, when each takes the seconds that `duration` gives for it.
    async fn winner(duration: impl Fn(u32) -> u64) -> Result<u32> {
        let attempts = Cell::new(0);
        let attempt = |_| {
            let number = attempts.replace(attempts.get() + 1);
            let delay = sleep(Duration::from_secs(duration(number)));
            async move {
                delay.await;
                Ok(number)
            }
        };
        RemoteHost::new(("127.0.0.1", 1).into()).connect(SharedTimeouts::default().connect_deadline(), attempt).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_stuck_attempt_is_overtaken_and_a_slow_one_is_kept() {
        assert_eq!(winner(|number| if number < 2 { 100 } else { 1 }).await.unwrap(), 2);
        assert_eq!(winner(|_| 9).await.unwrap(), 0);
        let error = winner(|_| 11).await.unwrap_err();
        assert_eq!(error.to_string(), "no response from the server within the connect_timeout of 10s");
    }
}
