use std::fmt;
use std::sync::Arc;

use lock_core::OwnerId;
use object_store::path::Path;
use object_store::{Error as StoreError, ObjectStore, ObjectStoreExt, PutMode, UpdateVersion};

use super::error::failed;
use crate::error::{Error, Result};

/// An object store that has been seen to enforce conditional writes. Create it once, and use it for all fences.
#[derive(Clone)]
#[non_exhaustive]
pub struct ConditionalStore(pub(super) Arc<dyn ObjectStore>);

impl ConditionalStore {
    /// Checks that `store` enforces conditional writes. Some S3-compatible servers accept a condition and ignore it.
    ///
    /// The check writes an object `.fence-probe-RANDOM` four times, and then tries to delete it. If the credentials
    /// cover only a prefix, pass an [`object_store::prefix::PrefixStore`].
    ///
    /// # Errors
    ///
    /// - [`Error::Unsupported`] if the store lacks conditional writes, as `LocalFileSystem` does, or ignores them.
    /// - [`Error::Store`] if a request fails.
    ///
    /// # Cancel safety
    ///
    /// The probe object may remain.
    pub async fn new(store: impl ObjectStore) -> Result<Self> {
        let path = Path::from(format!(".fence-probe-{}", OwnerId::random()));
        let result = enforces_conditions(&store, &path).await;
        let _ = store.delete(&path).await;
        match result {
            Ok(true) => Ok(Self(Arc::new(store))),
            Ok(false) => Err(unsupported("ignores the conditions of writes")),
            Err(StoreError::NotImplemented { .. } | StoreError::NotSupported { .. }) => {
                Err(unsupported("does not support conditional writes"))
            }
            Err(error) => Err(failed(error)),
        }
    }
}

fn unsupported(reason: &str) -> Error {
    Error::Unsupported(format!("the object store {reason}, so it cannot be fenced"))
}

/// Each write has other content, because an ETag can be a hash of it.
async fn enforces_conditions(store: &dyn ObjectStore, path: &Path) -> object_store::Result<bool> {
    let first = UpdateVersion::from(store.put_opts(path, "1".into(), PutMode::Create.into()).await?);
    store.put_opts(path, "2".into(), PutMode::Update(first.clone()).into()).await?;
    for (content, mode) in [("3", PutMode::Update(first)), ("4", PutMode::Create)] {
        match store.put_opts(path, content.into(), mode.into()).await {
            Ok(_) => return Ok(false),
            Err(error) if is_conflict(&error) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(true)
}

pub(super) fn is_conflict(error: &StoreError) -> bool {
    matches!(error, StoreError::Precondition { .. } | StoreError::AlreadyExists { .. })
}

impl fmt::Debug for ConditionalStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A store's own output can include credentials.
        f.debug_struct("ConditionalStore").finish_non_exhaustive()
    }
}
