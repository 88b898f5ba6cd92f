//! Hides the type of a store and of its versions, so that the cases are not generic.
use std::any::Any;
use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use lock_core::{Result, Timeouts, Watching, async_trait};
use lock_record::{Key, Kind, Properties, Record, ServerTime, Snapshot, Store, Stored};

pub(crate) type AnyVersion = Arc<dyn Any + Send + Sync>;
pub(crate) type AnyStore = Box<dyn Store<Version = AnyVersion>>;

/// A record as it was stored at one point in time, with its type-erased version.
pub(crate) type State = Stored<AnyVersion>;

pub(crate) fn erase(store: impl Store) -> AnyStore {
    Box::new(Erased(store))
}

/// Wraps a store and erases the type of its versions. It forwards only the methods that the cases call.
#[derive(Debug)]
struct Erased<S>(S);

fn erase_version<V: Send + Sync + 'static>(stored: Stored<V>) -> State {
    let time = stored.time();
    let state = State::new(Arc::new(stored.version), stored.record).with_revision(stored.revision);
    match time {
        Some(time) => state.with_time(time),
        None => state,
    }
}

fn downcast_version<V: 'static>(version: &AnyVersion) -> &V {
    version.downcast_ref().expect("all hooks open the same type of store")
}

#[async_trait]
impl<S: Store> Store for Erased<S> {
    type Version = AnyVersion;

    fn properties(&self) -> Properties {
        self.0.properties()
    }

    async fn read(&self, key: &Key) -> Result<Snapshot<AnyVersion>> {
        let snapshot = self.0.read(key).await?;
        Ok(Snapshot::new(snapshot.now, snapshot.stored.map(erase_version)))
    }

    async fn write(&self, key: &Key, previous: Option<&AnyVersion>, record: &Record) -> Result<Option<State>> {
        Ok(self.0.write(key, previous.map(downcast_version), record).await?.map(erase_version))
    }

    async fn list(&self, kind: Kind, prefix: &str) -> Result<(ServerTime, Vec<State>)> {
        let (now, states) = self.0.list(kind, prefix).await?;
        Ok((now, states.into_iter().map(erase_version).collect()))
    }

    async fn delete(&self, key: &Key, version: &AnyVersion) -> Result<()> {
        self.0.delete(key, downcast_version(version)).await
    }

    async fn watch(&self, key: &Key, what: Watching) -> Option<BoxStream<'static, State>> {
        Some(self.0.watch(key, what).await?.map(erase_version).boxed())
    }

    fn close(&self) {
        self.0.close();
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        self.0.set_timeouts(timeouts);
    }
}
