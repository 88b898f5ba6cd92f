//! Finds a working address among the addresses of a host.
use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::Duration;

use futures_util::FutureExt;
use lock_core::internal::lock;
use lock_core::{Address, Error, ErrorKind, Result};
use tokio::time::{Instant, sleep_until, timeout};

use crate::detour::Detour;
use crate::error::{is_connection_refused, is_rejection};
use crate::race::first_success;
use crate::resolver::Resolver;
use crate::timeouts::Deadline;

/// How often new attempts start while the first attempts are still pending. The first attempts may be stuck on a
/// network path that has since recovered, or on an address that DNS has since replaced.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The outcome of trying the addresses of a host.
enum Outcome<T> {
    Connected(T),
    /// The server at the preferred address has rejected the client, so no other address is tried.
    Rejected(Error),
    /// The attempts on all addresses have failed.
    AllFailed,
}

/// An attempt has failed, but another address may still work.
struct AddressFailed;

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

    /// Sets the delay to use instead of [`ATTEMPT_DELAY`](Self::ATTEMPT_DELAY). The delay is shortened if the deadline
    /// would otherwise leave too little time to try all addresses.
    #[must_use]
    pub fn with_attempt_delay(self, attempt_delay: Duration) -> Self {
        Self { attempt_delay, ..self }
    }

    /// Sets the detour of a host that is created after its backend.
    #[cfg(feature = "http")]
    pub(crate) fn with_detour(self, detour: Detour) -> Self {
        Self { detour, ..self }
    }

    /// Returns whether connections go through a test's relays. A client crate that resolves the host name itself would
    /// bypass those relays.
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
        // `false` sorts first and the sort is stable, so this only moves the preferred address to the front.
        addresses.sort_by_key(|address| Some(*address) != preferred);
        Ok(addresses)
    }

    /// Calls `attempt` on the host's addresses, and returns the first successful result. `attempt` receives the
    /// address, and whether the host has other addresses. It must not succeed before the server has sent a response,
    /// since a dead server may still accept TCP connections.
    ///
    /// # Errors
    ///
    /// The most informative error of any address, or `Unavailable` at the deadline.
    pub async fn connect<T, F>(&self, deadline: Deadline, attempt: impl Fn(SocketAddr, bool) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let addresses = deadline.run("DNS", self.resolve()).await?;
        // The attempts are dropped at the deadline. Their errors are collected here, so that they can still be reported
        // then.
        let errors = &Mutex::new(Vec::new());

        let race_addresses = |addresses: Vec<SocketAddr>| {
            let has_others = addresses.len() > 1;
            let time_per_address = deadline.timeout.div_f32(addresses.len() as f32 + 1.0);
            let mut attempts = Vec::with_capacity(addresses.len());
            for address in addresses {
                let connecting = attempt(address, has_others);
                attempts.push(connecting.map(move |result| self.record_attempt(address, result, errors)));
            }
            first_success(attempts, self.attempt_delay.min(time_per_address))
                .map(|result| result.unwrap_or(Outcome::AllFailed))
        };
        let retries = async {
            let mut started = Instant::now();
            loop {
                sleep_until(started + RETRY_INTERVAL).await;
                started = Instant::now();
                let Ok(current_addresses) = self.resolve().await else { continue };
                match timeout(RETRY_INTERVAL, race_addresses(current_addresses)).await {
                    // A retry that fails or times out decides nothing, since the first attempts are still pending.
                    Ok(Outcome::AllFailed) | Err(_) => {}
                    Ok(outcome) => return outcome,
                }
            }
        };
        let first_outcome = async {
            tokio::select! {
                biased;
                outcome = race_addresses(addresses) => Ok(outcome),
                outcome = retries => Ok(outcome),
            }
        };

        match deadline.run("the server", first_outcome).await {
            Ok(Outcome::Connected(connection)) => return Ok(connection),
            Ok(Outcome::Rejected(error)) => return Err(error),
            Ok(Outcome::AllFailed) => {}
            Err(timed_out) => lock(errors).push(timed_out),
        }
        Err(most_informative(lock(errors).drain(..)))
    }

    /// Updates the preferred address after an attempt. An error that is not final is added to `errors`.
    fn record_attempt<T>(
        &self,
        address: SocketAddr,
        result: Result<T>,
        errors: &Mutex<Vec<Error>>,
    ) -> Result<Outcome<T>, AddressFailed> {
        match result {
            Ok(connection) => {
                *lock(&self.preferred) = Some(address);
                Ok(Outcome::Connected(connection))
            }
            Err(error) => {
                let was_preferred = lock(&self.preferred).take_if(|preferred| *preferred == address).is_some();
                // Only the preferred address is known to be the right server, so only its rejection is final.
                if was_preferred && is_rejection(&error) {
                    return Ok(Outcome::Rejected(error));
                }
                lock(errors).push(error);
                Err(AddressFailed)
            }
        }
    }
}

/// Chooses the error to report. Any other kind of error is preferred to `Unavailable`. A refused connection is the last
/// choice, since it usually means only that the server does not listen on that address family.
fn most_informative(errors: impl Iterator<Item = Error>) -> Error {
    // `false` is less than `true`, so the minimum is an error that is neither unavailable nor refused, if there is one.
    errors
        .min_by_key(|error| (error.kind() == ErrorKind::Unavailable, is_connection_refused(error)))
        .expect("an attempt has failed or timed out")
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tokio::time::sleep;

    use super::*;
    use crate::SharedTimeouts;

    /// Returns the number of the attempt that succeeds first. Attempt number `n` takes `duration(n)` seconds.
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
