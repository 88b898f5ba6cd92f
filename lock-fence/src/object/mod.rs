mod conditional_store;
mod error;
mod probe;

use std::fmt;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use lock_core::Lease;
use lock_core::internal::lock;
use object_store::path::Path;
use object_store::{Attribute, Attributes, ObjectStoreExt, PutMode, PutOptions, PutPayload, UpdateVersion};

pub use self::conditional_store::ConditionalStore;
pub use self::error::ObjectError;
use self::error::failed;
pub use self::probe::{Probe, Verdict, is_conflict};
use crate::error::{Error, Result};
use crate::file_name::file_name;
use crate::holder::Holder;
use crate::record::{DIGITS, Record};

/// Limits the retries, in case a cache or a proxy keeps returning a version that the store does not accept. Real
/// conflicts should not reach the limit. Each of them means that another holder has made progress, and the limit
/// exceeds the number of holders of the largest semaphore.
const MAX_ATTEMPTS: usize = 300;

/// A fence around one object, in a store such as Amazon S3, Google Cloud Storage or Azure Blob Storage.
///
/// The token is stored in the object's first line, because S3 distinguishes versions only by their content. The fence
/// adds that line when it writes and removes it when it reads, but other programs see it.
///
/// To enter, a new holder downloads and uploads the whole object. The object keeps its content headers and user
/// metadata. Its tags, ACL, storage class and encryption key are reset to the defaults, because `object_store` cannot
/// read them.
///
/// ```
/// # use lock_fence::{ConditionalStore, ObjectFence};
/// # async fn example(s3: impl object_store::ObjectStore, locks: lock_core::LockClient)
/// # -> Result<(), Box<dyn std::error::Error>> {
/// let store = ConditionalStore::new(s3).await?;
/// let guard = locks.lock("orders/4711").acquire().await?;
/// let fence = ObjectFence::enter_for_lock(&store, "data", &guard).await?;
/// let mut order = fence.read().await?.to_vec();
/// order.extend(b"paid\n");
/// fence.write(order).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
#[non_exhaustive]
pub struct ObjectFence {
    store: ConditionalStore,
    path: Path,
    holder: Holder,
    /// The version that this fence last read or wrote. It lets a write skip the download of the object. If the version
    /// is outdated, the write's condition fails.
    last_seen: Arc<Mutex<Version>>,
}

/// One version of the object, without its data.
#[derive(Clone, Default)]
struct Version {
    /// `None` if the object does not exist.
    id: Option<UpdateVersion>,
    record: Record,
    attributes: Attributes,
}

impl ObjectFence {
    /// Enters the fence of the lease's lock: the object in `directory` that has the lock's name.
    ///
    /// In that name, each byte except `a` to `z`, digits, `-` and `_` is written as `=XX`, so the object of
    /// `orders/4711` is `orders=2F4711`. The whole path has to fit the store's limit.
    ///
    /// # Errors
    ///
    /// As for [`enter`](Self::enter).
    ///
    /// # Cancel safety
    ///
    /// As for [`enter`](Self::enter).
    pub async fn enter_for_lock(store: &ConditionalStore, directory: impl Into<Path>, lease: &Lease) -> Result<Self> {
        Self::enter_as(store, directory.into().join(file_name(lease)), Holder::for_lock(lease)).await
    }

    /// Records the lease's token in the object at `path`, so that earlier holders are rejected from now on.
    ///
    /// **All holders must use the same lock.** For a fence per lock, use [`enter_for_lock`](Self::enter_for_lock).
    ///
    /// A missing object is created without data. If an object has no token line, all of its content is data. **A first
    /// line of 20 digits is interpreted as a token.** If your data can start with such a line, insert a line of 20
    /// zeros before the data.
    ///
    /// # Errors
    ///
    /// - [`Error::Stale`] if a later holder has entered.
    /// - [`Error::InvalidRecord`] if the first line could be either a token line or data.
    /// - [`Error::Unsupported`] if the object has a `Content-Encoding`.
    /// - [`Error::Store`] if a request fails.
    ///
    /// # Cancel safety
    ///
    /// The token may or may not have been recorded. Entering again is safe.
    pub async fn enter(store: &ConditionalStore, path: impl Into<Path>, lease: &Lease) -> Result<Self> {
        Self::enter_as(store, path.into(), Holder::of(lease)).await
    }

    async fn enter_as(store: &ConditionalStore, path: Path, holder: Holder) -> Result<Self> {
        let fence = Self { store: store.clone(), path, holder, last_seen: Arc::default() };
        fence.read().await?;
        Ok(fence)
    }

    /// Checks the token, and returns the object's data.
    ///
    /// # Errors
    ///
    /// As for [`enter`](Self::enter).
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn read(&self) -> Result<Bytes> {
        for _ in 0..MAX_ATTEMPTS {
            let (version, data) = self.get().await?;
            let is_recorded = version.record.admit(self.holder)? == version.record;
            if is_recorded {
                return Ok(data);
            }
            let is_stored = self.try_put(version, &data).await?;
            if is_stored {
                return Ok(data);
            }
        }
        Err(self.too_many_conflicts())
    }

    /// Replaces the object's data, atomically with the check of the token.
    ///
    /// A write can take effect and still return [`Error::Stale`]. `object_store` resends a request whose response was
    /// lost. If a later holder enters between the original request and the resent one, that holder reads the new data,
    /// and the resent request is rejected.
    ///
    /// # Errors
    ///
    /// As for [`enter`](Self::enter), and [`Error::ReadOnly`] if the lock is shared.
    ///
    /// # Cancel safety
    ///
    /// The write may still take effect, but not after a later holder has entered.
    pub async fn write(&self, data: impl Into<Bytes>) -> Result<()> {
        self.holder.check_may_write()?;
        let data = data.into();
        let mut version = lock(&self.last_seen).clone();
        for _ in 0..MAX_ATTEMPTS {
            let is_stored = self.try_put(version, &data).await?;
            if is_stored {
                return Ok(());
            }
            (version, _) = self.get().await?;
        }
        Err(self.too_many_conflicts())
    }

    async fn get(&self) -> Result<(Version, Bytes)> {
        let found = match self.store.inner().get(&self.path).await {
            Err(object_store::Error::NotFound { .. }) => return Ok((Version::default(), Bytes::new())),
            found => found.map_err(failed)?,
        };
        let id = UpdateVersion { e_tag: found.meta.e_tag.clone(), version: found.meta.version.clone() };
        let attributes = found.attributes.clone();
        if attributes.get(&Attribute::ContentEncoding).is_some_and(|encoding| encoding.as_ref() != "identity") {
            let path = self.path.as_ref();
            return Err(Error::Unsupported(format!(
                "a token line would break the Content-Encoding of the object {path:?}"
            )));
        }
        let (record, data) = self.split(found.bytes().await.map_err(failed)?)?;
        let version = Version { id: Some(id), record, attributes };
        lock(&self.last_seen).clone_from(&version);
        Ok((version, data))
    }

    /// Checks the token against `old`, and replaces that version. Returns `false` if `old` is no longer the current
    /// version.
    async fn try_put(&self, old: Version, data: &Bytes) -> Result<bool> {
        let record = old.record.admit(self.holder)?;
        let payload = PutPayload::from_iter([Bytes::from(format!("{record}\n")), data.clone()]);
        let mode = old.id.map_or(PutMode::Create, PutMode::Update);
        let options = PutOptions { mode, attributes: old.attributes.clone(), ..PutOptions::default() };
        match self.store.inner().put_opts(&self.path, payload, options).await {
            Ok(new) => *lock(&self.last_seen) = Version { id: Some(new.into()), record, attributes: old.attributes },
            Err(error) if is_conflict(&error) => return Ok(false),
            Err(error) => return Err(failed(error)),
        }
        Ok(true)
    }

    /// Separates the token line, if there is one, from the data.
    fn split(&self, content: Bytes) -> Result<(Record, Bytes)> {
        let Some(end) = content.iter().position(|byte| *byte == b'\n') else { return Ok((Record::default(), content)) };
        let line = &content[..end];
        if let Some(record) = Record::parse(line) {
            return Ok((record, content.slice(end + 1..)));
        }
        let starts_with_token = line.get(..DIGITS).and_then(Record::parse).is_some();
        // The line "0" is ambiguous too: a program that fences the object without this crate may have written it as the
        // initial token.
        if line == b"0" || starts_with_token {
            return Err(Error::InvalidRecord(format!(
                "the first line of the object {:?} could be a token line or data: if it is data, insert a line of \
                 {DIGITS} zeros before it; otherwise write it as {DIGITS} digits",
                self.path.as_ref(),
            )));
        }
        Ok((Record::default(), content))
    }

    fn too_many_conflicts(&self) -> Error {
        Error::store(format!("{MAX_ATTEMPTS} conditional writes of the object {:?} failed", self.path.as_ref()))
    }
}

impl fmt::Debug for ObjectFence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ObjectFence").field("path", &self.path).field("holder", &self.holder).finish_non_exhaustive()
    }
}
