//! The two services of a migration, and the watermarks that both store.
use std::sync::{Arc, Mutex};

use futures_util::future::{join, try_join};
use tokio::time::Instant;

use super::pair::{Pair, Side};
use super::record::{Id, Record};
use crate::base::lock;
use crate::keeper::HighestTokens;
use crate::takeover::mark::{self, Mark};
use crate::{Backend, Error, ErrorKind, LockName, Result};

#[derive(Debug)]
pub(super) struct Service {
    pub(super) backend: Arc<dyn Backend>,
    /// The highest token that this service has granted for each name. The client's own highest token cannot serve as
    /// the lower bound for this service, because it may be from the other service.
    pub(super) highest_tokens: HighestTokens,
    pub(super) role: &'static str,
    /// When the client began to wait for this service: the time of the first request since the last response. It is
    /// `None` if no request has been sent since then. An `Unavailable` error does not count as a response.
    awaited_since: Mutex<Option<Instant>>,
}

impl Service {
    /// Runs a request, and names the service in its error.
    pub(super) async fn call<'a, T, F>(&'a self, request: impl FnOnce(&'a dyn Backend) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        lock(&self.awaited_since).get_or_insert_with(Instant::now);
        let response = request(&*self.backend).await;
        let is_unavailable = response.as_ref().is_err_and(|error| error.kind() == ErrorKind::Unavailable);
        if !is_unavailable {
            *lock(&self.awaited_since) = None;
        }
        response.map_err(|error| error.in_context(self.role))
    }

    pub(super) async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        self.call(|backend| backend.raise_watermark(name, to)).await
    }
}

#[derive(Debug)]
pub(super) struct Services {
    pub(super) old: Service,
    pub(super) new: Service,
    pub(super) id: Id,
}

impl Services {
    pub(super) fn new(old: Arc<dyn Backend>, new: Arc<dyn Backend>, id: Id) -> Self {
        let service = |backend, role| Service {
            backend,
            highest_tokens: HighestTokens::default(),
            role,
            awaited_since: Mutex::default(),
        };
        Self { old: service(old, Side::Old.role()), new: service(new, Side::New.role()), id }
    }

    pub(super) fn get(&self, side: Side) -> &Service {
        match side {
            Side::Old => &self.old,
            Side::New => &self.new,
        }
    }

    pub(super) fn both(&self) -> [&Service; 2] {
        [&self.old, &self.new]
    }

    /// Returns the role of the service whose response has been awaited the longest.
    pub(super) fn unresponsive(&self) -> Option<&'static str> {
        let awaited = self.both().into_iter().filter_map(|service| {
            let since = (*lock(&service.awaited_since))?;
            Some((since, service.role))
        });
        let (_, role) = awaited.min()?;
        Some(role)
    }

    /// Runs a request on both services concurrently, and fails as soon as one does.
    pub(super) async fn on_both<'a, T, F>(&'a self, request: impl Fn(&'a dyn Backend) -> F) -> Result<Pair<T>>
    where
        F: Future<Output = Result<T>>,
    {
        let (old, new) = try_join(self.old.call(&request), self.new.call(&request)).await?;
        Ok(Pair { old, new })
    }

    /// Raises the watermark on both services, and returns its value. If one copy is behind, it is repaired first, so
    /// that a returned value survives the loss of either copy.
    ///
    /// A takeover mark is not repaired, since a holder that uses only one service opens and closes only that copy. A
    /// repair could hide its open mark under a closed one, or copy it to a service on which it is never closed.
    pub(super) async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        let (old, new) = join(self.old.raise_watermark(name, to), self.new.raise_watermark(name, to)).await;
        let old = old.map_err(Error::with_possible_effect)?;
        let new = new.map_err(Error::with_possible_effect)?;
        if mark::is_mark(name) {
            return Ok(Mark(old).merged(Mark(new)).0);
        }
        if old != new {
            let behind = if old < new { &self.old } else { &self.new };
            behind.raise_watermark(name, old.max(new)).await?;
        }
        Ok(old.max(new))
    }

    /// Reads the record. This does not repair a copy that is behind, so it needs no permission to write.
    pub(super) async fn read_record(&self) -> Result<Record> {
        let Pair { old, new } = self.on_both(|backend| backend.raise_watermark(&self.id.name, 0)).await?;
        Ok(self.id.record(old.max(new)))
    }
}
