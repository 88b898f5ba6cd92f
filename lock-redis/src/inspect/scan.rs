//! Iterates over the string keys of one primary. A scan fails if the server might be missing some of the keys.
use std::sync::Arc;

use lock_core::internal::{Lazy, ListingLimits};
use lock_core::{Error, ErrorKind, Result, report_progress};

use crate::connection::{Connection, STALL_TIMEOUT, role};
use crate::error::classify;
use crate::script::Script;

static CHECK: Lazy<Script> =
    Lazy::new(|| Script::new(concat!(include_str!("../require_primary.lua"), "require_primary(KEYS[1])")));

/// How many keys the server examines in one step. The server runs no other command during a step.
const STEP: usize = 1000;

/// A scan stays on one connection, because a cursor is valid only on the server that has returned it.
pub(crate) struct Scan<'a> {
    connection: &'a Arc<Connection>,
    pattern: String,
    /// `None` after the last step.
    cursor: Option<String>,
    /// The caller counts what it keeps of the keys.
    pub(crate) limits: ListingLimits,
}

impl<'a> Scan<'a> {
    pub(crate) async fn start(connection: &'a Arc<Connection>, pattern: String) -> Result<Self> {
        let scan = Self { connection, pattern, cursor: Some("0".to_owned()), limits: ListingLimits::default() };
        scan.check_has_all_keys().await?;
        Ok(scan)
    }

    /// Returns the keys of the next step, or `None` if the scan is complete.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<Vec<u8>>>> {
        let Some(cursor) = &self.cursor else {
            self.check_has_all_keys().await?;
            return Ok(None);
        };
        let mut scan = redis::cmd("SCAN");
        scan.arg(cursor).arg("MATCH").arg(&self.pattern).arg("COUNT").arg(STEP);
        // The option TYPE and RESP3 both came with Redis 6, so a server that speaks RESP3 supports TYPE.
        if !self.connection.config().uses_resp2() {
            scan.arg("TYPE").arg("string");
        }
        let response = self.connection.send(&scan, STALL_TIMEOUT).await;
        let response = response.map_err(|error| self.connection.explain(error, &self.pattern))?;
        report_progress();
        let (cursor, keys): (String, _) = redis::from_redis_value(response).map_err(|error| classify(error.into()))?;
        self.limits.follow(&cursor)?;
        self.cursor = if cursor == "0" { None } else { Some(cursor) };
        Ok(Some(keys))
    }

    /// Fails if the server is a replica, or is a cluster node that is configured as a single server. If the
    /// configuration is for a cluster, this checks nothing, because the cluster's listing has its own check.
    async fn check_has_all_keys(&self) -> Result<()> {
        let config = self.connection.config();
        if config.role().is_in_cluster() {
            return Ok(());
        }
        // These two keys are normally in different slots, so a cluster node rejects them. The exception is a prefix
        // with a hash tag, which puts both keys and all locks into one slot. A node that accepts the keys then has all
        // locks.
        let one = format!("{}\ta", config.prefix);
        let other = format!("{}\tb", config.prefix);
        let result = self.connection.run(&CHECK, &[&one, &other], &[], STALL_TIMEOUT).await;
        report_progress();
        let Err(error) = result else { return Ok(()) };
        if error.kind() != ErrorKind::Unavailable && role::mode(self.connection).await.as_deref() == Some("cluster") {
            let message = format!("the server is a cluster node; {}", config.cluster_advice());
            return Err(Error::new(ErrorKind::Unsupported, message).without_effect().in_context(&config.endpoint));
        }
        // A denial is ignored, because an ACL can allow the keys of the locks without allowing these two keys.
        if error.kind() == ErrorKind::Denied { Ok(()) } else { Err(error) }
    }
}
