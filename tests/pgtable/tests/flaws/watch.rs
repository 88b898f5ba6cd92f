//! A watch that polls. It stands in for a server's notifications.
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use lock_pgtable::PgTable;
use lock_record::{Key, Record, Store, Stored};
use tokio::time::sleep;

use crate::flaw::Flaw;

const INTERVAL: Duration = Duration::from_millis(10);

/// The stream ends after an error.
pub(crate) fn watch(table: Arc<PgTable>, key: Key, flaw: Flaw) -> BoxStream<'static, Stored<String>> {
    let states = stream::unfold((table, key), move |(table, key)| async move {
        loop {
            sleep(INTERVAL).await;
            match table.read(&key).await.ok()?.stored {
                Some(stored) => return Some((stored, (table, key))),
                None if flaw == Flaw::WatchMissesDeletions => {}
                None => return Some((Stored::new(String::new(), Ok(Record::new(key.name.clone()))), (table, key))),
            }
        }
    });
    let second = sleep(Duration::from_secs(1));
    match flaw {
        Flaw::WatchEndsAfterASecond => states.take_until(second).boxed(),
        Flaw::WatchStallsAfterASecond => states.take_until(second).chain(stream::pending()).boxed(),
        _ => states.boxed(),
    }
}

/// Holds a connection, as a subscription does, and stalls once that breaks.
pub(crate) fn until_disconnected(
    states: BoxStream<'static, Stored<String>>,
    mut listener: sqlx::postgres::PgListener,
) -> BoxStream<'static, Stored<String>> {
    states.take_until(async move { listener.try_recv().await.ok() }).chain(stream::pending()).boxed()
}
