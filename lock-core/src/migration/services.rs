//! The two services of a migration, and the watermarks that both store.
use std::sync::Arc;

use futures_util::future::{join, try_join};

use super::record::{Id, Record};
use crate::keeper::HighestTokens;
use crate::{Backend, Error, LockName, Result};

#[derive(Debug)]
pub(super) struct Service {
    pub(super) backend: Arc<dyn Backend>,
    /// The client's highest token may be from the other service, so it is no floor for this one.
    pub(super) highest_tokens: HighestTokens,
    pub(super) role: &'static str,
}

impl Service {
    /// Names the service in one of its errors.
    pub(super) fn error(&self, error: Error) -> Error {
        error.in_context(self.role)
    }

    pub(super) async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        self.backend.raise_watermark(name, to).await.map_err(|error| self.error(error))
    }
}

#[derive(Debug)]
pub(super) struct Services {
    pub(super) old: Service,
    pub(super) new: Service,
    pub(super) id: Id,
}

pub(super) const ROLES: [&str; 2] = ["old service", "new service"];

impl Services {
    pub(super) fn new(old: Arc<dyn Backend>, new: Arc<dyn Backend>, id: Id) -> Self {
        let service = |backend, role| Service { backend, highest_tokens: HighestTokens::default(), role };
        Self { old: service(old, ROLES[0]), new: service(new, ROLES[1]), id }
    }

    pub(super) fn both(&self) -> [&Service; 2] {
        [&self.old, &self.new]
    }

    /// Runs a request on both services concurrently, and fails as soon as one does.
    pub(super) async fn on_both<'a, T, F>(&'a self, request: impl Fn(&'a dyn Backend) -> F) -> Result<[T; 2]>
    where
        F: Future<Output = Result<T>>,
    {
        let [old, new] = self.both().map(|service| {
            let response = request(&*service.backend);
            async { response.await.map_err(|error| service.error(error)) }
        });
        try_join(old, new).await.map(Into::into)
    }

    /// Returns a value only once both services have it, so that it survives the loss of either copy.
    pub(super) async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        let (old, new) = join(self.old.raise_watermark(name, to), self.new.raise_watermark(name, to)).await;
        let (old, new) = (old.map_err(Error::with_possible_effect)?, new.map_err(Error::with_possible_effect)?);
        if old != new {
            let behind = if old < new { &self.old } else { &self.new };
            behind.raise_watermark(name, old.max(new)).await?;
        }
        Ok(old.max(new))
    }

    /// Reads the record without repairing a copy, which needs no permission to write.
    pub(super) async fn read_record(&self) -> Result<Record> {
        let [old, new] = self.on_both(|backend| backend.raise_watermark(&self.id.name, 0)).await?;
        Ok(self.id.record(old.max(new)))
    }
}
