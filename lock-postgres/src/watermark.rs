//! Stores each watermark as a row. An older schema lacks the watermark table, which is created only when a watermark is
//! raised.
use lock_core::{LockName, Page, Result};
use tokio_postgres::Row;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use crate::dial::Dialer;
use crate::dispatcher::Dispatcher;
use crate::error::{column, has_code, invalid_response, is_undefined};
use crate::statement::{Statement, timeout_setting};
use crate::watermark_batch::Raise;

const PAGE_SIZE: usize = 1000;

/// How many of a client's first watermark calls are sent without batching. Batches use prepared statements, and a
/// client that runs only a single job should not pay for the round trips that prepare them.
const SINGLE_CALLS: u64 = 8;

pub(crate) async fn raise(dispatcher: &Dispatcher, dialer: &Dialer, name: &LockName, to: u64) -> Result<u64> {
    let calls = dispatcher.count_watermark_call();
    if calls > SINGLE_CALLS {
        match dispatcher.raise(Raise { name: name.clone(), to }).await {
            // The batch has found no table, or has failed with a serialization error. Fall back to a single call, which
            // can create the table and set its own isolation level.
            Err(error) if is_undefined(&error) || has_code(&error, &[SqlState::T_R_SERIALIZATION_FAILURE]) => {}
            result => return result,
        }
    }
    // Raising a watermark to 0 changes nothing, so it is only a read.
    if to == 0 {
        return read(dispatcher, dialer, name).await;
    }
    let statement = Statement { creates_schema: true, ..write(dialer, name, Some(to.cast_signed())) };
    let rows = dispatcher.query(statement).await?;
    parse_value(rows.first())
}

async fn read(dispatcher: &Dispatcher, dialer: &Dialer, name: &LockName) -> Result<u64> {
    let sql = format!("SELECT value FROM {}.lock_watermarks WHERE name = $1", dialer.config.schema);
    let rows =
        query(dispatcher, || Statement::select(&sql).bind(name.as_str().as_bytes().to_vec(), Type::BYTEA)).await?;
    if rows.is_empty() { Ok(0) } else { parse_value(rows.first()) }
}

pub(crate) async fn clear(dispatcher: &Dispatcher, dialer: &Dialer, name: &LockName) -> Result<()> {
    query(dispatcher, || write(dialer, name, None)).await.map(drop)
}

pub(crate) async fn list(dispatcher: &Dispatcher, dialer: &Dialer, after: Option<&LockName>) -> Result<Page<LockName>> {
    let schema = &dialer.config.schema;
    let select = format!("SELECT name FROM {schema}.lock_watermarks WHERE name > $1 ORDER BY name LIMIT {PAGE_SIZE}");
    let after = after.map_or("", LockName::as_str).as_bytes();
    let rows = query(dispatcher, || Statement::select(&select).bind(after.to_vec(), Type::BYTEA)).await?;

    let mut page = Page::last(Vec::new());
    for row in &rows {
        if let Ok(text) = String::from_utf8(column(Some(row), 0)?)
            && let Ok(name) = LockName::new(text)
        {
            page.items.push(name);
        }
    }
    if rows.len() == PAGE_SIZE {
        page.next = page.items.last().cloned();
    }
    Ok(page)
}

/// Returns the statement that raises a watermark to `value`. If `value` is `None`, the statement deletes the watermark.
fn write(dialer: &Dialer, name: &LockName, value: Option<i64>) -> Statement {
    Statement::new(format!("CALL {}.lock_write_watermark_v1($1, $2, $3)", dialer.config.schema))
        .bind(name.as_str().as_bytes().to_vec(), Type::BYTEA)
        .bind(timeout_setting(dialer.timeouts.request()), Type::TEXT)
        .bind(value, Type::INT8)
}

/// Executes a statement, or returns no rows if the schema has no watermark table.
async fn query(dispatcher: &Dispatcher, statement: impl Fn() -> Statement) -> Result<Vec<Row>> {
    dispatcher.query_if(|layout| layout.has_watermarks, statement).await
}

fn parse_value(row: Option<&Row>) -> Result<u64> {
    column::<i64>(row, 0)?.try_into().map_err(|_| invalid_response())
}
