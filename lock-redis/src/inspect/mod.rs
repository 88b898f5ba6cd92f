pub(crate) mod scan;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::try_join_all;
use lock_core::internal::Lazy;
use lock_core::{Error, ErrorKind, Holder, LockName, Mode, Result, report_progress};

use crate::connection::{Connection, PATIENCE};
use crate::error::unexpected;
use crate::inspect::scan::Scan;
use crate::script::{Script, Word, script};
use crate::server::{Server, values};
use crate::stored_grant::StoredGrant;

static INSPECT: Lazy<Script> =
    Lazy::new(|| Script::inspecting(concat!(include_str!("../require_primary.lua"), include_str!("grants.lua"))));

static WAITERS: Lazy<Script> = script!("waiters.lua");

/// Inspecting and listing locks.
impl Server {
    /// Returns the grant stored for `name`, or `None` if the lock is free.
    ///
    /// # Errors
    ///
    /// Returns an error if the server is unreachable, does not respond in time or rejects the request.
    pub async fn inspect(&self, name: &LockName) -> Result<Option<StoredGrant>> {
        let connection = self.connection().await?;
        let key = self.keys().lock(name);
        let stored = StoredGrant::from_answer(connection.run(&INSPECT, &[&key], &[], PATIENCE).await?)?;
        if stored.is_none() {
            connection.require_primary().map_err(|error| connection.explain(error, &key))?;
        }
        Ok(stored)
    }

    /// As [`Backend::queued_claims`](lock_core::Backend::queued_claims).
    #[doc(hidden)]
    pub async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        if self.config().is_proxied {
            return Err(Error::new(ErrorKind::Unsupported, "waiters do not queue with proxy=true").without_effect());
        }
        let response = self.connection().await?.run(&WAITERS, &[&self.keys().queue(name)], &[], PATIENCE).await?;
        let rows: Vec<(String, String)> = redis::from_redis_value_ref(&response).map_err(|_| unexpected(&response))?;
        let claims = rows.into_iter().map(|(owner, mode)| {
            Holder::new(name.clone(), owner).with_mode(if mode == "shared" { Mode::Shared } else { Mode::Exclusive })
        });
        Ok(claims.collect())
    }

    /// Returns all held locks whose names start with `beginning`, sorted by name.
    ///
    /// `SCAN` returns keys in no particular order, so this scans the whole database before it returns.
    ///
    /// # Errors
    ///
    /// Returns an error if the server is unreachable, does not respond in time or rejects a request.
    pub async fn list(&self, beginning: &str) -> Result<Vec<(LockName, StoredGrant)>> {
        // Without SCAN's TYPE, the script has to skip keys of other types.
        let args: &[Word<'_>] = if self.config().uses_resp2() { &[&"MGET"] } else { &[] };
        // In a cluster, a script can read only one slot.
        let batch = if self.config().role().is_in_cluster() { 1 } else { usize::MAX };
        let mut scan = Scan::start(self.connection().await?, self.keys().pattern(beginning)).await?;
        let mut found = BTreeMap::new();
        while let Some(keys) = scan.next().await? {
            let names = keys.iter().filter_map(|key| self.keys().name(key)).collect::<Vec<_>>();
            let batches = try_join_all(names.chunks(batch).map(|names| self.read(&scan.connection, names, args)));
            found.extend(batches.await?.into_iter().flatten());
            report_progress();
        }
        Ok(found.into_iter().collect())
    }

    /// Returns the grants of those locks that are still held.
    async fn read(
        &self,
        connection: &Arc<Connection>,
        names: &[LockName],
        args: &[Word<'_>],
    ) -> Result<Vec<(LockName, StoredGrant)>> {
        let keys = names.iter().map(|name| self.keys().lock(name)).collect::<Vec<_>>();
        let keys = keys.iter().map(|key| key as Word<'_>).collect::<Vec<_>>();
        let mut response = values(connection.run(&INSPECT, &keys, args, PATIENCE).await?)?;
        Ok(names.iter().filter_map(|name| Some((name.clone(), StoredGrant::read(&mut response)?))).collect())
    }
}
