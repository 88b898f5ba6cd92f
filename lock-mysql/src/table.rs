use std::sync::Arc;

use lock_core::{Error, Result};
use lock_record::{InvalidRecord, Key, Record, ServerTime, Snapshot, Stored};

use crate::error::{NO_SUCH_TABLE, code, invalid_response, read_only};
use crate::pool::Pool;
use crate::sql;

pub(crate) type Version = Vec<u8>;

/// The lock table. It reads as empty until the first write creates it, unless the client must not create it.
#[derive(Clone)]
pub(crate) struct Table {
    pub(crate) pool: Arc<Pool>,
}

impl Table {
    pub(crate) async fn select<const COLUMNS: usize>(&self, sql: &str) -> Result<Vec<[Vec<u8>; COLUMNS]>> {
        match self.pool.query(sql).await {
            Err(error) if self.needs_creation(&error) => Ok(Vec::new()),
            rows => rows?.into_iter().map(|row| row.try_into().map_err(|_| invalid_response())).collect(),
        }
    }

    /// Returns the server's time, and the record of `key` if there is one. Fails if the server has become read-only.
    pub(crate) async fn read(&self, key: Option<&Key>) -> Result<Snapshot<Version>> {
        let [now, is_writable, version, record] = match self.select(&sql::read(key)).await?.pop() {
            Some(row) => row,
            None => self.select(&sql::read(None)).await?.pop().ok_or_else(invalid_response)?,
        };
        if is_writable != b"1" {
            self.pool.disconnect();
            return Err(read_only());
        }
        let now = String::from_utf8_lossy(&now).parse().map_err(|_| invalid_response())?;
        let key = key.filter(|_| !version.is_empty() || !record.is_empty());
        Ok(Snapshot::new(
            ServerTime::from_micros(now),
            key.map(|key| decode(key.name.as_str().as_bytes(), version, &record)),
        ))
    }

    /// Returns the number of changed rows. `CREATE TABLE IF NOT EXISTS` needs a permission even if the table exists.
    pub(crate) async fn change(&self, sql: &str) -> Result<u64> {
        match self.pool.execute(sql).await {
            Err(error) if self.needs_creation(&error) => {
                self.read(None).await?;
                self.pool.execute(&sql::create(sql::TABLE)).await?;
                self.pool.execute(sql).await
            }
            result => result,
        }
    }

    /// Deletes one page of the rows that are no longer needed at `now`.
    pub(crate) async fn sweep(&self, now: ServerTime) -> Result<u64> {
        let keys = self.select(&sql::unused(now)).await?;
        if keys.is_empty() { Ok(0) } else { self.pool.execute(&sql::delete(&keys, now)).await }
    }

    fn needs_creation(&self, error: &Error) -> bool {
        code(error) == Some(NO_SUCH_TABLE) && self.pool.dialer.config.creates_table
    }
}

pub(crate) fn decode(name: &[u8], version: Version, record: &[u8]) -> Stored<Version> {
    let record = str::from_utf8(record).map_or(Err(InvalidRecord::Damaged), Record::decode);
    let is_misplaced = record.as_ref().is_ok_and(|record| record.name.as_str().as_bytes() != name);
    Stored::new(version, if is_misplaced { Err(InvalidRecord::Damaged) } else { record })
}
