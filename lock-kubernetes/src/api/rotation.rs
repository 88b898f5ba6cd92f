//! Keeps the credentials current. They are reloaded in the background, so that a slow plugin delays no extension.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{Error, ErrorKind, Result, read_files};
use lock_net::SharedTimeouts;
use tokio::time::Instant;

use super::pool::Pool;
use crate::access::Source;

/// Requests that are rejected within this time share one reload.
const RESULT_REUSE: Duration = Duration::from_secs(1);

/// The shortest time between scheduled reloads. Until one succeeds, the old credentials stay in use.
const MIN_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Rotation {
    timeouts: SharedTimeouts,
    /// With the time of the next scheduled reload.
    current: Mutex<Option<(Arc<Pool>, Instant)>>,
    loader: tokio::sync::Mutex<Loader>,
}

struct Loader {
    source: Source,
    last: Option<(Result<Arc<Pool>>, Instant)>,
}

impl Rotation {
    pub(super) fn new(source: Source, timeouts: SharedTimeouts) -> Self {
        Self { timeouts, current: Mutex::default(), loader: Loader { source, last: None }.into() }
    }

    pub(super) fn loaded(&self) -> Option<Arc<Pool>> {
        lock(&self.current).as_ref().map(|(pool, _)| Arc::clone(pool))
    }

    pub(super) async fn pool(self: &Arc<Self>) -> Result<Arc<Pool>> {
        if let Some((pool, reload_at)) = &mut *lock(&self.current) {
            if Instant::now() >= *reload_at {
                *reload_at = Instant::now() + MIN_INTERVAL;
                tokio::spawn(Arc::clone(self).load_once());
            }
            return Ok(Arc::clone(pool));
        }
        self.reload().await
    }

    /// The reload continues if the caller times out.
    pub(super) async fn reload(self: &Arc<Self>) -> Result<Arc<Pool>> {
        let result = tokio::spawn(Arc::clone(self).load_once()).await;
        result.map_err(|error| Error::new(ErrorKind::Unavailable, error.to_string()))?.map_err(Error::without_effect)
    }

    async fn load_once(self: Arc<Self>) -> Result<Arc<Pool>> {
        let mut loader = self.loader.lock().await;
        if let Some((result, _)) = loader.last.as_ref().filter(|(_, at)| at.elapsed() < RESULT_REUSE) {
            return result.clone();
        }
        let deadline = self.timeouts.connect_deadline();
        let result = deadline.run("the source of the credentials", self.load(&mut loader.source)).await;
        loader.last = Some((result.clone(), Instant::now()));
        result
    }

    async fn load(&self, source: &mut Source) -> Result<Arc<Pool>> {
        let access = source.load().await?;
        if self.loaded().is_some_and(|pool| pool.server != access.server) {
            let message = "the configuration now names another API server; restart the client to use it";
            return Err(Error::new(ErrorKind::InvalidConfig, message));
        }
        let reload_at = Instant::now() + access.refresh_after.max(MIN_INTERVAL);
        let timeouts = self.timeouts.clone();
        let pool = Arc::new(read_files(move || Pool::new(access, timeouts)).await?);
        *lock(&self.current) = Some((Arc::clone(&pool), reload_at));
        Ok(pool)
    }
}
