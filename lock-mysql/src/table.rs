use std::sync::Arc;

use lock_core::{Error, LockName, Result};
use lock_record::{InvalidRecord, Key, Kind, Record, ServerTime, Snapshot, Stored};

use crate::connection::Response;
use crate::error::{NO_SUCH_TABLE, code, invalid_response, is_conflict, read_only};
use crate::pool::Pool;
use crate::sql;

pub(crate) type Version = Vec<u8>;

/// The lock table. By default, a missing table reads as empty, and the first write creates it. With
/// `create_schema=false`, a missing table is an error.
#[derive(Clone)]
pub(crate) struct Table {
    pub(crate) pool: Arc<Pool>,
}

impl Table {
    pub(crate) async fn select<const COLUMNS: usize>(&self, sql: &str) -> Result<Vec<[Vec<u8>; COLUMNS]>> {
        match self.pool.query(sql).await {
            Ok(rows) => rows.into_iter().map(|row| row.try_into().map_err(|_| invalid_response())).collect(),
            Err(error) if self.needs_creation(&error) => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    /// Returns the server's time, and the record of `key` if there is one. Fails if the server has become read-only.
    pub(crate) async fn read(&self, key: Option<&Key>) -> Result<Snapshot<Version>> {
        let [now, is_writable, version, record] = match self.select(&sql::read(key)).await?.pop() {
            Some(row) => row,
            // The table does not exist yet.
            None => self.select(&sql::read(None)).await?.pop().ok_or_else(invalid_response)?,
        };
        if is_writable != b"1" {
            self.pool.disconnect();
            return Err(read_only());
        }
        let now = String::from_utf8_lossy(&now).parse().map_err(|_| invalid_response())?;
        let has_row = !version.is_empty() || !record.is_empty();
        let stored = match key {
            Some(key) if has_row => Some(decode(key.name.as_str().as_bytes(), version, &record)),
            _ => None,
        };
        Ok(Snapshot::new(ServerTime::from_micros(now), stored))
    }

    /// Decodes a row of a page. If the page has omitted the record, reads it separately. Returns `None` if it no longer
    /// exists then.
    pub(crate) async fn decode_row(&self, kind: Kind, row: &[Vec<u8>; 3]) -> Result<Option<Stored<Version>>> {
        let [name, version, record] = row;
        if record == sql::OMITTED.as_bytes()
            && let Ok(name) = LockName::new(String::from_utf8_lossy(name))
        {
            return Ok(self.read(Some(&kind.key(&name))).await?.stored);
        }
        Ok(Some(decode(name, version.clone(), record)))
    }

    /// Runs a write.
    ///
    /// If the write fails because the table is missing, creates the table and retries. The table is not created in
    /// advance, since `CREATE TABLE IF NOT EXISTS` needs a permission even if the table exists.
    pub(crate) async fn change(&self, sql: &str) -> Result<Response> {
        match self.pool.execute(sql).await {
            Err(error) if self.needs_creation(&error) => {
                // The read fails if the server is read-only. Without this check, a client with an administrator's
                // account would create the table on such a server.
                self.read(None).await?;
                self.pool.execute(&sql::create(sql::TABLE)).await?;
                self.pool.execute(sql).await
            }
            result => result,
        }
    }

    /// Fails if the table cannot grow. It changes nothing.
    pub(crate) async fn check_space(&self) -> Result<()> {
        match self.change(&sql::space_check()).await {
            Err(error) if is_conflict(&error) => Ok(()),
            result => result.map(drop),
        }
    }

    /// Deletes one page of the rows that are no longer needed at `now`.
    pub(crate) async fn sweep(&self, now: ServerTime) -> Result<()> {
        let keys = self.select(&sql::unused(now)).await?;
        if keys.is_empty() { Ok(()) } else { self.pool.execute(&sql::delete(&keys, now)).await.map(drop) }
    }

    fn needs_creation(&self, error: &Error) -> bool {
        code(error) == Some(NO_SUCH_TABLE) && self.pool.dialer.config.creates_table
    }
}

fn decode(name: &[u8], version: Version, record: &[u8]) -> Stored<Version> {
    Stored::new(version, decode_record(name, record))
}

/// Decodes the record in the row for `name`. The record counts as damaged if it contains a different name.
fn decode_record(name: &[u8], bytes: &[u8]) -> Result<Record, InvalidRecord> {
    let text = str::from_utf8(bytes).map_err(|_| InvalidRecord::Damaged)?;
    let record = Record::decode(text)?;
    if record.name.as_str().as_bytes() != name {
        return Err(InvalidRecord::Damaged);
    }
    Ok(record)
}
