//! Chooses the primary among the configured hosts.
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use lock_core::{Error, ErrorKind, Result};
use lock_net::is_tls_failure;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::connection::Connection;
use crate::error::column;
use crate::statement::Statement;

/// How often the other hosts are retried while one is unresponsive. One of them may have been promoted meanwhile.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// How long the other hosts may take at least, once one has accepted. A busy primary must not go unnoticed, but an
/// unresponsive host delays each new connection by this much.
const GRACE: Duration = Duration::from_secs(1);

/// The start of the error for a promoted standby whose old primary can still commit.
pub(crate) const TWO_PRIMARIES: &str = "several servers accept writes";

/// The columns of a [`Candidate`]. Without `pg_read_all_stats`, `sync_state` is NULL.
const CANDIDATE: &str = "
    SELECT system_identifier, left(pg_walfile_name(pg_current_wal_lsn()), 8),
        current_setting('synchronous_standby_names') = ''
            OR EXISTS (SELECT FROM pg_stat_replication WHERE sync_state IS DISTINCT FROM 'async')
    FROM pg_control_system()";

/// A server that accepts writes.
struct Candidate {
    cluster: i64,
    /// Eight hexadecimal digits. Each promotion increases it.
    timeline: String,
    /// `false` if it certainly waits for a synchronous standby that it does not have.
    can_commit: bool,
}

/// Returns a connection to each host that accepts writes, in the configured order. `open` connects to the host with an
/// index, and fails for a standby.
pub(crate) async fn find_writable<F>(hosts: usize, open: impl Fn(usize) -> F) -> Result<Vec<Connection>>
where
    F: Future<Output = Result<Connection>>,
{
    let retries = async {
        loop {
            sleep(RETRY_INTERVAL).await;
            if let Ok(Ok(writable)) = timeout((RETRY_INTERVAL + GRACE) * 2, try_all(hosts, &open)).await {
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

/// Once a host has accepted, the others get as long again, because an old primary also accepts writes.
async fn try_all<F>(hosts: usize, open: &impl Fn(usize) -> F) -> Result<Vec<Connection>>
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
    let deadline = Instant::now() + started.elapsed().max(GRACE);
    while let Ok(Some((index, result))) = timeout_at(deadline, attempts.next()).await {
        writable.extend(result.ok().map(|connection| (index, connection)));
    }
    writable.sort_by_key(|(index, _)| *index);
    Ok(writable.into_iter().map(|(_, connection)| connection).collect())
}

/// Returns the connection to the server that was promoted last. Among equals, as with two poolers for one server, and
/// among unrelated servers, the first wins.
///
/// Fails if an earlier primary can still commit. It may have holders that the promoted server does not know of.
pub(crate) async fn choose(mut writable: Vec<Connection>, limit: Duration) -> Result<Connection> {
    if writable.len() == 1 {
        return Ok(writable.remove(0));
    }
    let responses = timeout(limit, join_all(writable.iter_mut().map(|connection| describe(connection, limit)))).await;
    let responses =
        responses.map_err(|_| Error::new(ErrorKind::Unavailable, "no response from one of the primaries"))?;
    // Some services do not have these functions.
    let Ok(candidates) = responses.into_iter().collect::<Result<Vec<_>>>() else { return Ok(writable.remove(0)) };
    let related = Vec::from_iter(candidates.iter().enumerate().filter(|(_, it)| it.cluster == candidates[0].cluster));
    let (chosen, newest) = *related.iter().rev().max_by_key(|(_, it)| &it.timeline).expect("the first is related");
    if let Some((old, _)) = related.iter().find(|(_, it)| it.timeline < newest.timeline && it.can_commit) {
        let (old, new) = (&writable[*old].server, &writable[chosen].server);
        let message = format!("{TWO_PRIMARIES}: {new} was promoted, but {old} still commits; stop one of them");
        return Err(Error::new(ErrorKind::Unavailable, message));
    }
    Ok(writable.remove(chosen))
}

async fn describe(connection: &mut Connection, limit: Duration) -> Result<Candidate> {
    let rows = connection.execute(&Statement::select(CANDIDATE), limit).await?;
    let row = rows.first();
    Ok(Candidate { cluster: column(row, 0)?, timeline: column(row, 1)?, can_commit: column(row, 2)? })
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
