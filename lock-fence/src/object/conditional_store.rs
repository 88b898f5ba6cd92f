use std::fmt;
use std::sync::Arc;

use object_store::path::Path;
use object_store::{Error as StoreError, ObjectStore, ObjectStoreExt};

use super::error::failed;
use super::probe::{Probe, Verdict};
use crate::error::{Error, Result};

/// An object store that has been seen to enforce conditional writes. Create it once, and use it for all fences.
///
/// A fence assumes that the store **checks a condition atomically with the write**, once the whole body has arrived.
#[derive(Clone)]
#[non_exhaustive]
pub struct ConditionalStore(Arc<dyn ObjectStore>);

impl ConditionalStore {
    /// Checks that `store` enforces conditional writes. Some S3-compatible servers accept a condition and ignore it,
    /// and some check it only when a request begins.
    ///
    /// The check writes an object named `.fence-probe-RANDOM`, and then tries to delete it. It uploads 6 MiB in
    /// overlapping writes, which can reveal that a store is not atomic, but cannot prove that it is. A versioned bucket
    /// keeps those writes until a lifecycle rule deletes them. If the credentials cover only a prefix, pass an
    /// [`object_store::prefix::PrefixStore`].
    ///
    /// # Errors
    ///
    /// - [`Error::Unsupported`] if the store lacks conditional writes, as `LocalFileSystem` does, or fails the check.
    /// - [`Error::Store`] if a request fails.
    ///
    /// # Cancel safety
    ///
    /// A probe object may remain.
    pub async fn new(store: impl ObjectStore) -> Result<Self> {
        let probe = Probe::new(Path::default());
        let result = probe.run(&store).await;
        let _ = store.delete(&probe.path).await;

        let verdict = match result {
            Ok(verdict) => verdict,
            Err(StoreError::NotImplemented { .. } | StoreError::NotSupported { .. }) => {
                Verdict::Failed("does not support conditional writes")
            }
            Err(error) => return Err(failed(error)),
        };
        if let Verdict::Failed(fault) = verdict {
            return Err(Error::Unsupported(format!("the object store {fault}, so it cannot be fenced")));
        }
        Ok(Self(Arc::new(store)))
    }

    pub(super) fn inner(&self) -> &Arc<dyn ObjectStore> {
        &self.0
    }
}

impl fmt::Debug for ConditionalStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The inner store is omitted, because its `Debug` output can include credentials.
        f.debug_struct("ConditionalStore").finish_non_exhaustive()
    }
}
