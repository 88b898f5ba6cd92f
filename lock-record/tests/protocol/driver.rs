//! Conflicts, dead connections and stale notifications.
use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use futures_util::future::try_join_all;
use futures_util::stream::{self, BoxStream, StreamExt};
use lock_conformance::Network;
use lock_core::{
    Backend, Claim, Clock, Error, ErrorKind, Extension, LockClient, Mode, Result, Timeouts, Watching, async_trait,
};
use lock_record::{Key, Kind, Properties, Record, RecordBackend, ServerTime, Snapshot, Store, Stored, TokenSource};
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};

use crate::store::{SECOND, Server};

/// A store with one state, at revision 5. Each write conflicts.
#[derive(Debug)]
struct Frozen {
    record: Record,
    /// The results of the first reads.
    reads: Mutex<VecDeque<Result<()>>>,
    /// The revision at which a watch reports that the lock is free.
    notification: Option<u64>,
}

impl Frozen {
    fn new(reads: impl Into<VecDeque<Result<()>>>) -> Self {
        Self { record: Record::new(claim().name), reads: Mutex::new(reads.into()), notification: None }
    }
}

#[async_trait]
impl Store for Frozen {
    type Version = ();

    fn properties(&self) -> Properties {
        Properties::new("the test runs", SECOND)
    }

    async fn read(&self, _: &Key) -> Result<Snapshot<()>> {
        if let Some(result) = self.reads.lock().unwrap().pop_front() {
            result?;
        }
        Ok(Snapshot::new(self.record.written, Some(Stored::new((), Ok(self.record.clone())).with_revision(5))))
    }

    async fn write(&self, _: &Key, _: Option<&()>, _: &Record) -> Result<Option<Stored<()>>> {
        Ok(None)
    }

    async fn list(&self, _: Kind, _: &str) -> Result<(ServerTime, Vec<Stored<()>>)> {
        unreachable!("no test lists")
    }

    async fn watch(&self, key: &Key, _: Watching) -> Option<BoxStream<'static, Stored<()>>> {
        let free = Stored::new((), Ok(Record::new(key.name.clone()))).with_revision(self.notification);
        Some(stream::iter([free]).chain(stream::pending()).boxed())
    }
}

fn claim() -> Claim {
    Claim::new("a".parse().unwrap(), SECOND)
}

fn client(backend: impl Backend) -> LockClient {
    LockClient::builder(backend).clock(Clock::tokio()).on_runtime(Handle::current()).ttl(SECOND).build()
}

#[tokio::test(start_paused = true)]
async fn a_failed_read_is_without_effect_unless_a_write_has_conflicted() {
    let failure = || Err(Error::new(ErrorKind::Unavailable, "no response"));
    for (reads, had_no_effect) in [(vec![failure()], true), (vec![Ok(()), failure()], false)] {
        let error = RecordBackend::<Frozen>::new(Frozen::new(reads)).try_acquire(&claim()).await.unwrap_err();
        assert_eq!((error.to_string().as_str(), error.had_no_effect()), ("no response", had_no_effect));
    }
}

#[tokio::test(start_paused = true)]
async fn conflicts_are_retried_until_the_request_timeout() {
    let start = Instant::now();
    let error = RecordBackend::<Frozen>::new(Frozen::new([])).try_acquire(&claim()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    let limit = Timeouts::default().request_timeout();
    assert!((limit - SECOND / 50..=limit).contains(&start.elapsed()), "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_watch_ignores_a_state_that_is_not_newer_than_its_read() {
    let server = Server::new(TokenSource::Revision);
    let holder = claim();
    server.backend().try_acquire(&holder).await.unwrap();
    let record = server.state.borrow().get(&Kind::Lock.key(&holder.name)).unwrap().record.unwrap();
    for (notification, returns) in [(Some(4), false), (Some(5), false), (Some(6), true), (None, true)] {
        let backend = RecordBackend::<Frozen>::new(Frozen { record: record.clone(), notification, ..Frozen::new([]) });
        let result = timeout(SECOND, backend.watch(&holder, Watching::Grant)).await;
        assert_eq!(result.is_ok(), returns, "{notification:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_last_retry_waits_only_briefly_for_another_readers_dead_connection() {
    let (backend, set_network) = Server::new(TokenSource::Revision).link();
    let mut holder = claim();
    let mut other = claim();
    holder.mode = Mode::Shared;
    other.mode = Mode::Shared;
    backend.try_acquire_shared(&holder).await.unwrap();
    set_network(Network::Forgotten);
    let mut hanging = backend.try_acquire_shared(&other);
    timeout(SECOND / 100, &mut hanging).await.unwrap_err();
    holder.is_last_retry = true;
    let start = Instant::now();
    assert_eq!(backend.extend(&holder).await.unwrap(), Extension::extended(SECOND));
    // The wait and the attempt together take about a sixteenth of the TTL.
    assert!((SECOND / 17..SECOND / 15).contains(&start.elapsed()), "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn the_short_extensions_of_one_client_do_not_conflict_on_a_slow_store() {
    let server = Server::new(TokenSource::Revision);
    let (backend, set_network) = server.link();
    let lock = client(backend).lock("a").shared();
    let guards = try_join_all((0..50).map(|_| lock.acquire())).await.unwrap();
    set_network(Network::Slow(Duration::from_millis(99)));
    for _ in 0..100 {
        // Its writes keep each batch busy for two round trips.
        drop(lock.acquire().await.unwrap());
    }
    assert!(guards.iter().all(|guard| guard.is_held()));
    assert_eq!(server.state.borrow().conflicts, 0);
}
