//! Chooses the primary among the configured hosts.
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use lock_core::{Error, ErrorKind, Result};
use lock_net::{RemoteHost, is_tls_failure};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::connection::Connection;
use crate::error::column;
use crate::statement::Statement;

/// How often the other hosts are retried while one is unresponsive. One of them may have been promoted meanwhile.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the ID of the cluster, and the server's timeline as eight hexadecimal digits.
const TIMELINE: &str =
    "SELECT system_identifier, left(pg_walfile_name(pg_current_wal_lsn()), 8) FROM pg_control_system()";

/// Returns a connection to the primary. `open` connects to the host with an index, if it accepts writes.
pub(crate) async fn find<F>(hosts: usize, open: impl Fn(usize) -> F) -> Result<Connection>
where
    F: Future<Output = Result<Connection>>,
{
    let retries = async {
        loop {
            sleep(RETRY_INTERVAL).await;
            if let Ok(Ok(connection)) = timeout(RETRY_INTERVAL * 2, try_all(hosts, &open)).await {
                return connection;
            }
        }
    };
    tokio::select! {
        biased;
        result = try_all(hosts, &open) => result,
        connection = retries, if hosts > 1 => Ok(connection),
    }
}

/// Once a host has accepted, the others get as long again, because an old primary also accepts writes.
async fn try_all<F>(hosts: usize, open: &impl Fn(usize) -> F) -> Result<Connection>
where
    F: Future<Output = Result<Connection>>,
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
    let grace = started.elapsed().max(RemoteHost::ATTEMPT_DELAY);
    let deadline = Instant::now() + grace;
    while let Ok(Some((index, result))) = timeout_at(deadline, attempts.next()).await {
        writable.extend(result.ok().map(|connection| (index, connection)));
    }
    writable.sort_by_key(|(index, _)| *index);
    let mut connections = Vec::from_iter(writable.into_iter().map(|(_, connection)| connection));
    let chosen = if connections.len() > 1 { last_promoted(&mut connections, grace * 2).await } else { 0 };
    Ok(connections.swap_remove(chosen))
}

/// Returns the index of the server with the highest timeline, which each promotion increases. Among equals, unrelated
/// servers and those that do not report one, the first wins.
async fn last_promoted(connections: &mut [Connection], limit: Duration) -> usize {
    let timeline = async |connection: &mut Connection| {
        let rows = timeout(limit, connection.execute(&Statement::select(TIMELINE), limit)).await.ok()?.ok()?;
        Some((column::<i64>(rows.first(), 0).ok()?, column::<String>(rows.first(), 1).ok()?))
    };
    let timelines = join_all(connections.iter_mut().map(timeline)).await;
    let known = Vec::from_iter(timelines.iter().enumerate().filter_map(|(index, it)| Some((index, it.as_ref()?))));
    let related = known.iter().filter(|(_, (cluster, _))| *cluster == known[0].1.0);
    related.rev().max_by_key(|(_, (_, timeline))| timeline).map_or(0, |(index, _)| *index)
}

/// Combines the errors of all hosts. A TLS failure is permanent only if every host has one.
fn summarize(mut errors: Vec<Error>) -> Error {
    let all_fail_tls = errors.iter().all(is_tls_failure);
    let is_permanent = |error: &Error| !error.is_retryable() && (all_fail_tls || !is_tls_failure(error));
    match errors.iter().position(is_permanent) {
        Some(index) => errors.swap_remove(index),
        None if errors.is_empty() => Error::new(ErrorKind::InvalidConfig, "no PostgreSQL server is configured"),
        None if errors.len() == 1 => errors.swap_remove(0),
        None => Error::new(ErrorKind::Unavailable, Vec::from_iter(errors.iter().map(Error::to_string)).join("; ")),
    }
}
