//! The `Store` that lock-record runs on. It sends each call to a [`StoreServer`] as one request.
use std::fmt;
use std::sync::{Arc, Mutex};

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use lock_core::internal::lock;
use lock_core::{Error, ErrorKind, FencingToken, Notice, Result, Timeouts, Watching, async_trait};
use lock_record::{Key, Kind, Properties, Record, ServerTime, Snapshot, Store, Stored};
use tokio::time::timeout;

use super::network::{Duplicates, Network};
use super::store_server::{Forced, StoreServer};

tokio::task_local! {
    /// The `only` argument of the `force_release` call that the current task is making. The store needs it to recognize
    /// a force-release, whose write looks like any other write.
    pub(crate) static FORCE_RELEASE: Option<FencingToken>;
}

pub(crate) struct StoreClient {
    network: Arc<Network>,
    server: Arc<StoreServer>,
    timeouts: Mutex<Timeouts>,
}

impl StoreClient {
    pub(super) fn new(network: Arc<Network>, server: Arc<StoreServer>) -> Self {
        Self { network, server, timeouts: Mutex::default() }
    }

    async fn call<T: Send + 'static>(
        &self,
        name: &str,
        handle: impl Fn(&StoreServer) -> T + Send + 'static,
    ) -> Result<T> {
        let server = Arc::clone(&self.server);
        let limit = lock(&self.timeouts).request_timeout();
        let fate = self.network.fate_of_call(name);
        let call = self.network.call(fate, Duplicates::AfterResponse, move |_| Ok(handle(&server)));
        timeout(limit, call).await.unwrap_or_else(|_| Err(Error::new(ErrorKind::Unavailable, "the request timed out")))
    }
}

struct Watch {
    network: Arc<Network>,
    server: Arc<StoreServer>,
    key: Key,
    seen_revision: u64,
}

impl Watch {
    async fn next_change(&mut self) -> Stored<u64> {
        let stored = self.server.next_change(&self.key, self.seen_revision).await;
        self.network.notify().await;
        self.seen_revision = stored.version;
        stored
    }
}

#[async_trait]
impl Store for StoreClient {
    type Version = u64;

    fn properties(&self) -> Properties {
        self.server.properties
    }

    async fn read(&self, key: &Key) -> Result<Snapshot<u64>> {
        let target = key.clone();
        self.call(key.name.as_str(), move |server| server.read(&target)).await
    }

    async fn write(&self, key: &Key, previous: Option<&u64>, record: &Record) -> Result<Option<Stored<u64>>> {
        let Network { world, host, .. } = &*self.network;
        let name = key.name.as_str();
        let forced = match FORCE_RELEASE.try_with(|only_token| *only_token) {
            Ok(Some(token)) => Forced::Token(token),
            Ok(None) => Forced::All,
            Err(_not_in_force_release) => Forced::None,
        };
        let key = key.clone();
        let previous = previous.copied();
        let record = record.clone();
        let client = self.network.client;
        let write = move |server: &StoreServer| {
            let written = server.write(&key, previous, &record, forced)?;
            server.world.load().record_write(key.name.as_str(), client, server.world.now());
            Some(written)
        };
        let written = self.call(name, write).await?;
        if written.is_none() {
            world.log(&[name], format_args!("host {host}: its write of {name} conflicts"));
            world.load().record_conflict(*host, world.now());
        }
        Ok(written)
    }

    async fn list(&self, kind: Kind, _: &str) -> Result<(ServerTime, Vec<Stored<u64>>)> {
        self.call("a listing", move |server| server.list(kind)).await
    }

    async fn delete(&self, key: &Key, version: &u64) -> Result<()> {
        assert!(self.server.properties.can_delete);
        let target = key.clone();
        let version = *version;
        self.call(key.name.as_str(), move |server| server.delete(&target, version)).await
    }

    async fn watch(&self, key: &Key, _: Watching) -> Option<BoxStream<'static, Stored<u64>>> {
        if self.server.properties.notice == Notice::Poll {
            return None;
        }
        if !self.network.subscribe().await {
            return Some(stream::empty().boxed());
        }
        let watch = Watch {
            network: Arc::clone(&self.network),
            server: Arc::clone(&self.server),
            key: key.clone(),
            seen_revision: 0,
        };
        let changes = stream::unfold(watch, |mut watch| async move {
            let stored = watch.next_change().await;
            Some((stored, watch))
        });
        Some(changes.boxed())
    }

    fn can_skip_read(&self) -> bool {
        // Half of the hosts skip the read, so that each run covers both behaviors.
        self.network.host.is_multiple_of(2)
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        *lock(&self.timeouts) = timeouts;
    }
}

impl fmt::Debug for StoreClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreClient").finish_non_exhaustive()
    }
}
