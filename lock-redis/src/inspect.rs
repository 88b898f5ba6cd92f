use std::collections::BTreeMap;
use std::sync::LazyLock;

use futures_util::future::try_join_all;
use lock_core::internal::report_progress;
use lock_core::{Error, ErrorKind, LockName, Result};

use crate::config::Role;
use crate::connection::PATIENCE;
use crate::error::classify;
use crate::script::{Script, Word};
use crate::server::{Server, values};
use crate::stored_grant::StoredGrant;

static INSPECT: LazyLock<Script> = LazyLock::new(|| Script::new(include_str!("inspect.lua")));

/// How many keys the server looks at in one step of a listing: few enough that nobody else has to wait.
const SCANNED: usize = 1000;

/// Inspecting and listing locks.
impl Server {
    /// Returns the grant stored for `name`, or `None` if the lock is free.
    ///
    /// # Errors
    ///
    /// Returns an error if the server is unreachable, does not respond in time or rejects the request.
    pub async fn inspect(&self, name: &LockName) -> Result<Option<StoredGrant>> {
        StoredGrant::from_answer(self.run(&INSPECT, &[&self.keys().lock(name)], &[], PATIENCE).await?)
    }

    /// Returns all held locks whose names start with `beginning`, sorted by name.
    ///
    /// `SCAN` returns keys in no particular order, so this scans the whole database before it returns.
    ///
    /// # Errors
    ///
    /// Returns an error if the server is unreachable, does not respond in time or rejects a request.
    pub async fn list(&self, beginning: &str) -> Result<Vec<(LockName, StoredGrant)>> {
        self.check_not_sharded().await?;
        let pattern = self.keys().pattern(beginning);
        // Without SCAN's TYPE, the script has to skip keys of other types.
        let args: &[Word<'_>] = if self.config().uses_resp2() { &[&"MGET"] } else { &[] };
        let (mut cursor, mut found) = ("0".to_owned(), BTreeMap::new());
        loop {
            let (next, keys) = self.scan(&cursor, &pattern).await?;
            let names = keys.iter().filter_map(|key| self.keys().name(key)).collect::<Vec<_>>();
            // In a cluster, a script can read only one slot.
            let batch = if self.config().role().is_in_cluster() { 1 } else { usize::MAX };
            let batches = try_join_all(names.chunks(batch).map(|names| self.read(names, args))).await?;
            report_progress();
            found.extend(batches.into_iter().flatten());
            if next == "0" {
                return Ok(found.into_iter().collect());
            }
            cursor = next;
        }
    }

    /// Runs one step of a scan for string keys. Returns the next cursor and the keys.
    pub(crate) async fn scan(&self, cursor: &str, pattern: &str) -> Result<(String, Vec<Vec<u8>>)> {
        let mut scan = redis::cmd("SCAN");
        scan.arg(cursor).arg("MATCH").arg(pattern).arg("COUNT").arg(SCANNED);
        // SCAN has had TYPE since Redis 6, like RESP3.
        if !self.config().uses_resp2() {
            scan.arg("TYPE").arg("string");
        }
        let connection = self.connection().await?;
        let response = connection.send(&scan, PATIENCE).await.map_err(|error| connection.explain(error, &pattern))?;
        report_progress();
        redis::from_redis_value(response).map_err(|error| classify(error.into()))
    }

    /// Returns the grants of those locks that are still held.
    async fn read(&self, names: &[LockName], args: &[Word<'_>]) -> Result<Vec<(LockName, StoredGrant)>> {
        let keys = names.iter().map(|name| self.keys().lock(name)).collect::<Vec<_>>();
        let keys = keys.iter().map(|key| key as Word<'_>).collect::<Vec<_>>();
        let mut response = values(self.run(&INSPECT, &keys, args, PATIENCE).await?)?;
        Ok(names.iter().filter_map(|name| Some((name.clone(), StoredGrant::read(&mut response)?))).collect())
    }

    /// Fails on a cluster node that is used as a single server, where `SCAN` would silently return only a part.
    ///
    /// These two keys are in different slots, unless the prefix has a hash tag. A node that serves it has all locks.
    pub(crate) async fn check_not_sharded(&self) -> Result<()> {
        if self.config().role() != Role::Any {
            return Ok(());
        }
        let [one, other] = ["a", "b"].map(|last| format!("{}\t{last}", self.config().prefix));
        let connection = self.connection().await?;
        let Err(error) = connection.run(&INSPECT, &[&one, &other], &[], PATIENCE).await else { return Ok(()) };
        if error.kind() != ErrorKind::Unavailable && connection.mode().await.as_deref() == Some("cluster") {
            let message = format!("the server is a cluster node; {}", self.config().cluster_advice());
            return Err(Error::new(ErrorKind::Unsupported, message).without_effect().in_context(self.address()));
        }
        // An ACL may cover only some of the keys under the prefix.
        if error.kind() == ErrorKind::Denied { Ok(()) } else { Err(error) }
    }
}
