//! Raises, clears and lists watermarks on one server.
use std::sync::Arc;

use lock_core::internal::{Lazy, parse_watermark};
use lock_core::{LockName, Result};
use redis::Value;

use crate::connection::{Connection, STALL_TIMEOUT};
use crate::error::unexpected;
use crate::inspect::scan::Scan;
use crate::protocol::replication::run_confirmed;
use crate::script::{Script, Word, script};

/// The script has a single key, so it works through a proxy and while its slot migrates.
static WATERMARK: Lazy<Script> = script!("../require_primary.lua", "raise.lua");

pub(crate) async fn raise(connection: &Arc<Connection>, name: &LockName, to: u64) -> Result<u64> {
    let response = if to == 0 {
        // Raising a watermark to 0 only reads it.
        connection.run(&WATERMARK, &[&connection.keys.watermark(name)], &[&to], STALL_TIMEOUT).await?
    } else {
        write(connection, name, &[&to]).await?
    };
    match response {
        Value::BulkString(value) => parse_watermark(name, &value),
        other => Err(unexpected(&other)),
    }
}

pub(crate) async fn clear(connection: &Arc<Connection>, name: &LockName) -> Result<()> {
    // Without an argument, the script deletes the watermark.
    write(connection, name, &[]).await.map(drop)
}

/// Returns the names of this server's watermarks, in any order and possibly repeated.
pub(crate) async fn list(connection: &Arc<Connection>) -> Result<Vec<LockName>> {
    let mut scan = Scan::start(connection, connection.keys.watermark_pattern()).await?;
    let mut names = Vec::new();
    while let Some(keys) = scan.next().await? {
        for name in keys.iter().filter_map(|key| connection.keys.watermark_name(key)) {
            scan.limits.count(name.as_str().len())?;
            names.push(name);
        }
    }
    Ok(names)
}

/// Changes a watermark. With the option `replicas`, returns only once the replicas have confirmed the change.
async fn write(main: &Arc<Connection>, name: &LockName, args: &[Word<'_>]) -> Result<Value> {
    let keys: [Word<'_>; 1] = [&main.keys.watermark(name)];
    let script = main.for_grants().run(&WATERMARK, &keys, args, STALL_TIMEOUT);
    let needs_confirmation = |_: &Value| true;
    run_confirmed(main, STALL_TIMEOUT, script, needs_confirmation).await
}
