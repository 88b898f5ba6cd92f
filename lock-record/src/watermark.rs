//! A watermark is a record without holders. No sweep deletes it.
use lock_core::internal::names_after;
use lock_core::{Error, ErrorKind, LockName, Page, Result};

use crate::driver::{Decision, Driver};
use crate::key::Kind;
use crate::record::Record;
use crate::store::{Snapshot, Store};

pub(crate) async fn raise<S: Store>(driver: &Driver<S>, name: &LockName, to: u64) -> Result<u64> {
    let key = Kind::Watermark.key(name);
    let decide = |snapshot: &Snapshot<S::Version>| {
        let mut record = snapshot.record(&key)?;
        if to <= record.highest {
            return Ok(Decision::Commit(None, record.highest));
        }
        record.highest = to;
        Ok(Decision::Commit(Some(record), to))
    };
    driver.update(&key, decide).await
}

/// Clears a watermark by writing 0 instead of deleting its record, so that the client needs no permission to delete.
pub(crate) async fn clear<S: Store>(driver: &Driver<S>, name: &LockName) -> Result<()> {
    let key = Kind::Watermark.key(name);
    let decide = |snapshot: &Snapshot<S::Version>| {
        let is_set = snapshot.is_damaged() || snapshot.record(&key)?.highest > 0;
        let change = if is_set { Some(Record::new(name.clone())) } else { None };
        Ok(Decision::Commit(change, ()))
    };
    driver.update(&key, decide).await
}

/// Lists the watermarks that are set. Fails if a record is invalid, since a migration must not skip any watermark.
pub(crate) async fn list<S: Store>(store: &S, after: Option<&LockName>) -> Result<Page<LockName>> {
    let (_, records) = store.list(Kind::Watermark, "").await?;
    let mut names = Vec::new();
    for stored in records {
        let record = stored
            .record
            .map_err(|invalid| Error::new(ErrorKind::Denied, format!("the record of a watermark {invalid}")))?;
        if record.highest > 0 {
            names.push(record.name);
        }
    }
    Ok(names_after(names, after))
}
