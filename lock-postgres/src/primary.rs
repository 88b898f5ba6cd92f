//! Chooses the primary among the configured hosts.
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{Error, ErrorKind, Result};
use tokio::time::timeout;

use crate::connection::Connection;
use crate::error::column;
use crate::statement::Statement;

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
