use std::fmt;
use std::sync::Arc;

use futures_util::future::join_all;
use lock_core::OwnerId;
use object_store::path::Path;
use object_store::{Error as StoreError, ObjectStore, ObjectStoreExt, PutMode, UpdateVersion};

use super::error::failed;
use crate::error::{Error, Result};

/// The size of an overlapping write. Its upload has to last until the server has begun the other one.
const RACE_BYTES: usize = 1 << 20;

/// An object store that has been seen to enforce conditional writes. Create it once, and use it for all fences.
///
/// A fence assumes that the store **checks a condition atomically with the write**, once the whole body has arrived.
#[derive(Clone)]
#[non_exhaustive]
pub struct ConditionalStore(pub(super) Arc<dyn ObjectStore>);

impl ConditionalStore {
    /// Checks that `store` enforces conditional writes. Some S3-compatible servers accept a condition and ignore it,
    /// and some check it only when a request begins.
    ///
    /// The check writes four objects named `.fence-probe-RANDOM`, and then tries to delete them. It uploads 6 MiB in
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
        Probe::Conditions.run(&store).await?;
        let races = [Probe::RaceToCreate, Probe::RaceToReplace, Probe::RaceToReplace];
        join_all(races.map(|race| race.run(&store))).await.into_iter().collect::<Result<()>>()?;
        Ok(Self(Arc::new(store)))
    }
}

#[derive(Clone, Copy)]
enum Probe {
    Conditions,
    RaceToCreate,
    RaceToReplace,
}

impl Probe {
    async fn run(self, store: &dyn ObjectStore) -> Result<()> {
        let path = Path::from(format!(".fence-probe-{}", OwnerId::random()));
        let overlaps = "accepts overlapping writes that have the same condition";
        let (passed, fault) = match self {
            Self::Conditions => (enforces_conditions(store, &path).await, "ignores the conditions of writes"),
            Self::RaceToCreate => (is_atomic(store, &path, false).await, overlaps),
            Self::RaceToReplace => (is_atomic(store, &path, true).await, overlaps),
        };
        let _ = store.delete(&path).await;
        match passed {
            Ok(true) => Ok(()),
            Ok(false) => Err(unsupported(fault)),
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

/// Returns whether at most one of two overlapping writes with the same condition succeeds.
async fn is_atomic(store: &dyn ObjectStore, path: &Path, replaces: bool) -> object_store::Result<bool> {
    let mode = if replaces {
        PutMode::Update(store.put_opts(path, "0".into(), PutMode::Create.into()).await?.into())
    } else {
        PutMode::Create
    };
    let writes = [1, 2].map(|byte| store.put_opts(path, vec![byte; RACE_BYTES].into(), mode.clone().into()));
    let others = join_all(writes).await.into_iter().filter(|result| !result.as_ref().is_err_and(is_conflict));
    Ok(others.collect::<object_store::Result<Vec<_>>>()?.len() < 2)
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
