//! The statements that read or raise many watermarks in one request. They do not call the procedure
//! `lock_write_watermark_v1`, because it takes only one name.
use std::collections::HashMap;

use lock_core::{LockName, Result};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::dial::Dialer;
use crate::error::{column, invalid_response};
use crate::statement::{Statement, timeout_setting};

/// Applies the same transaction settings as `lock_write_watermark_v1`, except for the isolation level. Unlike a
/// procedure, a plain statement cannot change that level, so a batch can fail with a serialization error.
const SETTINGS: &str = "
    SELECT set_config('client_min_messages', 'warning', true), set_config('lock_timeout', $3, true),
        CASE WHEN current_setting('synchronous_commit') NOT IN ('on', 'remote_apply')
            THEN set_config('synchronous_commit', 'on', true) END";

pub(crate) struct Raise {
    pub(crate) name: LockName,
    /// The value to raise the watermark to, or 0 to only read it.
    pub(crate) to: u64,
}

impl Raise {
    pub(crate) fn is_read(&self) -> bool {
        self.to == 0
    }
}

/// Returns the statement for `raises`, which are either all reads or all writes.
pub(crate) fn statement(dialer: &Dialer, raises: &[Raise]) -> Statement {
    let table = format!("{}.lock_watermarks", dialer.config.schema);
    let names = Vec::from_iter(raises.iter().map(|raise| raise.name.as_str().as_bytes().to_vec()));
    let statement = if raises[0].is_read() {
        Statement::select(&format!("SELECT name, value FROM {table} WHERE name = ANY ($1)"))
            .bind(names, Type::BYTEA_ARRAY)
    } else {
        // A WITH query that calls volatile functions is always evaluated in full, so the settings take effect although
        // their columns are unused. Writing the rows in the order of their names prevents deadlocks.
        let sql = format!(
            "WITH settings AS ({SETTINGS}) INSERT INTO {table} AS stored
            SELECT name, max(value) FROM unnest($1, $2) AS raise (name, value), settings
            GROUP BY name ORDER BY name
            ON CONFLICT (name) DO UPDATE SET value = greatest(stored.value, excluded.value) RETURNING name, value"
        );
        Statement::new(sql)
            .bind(names, Type::BYTEA_ARRAY)
            .bind(Vec::from_iter(raises.iter().map(|raise| raise.to.cast_signed())), Type::INT8_ARRAY)
            .bind(timeout_setting(dialer.timeouts.request()), Type::TEXT)
    };
    Statement { is_frequent: true, ..statement }
}

/// Returns the resulting value for each of `raises`.
pub(crate) fn values(rows: &[Row], raises: &[Raise]) -> Result<Vec<u64>> {
    let mut stored = HashMap::new();
    for row in rows {
        let value = u64::try_from(column::<i64>(Some(row), 1)?).map_err(|_| invalid_response())?;
        stored.insert(column::<&[u8]>(Some(row), 0)?, value);
    }
    // A watermark without a row has the value 0.
    let value_of = |raise: &Raise| stored.get(raise.name.as_str().as_bytes()).copied().unwrap_or(0);
    Ok(raises.iter().map(value_of).collect())
}
