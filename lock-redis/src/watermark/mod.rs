//! Raises, clears and lists watermarks on one server.

use lock_core::internal::{Lazy, parse_watermark};
use lock_core::{LockName, Result};
use redis::Value;

use crate::connection::PATIENCE;
use crate::error::unexpected;
use crate::inspect::scan::Scan;
use crate::script::{Script, Word, script};
use crate::server::Server;

static WATERMARK: Lazy<Script> = script!("../require_primary.lua", "raise.lua");

impl Server {
    /// As [`Backend::raise_watermark`](lock_core::Backend::raise_watermark).
    #[doc(hidden)]
    pub async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        match self.run_on_watermark(name, &[&to], to > 0).await? {
            Value::BulkString(value) => parse_watermark(name, &value),
            other => Err(unexpected(&other)),
        }
    }

    /// As [`Backend::clear_watermark`](lock_core::Backend::clear_watermark).
    #[doc(hidden)]
    pub async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        self.run_on_watermark(name, &[], true).await.map(drop)
    }

    /// Returns the names of this server's watermarks, in any order and possibly repeated.
    #[doc(hidden)]
    pub async fn list_watermarks(&self) -> Result<Vec<LockName>> {
        let mut scan = Scan::start(self.connection().await?, self.keys().watermark_pattern()).await?;
        let mut names = Vec::new();
        while let Some(keys) = scan.next().await? {
            names.extend(keys.iter().filter_map(|key| self.keys().watermark_name(key)));
        }
        Ok(names)
    }

    /// The script has a single key, so it works through a proxy and while its slot migrates. With `replicas`, a write
    /// returns only once they have confirmed it.
    async fn run_on_watermark(&self, name: &LockName, args: &[Word<'_>], is_write: bool) -> Result<Value> {
        let shared = self.connection().await?;
        let keys: [Word<'_>; 1] = [&self.keys().watermark(name)];
        match shared.for_grants.as_ref().filter(|_| is_write) {
            Some(connection) => {
                connection.run_confirmed(connection.run(&WATERMARK, &keys, args, PATIENCE), |_| true, PATIENCE).await
            }
            None => shared.run(&WATERMARK, &keys, args, PATIENCE).await,
        }
    }
}
