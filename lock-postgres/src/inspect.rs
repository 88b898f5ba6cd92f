//! Inspect, list and force-release.
use std::time::Duration;

use lock_core::{Error, ErrorKind, FencingToken, Holder, LockName, Mode, OwnerId, Page, Release, Result};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::dispatcher::Dispatcher;
use crate::error::{column, is_undefined};
use crate::operation::{Action, Operation};
use crate::protocol::release_result;
use crate::schema::Schema;
use crate::statement::Statement;

const PAGE_SIZE: usize = 1000;

const COLUMNS: &str =
    "name, owner, token, is_shared, about, date_part('epoch', expires_at) - date_part('epoch', clock_timestamp())";

const IS_HELD: &str = "token IS NOT NULL AND expires_at > clock_timestamp()";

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
        || Statement::new(&sql).bind(name.as_str().as_bytes().to_vec(), Type::BYTEA).bind(limit, Type::INT8);
    read(dispatcher, schema, statement).await?.iter().filter_map(|row| holder(row).transpose()).collect()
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
        Statement::new(&sql)
            .bind(prefix.as_bytes().to_vec(), Type::BYTEA)
            .bind([prefix.as_bytes(), &[0xff]].concat(), Type::BYTEA)
            .bind(after.map_or("", LockName::as_str).as_bytes().to_vec(), Type::BYTEA)
    };
    let rows = read(dispatcher, schema, statement).await?;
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

/// Reads rows without creating the schema. If it does not exist, no lock is held.
async fn read(dispatcher: &Dispatcher, schema: &Schema, statement: impl Fn() -> Statement) -> Result<Vec<Row>> {
    match dispatcher.query(statement()).await {
        Err(error) if is_undefined(&error) => {}
        result => return result,
    }
    let found = dispatcher.query(schema.find()).await?;
    if found.is_empty() || !column::<bool>(found.first(), 0)? {
        return Ok(Vec::new());
    }
    // Another client may have just created it.
    dispatcher.query(statement()).await.map_err(|error| {
        let message = format!("{error}; the schema {schema} is incomplete, or requires a newer client");
        if is_undefined(&error) { Error::new(ErrorKind::Unsupported, message) } else { error }
    })
}

/// Returns `None` for a row that has no valid lock name.
fn holder(row: &Row) -> Result<Option<Holder>> {
    let row = Some(row);
    let Some(name) = str::from_utf8(column(row, 0)?).ok().and_then(|name| name.parse().ok()) else { return Ok(None) };
    let mut holder = Holder::new(name, column::<String>(row, 1)?);
    holder.token = u64::try_from(column::<i64>(row, 2)?).ok().and_then(|token| FencingToken::new(token).ok());
    holder.mode = if column(row, 3)? { Mode::Shared } else { Mode::Exclusive };
    holder.remaining = Duration::try_from_secs_f64(column::<f64>(row, 5)?.max(0.0)).ok();
    let about = column::<Option<&[u8]>>(row, 4)?.and_then(|about| String::from_utf8_lossy(about).parse().ok());
    Ok(Some(match about {
        Some(about) => holder.with_about(&about),
        None => holder,
    }))
}
