//! Inspect, list and force-release.
use std::time::Duration;

use lock_core::{FencingToken, Holder, LockName, Mode, OwnerId, Page, Release, Result};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::dispatcher::Dispatcher;
use crate::error::column;
use crate::operation::{Action, Operation, parse_token};
use crate::protocol::release_result;
use crate::schema::Schema;
use crate::statement::Statement;

const PAGE_SIZE: usize = 1000;

/// A description that is longer than the limit here can only be from another program.
const COLUMNS: &str = "name, owner, token, is_shared, substr(about, 1, 4096), \
                       date_part('epoch', expires_at) - date_part('epoch', clock_timestamp())";

const IS_HELD: &str = "token IS NOT NULL AND expires_at > clock_timestamp()";

const IS_WAITING: &str = "token IS NULL AND ticket IS NOT NULL AND expires_at > clock_timestamp()";

/// Returns at most `limit` holders, sorted by token.
pub(crate) async fn holders(
    dispatcher: &Dispatcher,
    schema: &Schema,
    name: &LockName,
    limit: Option<i64>,
) -> Result<Vec<Holder>> {
    let sql =
        format!("SELECT {COLUMNS} FROM {schema}.lock_claims WHERE {IS_HELD} AND name = $1 ORDER BY token LIMIT $2");
    let statement =
        || Statement::select(&sql).bind(name.as_str().as_bytes().to_vec(), Type::BYTEA).bind(limit, Type::INT8);
    let rows = dispatcher.query_if(|layout| layout.has_locks, statement).await?;
    parse_holders(&rows)
}

pub(crate) async fn waiters(dispatcher: &Dispatcher, schema: &Schema, name: &LockName) -> Result<Vec<Holder>> {
    let sql = format!("SELECT {COLUMNS} FROM {schema}.lock_claims WHERE {IS_WAITING} AND name = $1 ORDER BY ticket");
    let statement = || Statement::select(&sql).bind(name.as_str().as_bytes().to_vec(), Type::BYTEA);
    let rows = dispatcher.query_if(|layout| layout.has_locks, statement).await?;
    parse_holders(&rows)
}

pub(crate) async fn list(
    dispatcher: &Dispatcher,
    schema: &Schema,
    prefix: &str,
    after: Option<&LockName>,
) -> Result<Page<Holder>> {
    // A page ends at the name that the index has `PAGE_SIZE` rows later. With a `LIMIT` on the holders instead, the
    // server would sort all later locks for each page.
    let sql = format!(
        "SELECT holder.*, page_end FROM (VALUES (1)) AS one_row
         LEFT JOIN (
             SELECT name AS page_end FROM {schema}.lock_claims WHERE name >= $1 AND name > $3
             ORDER BY name OFFSET {PAGE_SIZE} - 1 LIMIT 1
         ) AS page ON page_end < $2
         LEFT JOIN LATERAL (
             SELECT DISTINCT ON (name) {COLUMNS} FROM {schema}.lock_claims
             WHERE {IS_HELD} AND name >= $1 AND name < $2 AND name > $3 AND name <= coalesce(page_end, $2)
             ORDER BY name, token
         ) AS holder ON true
         ORDER BY name"
    );
    // UTF-8 never contains the byte 0xff, so the prefix followed by 0xff is an upper bound for all names with that
    // prefix.
    let statement = || {
        Statement::select(&sql)
            .bind(prefix.as_bytes().to_vec(), Type::BYTEA)
            .bind([prefix.as_bytes(), &[0xff]].concat(), Type::BYTEA)
            .bind(after.map_or("", LockName::as_str).as_bytes().to_vec(), Type::BYTEA)
    };
    let rows = dispatcher.query_if(|layout| layout.has_locks, statement).await?;
    let mut page = Page::last(parse_holders(&rows)?);
    // There is a row even if the page has no holder. Its last column is null on the last page.
    if let Some(row) = rows.first()
        && let Some(page_end) = column::<Option<&[u8]>>(Some(row), row.len() - 1)?
    {
        page.next = parse_name(page_end).or_else(|| page.items.last().map(|holder| holder.name.clone()));
    }
    Ok(page)
}

pub(crate) async fn force_release(
    dispatcher: &Dispatcher,
    name: &LockName,
    only: Option<FencingToken>,
) -> Result<Release> {
    let request_id = OwnerId::random().to_string();
    let outcome = dispatcher.execute(Operation::new(name, request_id, Action::ForceRelease { only })).await?;
    release_result(&outcome)
}

fn parse_holders(rows: &[Row]) -> Result<Vec<Holder>> {
    let mut holders = Vec::new();
    for row in rows {
        if let Some(holder) = parse_holder(row)? {
            holders.push(holder);
        }
    }
    Ok(holders)
}

fn parse_name(bytes: &[u8]) -> Option<LockName> {
    str::from_utf8(bytes).ok()?.parse().ok()
}

/// Parses a row of [`COLUMNS`]. Returns `None` if it has no valid lock name.
fn parse_holder(row: &Row) -> Result<Option<Holder>> {
    let row = Some(row);
    let Some(name) = column::<Option<&[u8]>>(row, 0)?.and_then(parse_name) else { return Ok(None) };
    let owner: String = column(row, 1)?;
    let token: Option<i64> = column(row, 2)?;
    let is_shared: bool = column(row, 3)?;
    let remaining_seconds: f64 = column(row, 5)?;
    let about_bytes: Option<&[u8]> = column(row, 4)?;

    let mut holder = Holder::new(name, owner);
    holder.token = token.and_then(parse_token);
    holder.mode = if is_shared { Mode::Shared } else { Mode::Exclusive };
    holder.remaining = Duration::try_from_secs_f64(remaining_seconds.max(0.0)).ok();
    if let Some(bytes) = about_bytes
        && let Ok(about) = String::from_utf8_lossy(bytes).parse()
    {
        holder = holder.with_about(&about);
    }
    Ok(Some(holder))
}
