use std::sync::Arc;
use std::time::Duration;

use lock_core::{Error, OwnerId, Result, report_progress};

use crate::cleanup::Cleanup;
use crate::key::Key;
use crate::record::Record;
use crate::store::{Snapshot, Store, Stored};

/// How long after a read a write may create the record with a holder. A record is kept for much longer.
const CREATION_WINDOW: Duration = Duration::from_secs(60);

/// Wraps a store with the steps that every read and write needs: a new nonce, progress reports and cleanup.
pub(crate) struct StoreAccess<S: Store> {
    pub(crate) store: Arc<S>,
    pub(crate) cleanup: Cleanup<S>,
}

impl<S: Store> StoreAccess<S> {
    pub(crate) fn new(store: Arc<S>) -> Self {
        Self { cleanup: Cleanup::new(Arc::clone(&store)), store }
    }

    pub(crate) async fn read(&self, key: &Key) -> Result<Snapshot<S::Version>> {
        let snapshot = self.store.read(key).await.map_err(Error::without_effect)?;
        report_progress();
        Ok(snapshot)
    }

    /// Replaces the state in `snapshot` with `record`, which gets a new nonce. Returns `None` after a conflict.
    pub(crate) async fn write(
        &self,
        key: &Key,
        snapshot: &Snapshot<S::Version>,
        record: &mut Record,
    ) -> Result<Option<Stored<S::Version>>> {
        record.nonce = OwnerId::random().to_string();
        record.written = snapshot.now;
        let previous = snapshot.stored.as_ref().map(|stored| &stored.version);
        record.create_before = None;
        if previous.is_none() && !record.holders.is_empty() {
            let window = snapshot.window.unwrap_or(CREATION_WINDOW + self.store.properties().margin());
            record.create_before = Some(snapshot.now + window);
        }
        let written = self.store.write(key, previous, record).await?;
        report_progress();
        if let Some(stored) = &written {
            self.cleanup.after_write(key, record, &stored.version);
        }
        Ok(written)
    }
}
