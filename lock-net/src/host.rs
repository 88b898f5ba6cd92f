//! Finds an address of a host that works.
use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::Duration;

use futures_util::FutureExt;
use lock_core::internal::lock;
use lock_core::{Address, Error, ErrorKind, Result};
use tokio::time::{Instant, sleep_until, timeout};

use crate::detour::Detour;
use crate::error::{is_connection_refused, is_tls_failure};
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
    detour: Detour,
    attempt_delay: Duration,
    /// The address of the latest connection, which is tried first for as long as DNS returns it.
    preferred: Mutex<Option<SocketAddr>>,
}

impl RemoteHost {
    /// The delay before a concurrent connection attempt starts on the next address, as RFC 8305 recommends.
    pub const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

    /// Creates a host without resolving its name.
    pub fn new(address: Address) -> Self {
        Self {
            address,
            resolver: Resolver::default(),
            detour: Detour::current(),
            attempt_delay: Self::ATTEMPT_DELAY,
            preferred: Mutex::default(),
        }
    }

    /// Replaces [`ATTEMPT_DELAY`](Self::ATTEMPT_DELAY). It is shortened if the deadline leaves too little time for all
    /// addresses.
    #[must_use]
    pub fn with_attempt_delay(self, attempt_delay: Duration) -> Self {
        Self { attempt_delay, ..self }
    }

    /// Sets the detour of a host that is created after its backend.
    #[cfg(feature = "http")]
    pub(crate) fn with_detour(self, detour: Detour) -> Self {
        Self { detour, ..self }
    }

    /// Returns whether connections go through relays, which a client crate that resolves the name itself would bypass.
    pub fn has_detour(&self) -> bool {
        self.detour.is_set()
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
        let servers = self.resolver.resolve(&self.address).await?;
        let mut addresses = Vec::from_iter(servers.into_iter().map(|server| self.detour.address_for(server)));
        let preferred = *lock(&self.preferred);
        addresses.sort_by_key(|address| Some(*address) != preferred);
        Ok(addresses)
    }

    /// Returns the result of the first address on which `attempt` succeeds. An attempt must include a response from
    /// the server, since a dead one may still accept TCP connections. Its second argument indicates whether there are
    /// other addresses.
    ///
    /// # Errors
    ///
    /// The most informative error of any address, or `Unavailable` at the deadline.
    pub async fn connect<T, F>(&self, deadline: Deadline, attempt: impl Fn(SocketAddr, bool) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let addresses = deadline.run("DNS", self.resolve()).await?;
        let errors = &Mutex::new(Vec::new());
        // Only the preferred address is known to be the right server, so only its rejection is final.
        let attempt = |address: SocketAddr, has_others: bool| {
            attempt(address, has_others).map(move |result| match result {
                Ok(connection) => {
                    *lock(&self.preferred) = Some(address);
                    Ok(Ok(connection))
                }
                Err(error) => {
                    let was_preferred = lock(&self.preferred).take_if(|preferred| *preferred == address).is_some();
                    if was_preferred && error.kind() == ErrorKind::Denied && !is_tls_failure(&error) {
                        return Ok(Err(error));
                    }
                    lock(errors).push(error);
                    Err(())
                }
            })
        };
        let round = |addresses: Vec<SocketAddr>| {
            let delay = self.attempt_delay.min(deadline.timeout.div_f32(addresses.len() as f32 + 1.0));
            first_success(addresses.iter().map(|address| attempt(*address, addresses.len() > 1)).collect(), delay)
        };
        let retries = async {
            let mut started = Instant::now();
            loop {
                sleep_until(started + RETRY_INTERVAL).await;
                started = Instant::now();
                if let Ok(addresses) = self.resolve().await
                    && let Ok(Ok(result)) = timeout(RETRY_INTERVAL, round(addresses)).await
                {
                    return result;
                }
            }
        };
        let connected = deadline.run("the server", async {
            tokio::select! {
                biased;
                result = round(addresses) => Ok(result.ok()),
                result = retries => Ok(Some(result)),
            }
        });
        match connected.await {
            Ok(Some(result)) => return result,
            Ok(None) => {}
            Err(error) => lock(errors).push(error),
        }
        // A refusal is usually that of an address family on which the server does not listen.
        let rank = |error: &Error| (error.kind() == ErrorKind::Unavailable, is_connection_refused(error));
        Err(lock(errors).drain(..).min_by_key(rank).expect("an attempt has failed or timed out"))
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
        let attempt = |_, _| {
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
