//! Reads the holders and the waiters of locks on one server.
pub(crate) mod scan;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::try_join_all;
use lock_core::internal::Lazy;
use lock_core::{Error, ErrorKind, Holder, LockName, Mode, Result, report_progress};

use self::scan::Scan;
use crate::connection::reconnect::Connector;
use crate::connection::{Connection, STALL_TIMEOUT};
use crate::error::unexpected;
use crate::script::{Script, Word, script};
use crate::stored_grant::{StoredGrant, remaining, values};

static GRANTS: Lazy<Script> = script!(inspecting: "../require_primary.lua", "grants.lua");
static HOLDERS: Lazy<Script> =
    script!(inspecting: "../require_primary.lua", "../protocol/shared/readers.lua", "holders.lua");
static WAITERS: Lazy<Script> = script!("waiters.lua");

/// How much of each value a listing reads. A grant is shorter, and the values of one step have to fit in a response.
const LISTED_VALUE_BYTES: usize = 4096;

pub(crate) async fn grant(connection: &Arc<Connection>, name: &LockName) -> Result<Option<StoredGrant>> {
    let key = connection.keys.lock(name);
    let stored = StoredGrant::from_response(connection.run(&GRANTS, &[&key], &[], STALL_TIMEOUT).await?)?;
    // A replica can lag, so only a primary can show that the lock is free.
    if stored.is_none() {
        connection.require_primary().map_err(|error| connection.explain(error, &key))?;
    }
    Ok(stored)
}

/// Returns the holders of a lock that was found to be shared, sorted by fencing token.
pub(crate) async fn holders(connection: &Arc<Connection>, name: &LockName) -> Result<Vec<Holder>> {
    let lock = connection.keys.lock(name);
    let readers = connection.keys.readers(name);
    let response = connection.run(&HOLDERS, &[&lock, &readers], &[], STALL_TIMEOUT).await?;
    let rows: Vec<(Vec<u8>, i64, bool)> = redis::from_redis_value_ref(&response).map_err(|_| unexpected(&response))?;
    // A replica can lag, so only a primary can show that the lock has no holders.
    if rows.is_empty() {
        connection.require_primary().map_err(|error| connection.explain(error, &lock))?;
    }
    let mut holders = Vec::with_capacity(rows.len());
    for (value, left, is_reader) in rows {
        let mode = if is_reader { Mode::Shared } else { Mode::Exclusive };
        holders.push(StoredGrant::new(value, remaining(left)).holder(name.clone()).with_mode(mode));
    }
    holders.sort_by_key(|holder| holder.token);
    Ok(holders)
}

pub(crate) async fn queued_claims(connector: &Connector, name: &LockName) -> Result<Vec<Holder>> {
    if connector.dialer.config.is_proxied {
        return Err(Error::new(ErrorKind::Unsupported, "waiters do not queue with proxy=true").without_effect());
    }
    let connection = connector.get().await?;
    let response = connection.run(&WAITERS, &[&connection.keys.queue(name)], &[], STALL_TIMEOUT).await?;
    let rows: Vec<(String, String)> = redis::from_redis_value_ref(&response).map_err(|_| unexpected(&response))?;
    let claims = rows.into_iter().map(|(owner, mode)| {
        Holder::new(name.clone(), owner).with_mode(if mode == "shared" { Mode::Shared } else { Mode::Exclusive })
    });
    Ok(claims.collect())
}

pub(crate) async fn list(connection: &Arc<Connection>, name_prefix: &str) -> Result<Vec<(LockName, StoredGrant)>> {
    // In a cluster, a script can read only one slot.
    let batch_size = if connection.config().role().is_in_cluster() { 1 } else { usize::MAX };
    let mut scan = Scan::start(connection, connection.keys.pattern(name_prefix)).await?;
    let mut found = BTreeMap::new();
    while let Some(keys) = scan.next().await? {
        let names = keys.iter().filter_map(|key| connection.keys.name(key)).collect::<Vec<_>>();
        let batches = try_join_all(names.chunks(batch_size).map(|names| grants(connection, names))).await?;
        for (name, stored) in batches.into_iter().flatten() {
            scan.limits.count(name.as_str().len() + stored.value.len())?;
            found.insert(name, stored);
        }
        report_progress();
    }
    Ok(found.into_iter().collect())
}

/// Returns the grants of those locks that are still held.
async fn grants(connection: &Arc<Connection>, names: &[LockName]) -> Result<Vec<(LockName, StoredGrant)>> {
    let keys = names.iter().map(|name| connection.keys.lock(name)).collect::<Vec<_>>();
    let keys = keys.iter().map(|key| key as Word<'_>).collect::<Vec<_>>();
    // With RESP2, SCAN does not filter by type, so some of the keys might not be strings. MGET skips such a key,
    // whereas the script's default, GET, would fail.
    let command = if connection.config().uses_resp2() { "MGET" } else { "GET" };
    let args: [Word<'_>; 2] = [&command, &LISTED_VALUE_BYTES];
    let mut response = values(connection.run(&GRANTS, &keys, &args, STALL_TIMEOUT).await?)?.into_iter();
    let mut held = Vec::new();
    for name in names {
        if let Some(stored) = StoredGrant::read(&mut response) {
            held.push((name.clone(), stored));
        }
    }
    Ok(held)
}
