//! Raises, clears and lists watermarks on one server.
use std::sync::Arc;

use lock_core::internal::{Lazy, parse_watermark};
use lock_core::{LockName, Result};
use redis::Value;

use crate::connection::{Connection, STALL_TIMEOUT};
use crate::error::unexpected;
use crate::inspect::scan::Scan;
use crate::protocol::replication::confirmed;
use crate::script::{Script, Word, script};

static WATERMARK: Lazy<Script> = script!("../require_primary.lua", "raise.lua");

pub(crate) async fn raise(connection: &Arc<Connection>, name: &LockName, to: u64) -> Result<u64> {
    match run(connection, name, &[&to], to > 0).await? {
        Value::BulkString(value) => parse_watermark(name, &value),
        other => Err(unexpected(&other)),
    }
}

pub(crate) async fn clear(connection: &Arc<Connection>, name: &LockName) -> Result<()> {
    run(connection, name, &[], true).await.map(drop)
}

/// Returns the names of this server's watermarks, in any order and possibly repeated.
pub(crate) async fn list(connection: &Arc<Connection>) -> Result<Vec<LockName>> {
    let mut scan = Scan::start(connection, connection.keys.watermark_pattern()).await?;
    let mut names = Vec::new();
    while let Some(keys) = scan.next().await? {
        names.extend(keys.iter().filter_map(|key| connection.keys.watermark_name(key)));
    }
    Ok(names)
}

/// The script has a single key, so it works through a proxy and while its slot migrates. With `replicas`, a write
/// returns only once they have confirmed it.
async fn run(main: &Arc<Connection>, name: &LockName, args: &[Word<'_>], is_write: bool) -> Result<Value> {
    let keys: [Word<'_>; 1] = [&main.keys.watermark(name)];
    if !is_write {
        return main.run(&WATERMARK, &keys, args, STALL_TIMEOUT).await;
    }
    confirmed(main, STALL_TIMEOUT, main.for_grants().run(&WATERMARK, &keys, args, STALL_TIMEOUT), |_| true).await
}
