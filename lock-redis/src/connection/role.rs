//! Reads what a server reports about itself.
use std::collections::HashMap;
use std::sync::Arc;

use lock_core::{Error, ErrorKind, Result};
use redis::Value;

use crate::connection::Connection;
use crate::connection::info::Info;
use crate::connection::server_run::ServerRun;

impl Connection {
    /// Returns the run of the server process that this connection is attached to.
    ///
    /// The result is cached, because a restart also closes the connection.
    ///
    /// # Errors
    ///
    /// Returns an error if `INFO` fails, or omits `run_id` or `uptime_in_seconds`.
    pub async fn server_run(self: &Arc<Self>) -> Result<&ServerRun> {
        let read = async || ServerRun::read(&self.info(Some("server")).await?);
        let run = self.server_run.get_or_try_init(read).await;
        // INFO does not change any lock.
        run.map_err(|error: Error| error.without_effect().in_context(&self.config().endpoint))
    }

    /// Reads one section of `INFO`, or the default sections.
    pub(crate) async fn info(self: &Arc<Self>, section: Option<&str>) -> Result<Info> {
        self.query::<String>(redis::cmd("INFO").arg(section)).await.map(Info)
    }

    /// Reads the server's wall clock, in microseconds since the Unix epoch.
    #[doc(hidden)]
    pub async fn time(self: &Arc<Self>) -> Result<u64> {
        let time = self.query::<(u32, u32)>(&redis::cmd("TIME")).await;
        let (seconds, micros) = time.map_err(|error| error.in_context(&self.config().endpoint))?;
        Ok(u64::from(seconds) * 1_000_000 + u64::from(micros))
    }

    /// Returns whether the server is a replica outside a cluster, or `false` if it does not report its role.
    pub(crate) async fn reports_replica(self: &Arc<Self>) -> Result<bool> {
        match self.mode_and_role().await {
            Ok([mode, role]) => Ok(mode != "cluster" && matches!(role.as_str(), "replica" | "slave")),
            Err(error) if error.kind() == ErrorKind::Unavailable => Err(error),
            Err(_) => Ok(false),
        }
    }

    /// Returns `standalone`, `cluster` or `sentinel`, or `None` if the request fails.
    pub(crate) async fn mode(self: &Arc<Self>) -> Option<String> {
        self.mode_and_role().await.ok().map(|[mode, _]| mode)
    }

    /// With RESP3, this uses `HELLO`, which every authenticated user may send. A missing field is empty.
    async fn mode_and_role(self: &Arc<Self>) -> Result<[String; 2]> {
        if self.config().uses_resp2() {
            let info = self.info(None).await?;
            let mode = info.get("redis_mode").or(info.get("server_mode"));
            return Ok([mode, info.get("role")].map(|field| field.unwrap_or_default().to_owned()));
        }
        let mut fields: HashMap<String, Value> = self.query(redis::cmd("HELLO").arg(3)).await?;
        let mut text = |field: &str| redis::from_redis_value(fields.remove(field)?).ok();
        Ok(["mode", "role"].map(|field| text(field).unwrap_or_default()))
    }
}
