//! Reads what kind of server a connection leads to.
use std::collections::HashMap;
use std::sync::Arc;

use lock_core::{ErrorKind, Result};
use redis::Value;

use super::Connection;

/// What a server reports about itself. A field that it omits is empty.
struct ModeAndRole {
    mode: String,
    role: String,
}

/// Returns whether the server is a replica outside a cluster. A server that does not report its role counts as a
/// primary.
pub(super) async fn is_replica(connection: &Arc<Connection>) -> Result<bool> {
    match mode_and_role(connection).await {
        Ok(ModeAndRole { mode, role }) => Ok(mode != "cluster" && matches!(role.as_str(), "replica" | "slave")),
        Err(error) if error.kind() == ErrorKind::Unavailable => Err(error),
        Err(_) => Ok(false),
    }
}

/// Returns `standalone`, `cluster` or `sentinel`, or `None` if the request fails.
pub(crate) async fn mode(connection: &Arc<Connection>) -> Option<String> {
    mode_and_role(connection).await.ok().map(|reported| reported.mode)
}

/// Returns the names of the services that a sentinel monitors, or an empty list if the request fails.
pub(crate) async fn monitored_services(connection: &Arc<Connection>) -> Vec<String> {
    let response = connection.query::<Vec<HashMap<String, String>>>(redis::cmd("SENTINEL").arg("MASTERS")).await;
    response.unwrap_or_default().into_iter().filter_map(|mut service| service.remove("name")).collect()
}

/// Reads the server's mode and role. With RESP2, this uses `INFO`. With RESP3, it uses `HELLO`, which every
/// authenticated user may send.
async fn mode_and_role(connection: &Arc<Connection>) -> Result<ModeAndRole> {
    if connection.config().uses_resp2() {
        let info = connection.info(None).await?;
        let mode = info.get("redis_mode").or(info.get("server_mode")).unwrap_or_default();
        let role = info.get("role").unwrap_or_default();
        return Ok(ModeAndRole { mode: mode.to_owned(), role: role.to_owned() });
    }
    let mut fields: HashMap<String, Value> = connection.query(redis::cmd("HELLO").arg(3)).await?;
    let mut text = |field: &str| redis::from_redis_value(fields.remove(field)?).ok();
    Ok(ModeAndRole { mode: text("mode").unwrap_or_default(), role: text("role").unwrap_or_default() })
}
