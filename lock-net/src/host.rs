//! Finds an address of a host that works.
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

/// How often new attempts start while the first ones are pending. Those may be stuck on a path that has since
/// recovered, or on an address that DNS has since replaced.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The outcome of an attempt after which no other address is tried.
enum FinalOutcome<T> {
    Connected(T),
    /// The server at the preferred address has rejected the client.
    Rejected(Error),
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
        // Moves the preferred address to the front.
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
        // The errors are collected outside of the attempts, which are dropped at the deadline.
        let errors = &Mutex::new(Vec::new());

        let race_addresses = |addresses: Vec<SocketAddr>| {
            let has_others = addresses.len() > 1;
            let time_per_address = deadline.timeout.div_f32(addresses.len() as f32 + 1.0);
            let mut attempts = Vec::with_capacity(addresses.len());
            for address in addresses {
                let connecting = attempt(address, has_others);
                attempts.push(connecting.map(move |result| self.record_attempt(address, result, errors)));
            }
            first_success(attempts, self.attempt_delay.min(time_per_address)).map(Result::ok)
        };
        let retries = async {
            let mut started = Instant::now();
            loop {
                sleep_until(started + RETRY_INTERVAL).await;
                started = Instant::now();
                let Ok(current_addresses) = self.resolve().await else { continue };
                if let Ok(Some(outcome)) = timeout(RETRY_INTERVAL, race_addresses(current_addresses)).await {
                    return outcome;
                }
            }
        };
        let first_outcome = async {
            tokio::select! {
                biased;
                outcome = race_addresses(addresses) => Ok(outcome),
                outcome = retries => Ok(Some(outcome)),
            }
        };

        match deadline.run("the server", first_outcome).await {
            Ok(Some(FinalOutcome::Connected(connection))) => return Ok(connection),
            Ok(Some(FinalOutcome::Rejected(error))) => return Err(error),
            // Every address has failed.
            Ok(None) => {}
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
    ) -> Result<FinalOutcome<T>, AddressFailed> {
        match result {
            Ok(connection) => {
                *lock(&self.preferred) = Some(address);
                Ok(FinalOutcome::Connected(connection))
            }
            Err(error) => {
                let was_preferred = lock(&self.preferred).take_if(|preferred| *preferred == address).is_some();
                // Only the preferred address is known to be the right server, so only its rejection is final.
                if was_preferred && is_rejection(&error) {
                    return Ok(FinalOutcome::Rejected(error));
                }
                lock(errors).push(error);
                Err(AddressFailed)
            }
        }
    }
}

/// Prefers any other kind to `Unavailable`. A refused connection comes last, since it usually concerns an address
/// family on which the server does not listen.
fn most_informative(errors: impl Iterator<Item = Error>) -> Error {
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
