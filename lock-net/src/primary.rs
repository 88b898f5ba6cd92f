//! Finds the hosts of a database that accept writes.
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use lock_core::{Error, ErrorKind, Result};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::error::is_tls_failure;

/// How often the other hosts are retried while one is unresponsive. One of them may have been promoted meanwhile.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The minimum time to wait for the other hosts once one host is known to accept writes. The value is a compromise. It
/// has to be long enough to notice a second primary that is busy, but an unresponsive host delays each new connection
/// by this much.
const GRACE: Duration = Duration::from_secs(1);

/// Returns a connection to each host that accepts writes, in the configured order. `hosts` is the number of hosts.
/// `open` connects to the host with the given index, and must fail if that host is a standby.
///
/// # Errors
///
/// The first permanent error of a host, or `Unavailable` with all errors.
pub async fn find_writable<C, F>(hosts: usize, open: impl Fn(usize) -> F) -> Result<Vec<C>>
where
    F: Future<Output = Result<C>>,
{
    let retries = async {
        loop {
            sleep(RETRY_INTERVAL).await;
            let limit = (RETRY_INTERVAL + GRACE) * 2;
            let Ok(result) = timeout(limit, try_all(hosts, &open)).await else { continue };
            if let Ok(writable) = result {
                return writable;
            }
        }
    };
    tokio::select! {
        biased;
        result = try_all(hosts, &open) => result,
        writable = retries, if hosts > 1 => Ok(writable),
    }
}

/// Connects to all hosts concurrently. The first success does not end the search, because that host may be an old
/// primary that still accepts writes. The other hosts get as much additional time as the first success took, and at
/// least `GRACE`.
async fn try_all<C, F>(hosts: usize, open: &impl Fn(usize) -> F) -> Result<Vec<C>>
where
    F: Future<Output = Result<C>>,
{
    let started = Instant::now();
    let mut attempts = FuturesUnordered::from_iter((0..hosts).map(|index| async move { (index, open(index).await) }));
    let mut errors = Vec::new();
    let mut writable = loop {
        match attempts.next().await {
            Some((index, Ok(connection))) => break vec![(index, connection)],
            Some((_, Err(error))) => errors.push(error),
            None => return Err(summarize(errors)),
        }
    };

    let deadline = Instant::now() + started.elapsed().max(GRACE);
    while let Ok(Some((index, result))) = timeout_at(deadline, attempts.next()).await {
        if let Ok(connection) = result {
            writable.push((index, connection));
        }
    }
    writable.sort_by_key(|(index, _)| *index);
    Ok(writable.into_iter().map(|(_, connection)| connection).collect())
}

/// Combines the errors of all hosts. A TLS failure is permanent only if every host has one.
fn summarize(mut errors: Vec<Error>) -> Error {
    let all_fail_tls = errors.iter().all(is_tls_failure);
    let is_permanent = |error: &Error| !error.is_retryable() && (all_fail_tls || !is_tls_failure(error));
    match errors.iter().position(is_permanent) {
        Some(index) => errors.swap_remove(index),
        None if errors.is_empty() => Error::new(ErrorKind::InvalidConfig, "no server is configured"),
        None if errors.len() == 1 => errors.swap_remove(0),
        None => Error::summary(Vec::from_iter(errors.iter().map(Error::to_string)).join("; "), &errors),
    }
}
