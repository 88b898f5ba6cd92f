//! Inspect, list and force-release.
use std::time::Duration;

use lock_core::{FencingToken, Holder, LockName, Mode, OwnerId, Page, Release, Result};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::dispatcher::Dispatcher;
use crate::error::column;
use crate::operation::{Action, Operation};
use crate::protocol::release_result;
use crate::schema::Schema;
use crate::statement::Statement;

const PAGE_SIZE: usize = 1000;

const COLUMNS: &str =
    "name, owner, token, is_shared, about, date_part('epoch', expires_at) - date_part('epoch', clock_timestamp())";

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
    rows.iter().filter_map(|row| holder(row).transpose()).collect()
}

pub(crate) async fn waiters(dispatcher: &Dispatcher, schema: &Schema, name: &LockName) -> Result<Vec<Holder>> {
    let sql = format!("SELECT {COLUMNS} FROM {schema}.lock_claims WHERE {IS_WAITING} AND name = $1 ORDER BY ticket");
    let statement = || Statement::select(&sql).bind(name.as_str().as_bytes().to_vec(), Type::BYTEA);
    let rows = dispatcher.query_if(|layout| layout.has_locks, statement).await?;
    rows.iter().filter_map(|row| holder(row).transpose()).collect()
}

pub(crate) async fn list(
    dispatcher: &Dispatcher,
    schema: &Schema,
    prefix: &str,
    after: Option<&LockName>,
) -> Result<Page<Holder>> {
    let sql = format!(
        "SELECT DISTINCT ON (name) {COLUMNS} FROM {schema}.lock_claims
         WHERE {IS_HELD} AND name >= $1 AND name < $2 AND name > $3 ORDER BY name, token LIMIT {PAGE_SIZE}"
    );
    // UTF-8 never contains 0xff.
    let statement = || {
        Statement::select(&sql)
            .bind(prefix.as_bytes().to_vec(), Type::BYTEA)
            .bind([prefix.as_bytes(), &[0xff]].concat(), Type::BYTEA)
            .bind(after.map_or("", LockName::as_str).as_bytes().to_vec(), Type::BYTEA)
    };
    let rows = dispatcher.query_if(|layout| layout.has_locks, statement).await?;
    let holders: Vec<Holder> = rows.iter().filter_map(|row| holder(row).transpose()).collect::<Result<_>>()?;
    Ok(match holders.last().map(|last| last.name.clone()) {
        Some(last) if rows.len() == PAGE_SIZE => Page::and_more(holders, last),
        _ => Page::last(holders),
    })
}

pub(crate) async fn force_release(
    dispatcher: &Dispatcher,
    name: &LockName,
    only: Option<FencingToken>,
) -> Result<Release> {
    let request_id = OwnerId::random().to_string();
    release_result(&dispatcher.execute(Operation::new(name, request_id, Action::ForceRelease { only })).await?)
}

/// Returns `None` for a row that has no valid lock name.
fn holder(row: &Row) -> Result<Option<Holder>> {
    let row = Some(row);
    let Some(name) = str::from_utf8(column(row, 0)?).ok().and_then(|name| name.parse().ok()) else { return Ok(None) };
    let mut holder = Holder::new(name, column::<String>(row, 1)?);
    holder.token = column::<Option<i64>>(row, 2)?.and_then(|token| FencingToken::new(token.try_into().ok()?).ok());
    holder.mode = if column(row, 3)? { Mode::Shared } else { Mode::Exclusive };
    holder.remaining = Duration::try_from_secs_f64(column::<f64>(row, 5)?.max(0.0)).ok();
    let about = column::<Option<&[u8]>>(row, 4)?.and_then(|about| String::from_utf8_lossy(about).parse().ok());
    Ok(Some(match about {
        Some(about) => holder.with_about(&about),
        None => holder,
    }))
}
