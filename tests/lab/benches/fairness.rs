//! The waits of looping contenders on the record stores, beside PostgreSQL's FIFO queue in one run:
//! `cargo bench -p lock-lab --bench fairness [BACKEND]`.
#![allow(clippy::unwrap_used, reason = "a benchmark that fails")]

mod entry;

use std::cell::RefCell;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::BoxStream;
use lock_core::{Clock, LockClient, Result, Watching, async_trait};
use lock_kubernetes::{KubernetesConfig, LeaseStore};
use lock_matrix::{Deployment, Kind, Options};
use lock_mysql::{MySqlConfig, TableStore};
use lock_postgres::{PostgresBackend, PostgresConfig};
use lock_record::{Key, Properties, Record, RecordBackend, ServerTime, Snapshot, Store, Stored};
use lock_s3::{BucketStore, S3Config};
use tokio::runtime::Runtime;
use tokio::time::sleep;

const CLIENTS: usize = 16;
const HOLD: Duration = Duration::from_millis(100);
const DURATION: Duration = Duration::from_secs(30);

static READS: AtomicU32 = AtomicU32::new(0);
static WRITES: AtomicU32 = AtomicU32::new(0);

struct Wait {
    time: Duration,
    other_grants: usize,
}

fn main() {
    entry::run(|| {
        let only = std::env::args().skip(1).find(|argument| !argument.starts_with('-'));
        println!(
            "| round trip | backend | grants per second | longest wait | most grants in a wait | reads | writes |"
        );
        for round_trip in [None, Some(Duration::from_millis(70))] {
            for kind in [Kind::Postgres, Kind::MySql, Kind::Kubernetes, Kind::S3] {
                if only.as_ref().is_none_or(|only| *only == kind.scheme()) {
                    Runtime::new().unwrap().block_on(benchmark(kind, round_trip));
                }
            }
        }
    });
}

async fn benchmark(kind: Kind, round_trip: Option<Duration>) {
    let service = Deployment::start_with(kind, Options { round_trip, ..Options::default() }).await.unwrap();
    let clients = Vec::from_iter((0..CLIENTS).map(|_| client(&service)));
    for client in &clients {
        client.lock("warm-up").run(async |_| ()).await.unwrap();
    }
    READS.store(0, Ordering::Relaxed);
    WRITES.store(0, Ordering::Relaxed);
    let clock = Clock::system();
    let start = clock.now();
    let waits = RefCell::new(Vec::new());
    let contend = async |client: &LockClient| {
        while clock.now() < start + DURATION {
            let requested_at = clock.now();
            let grants_before = waits.borrow().len();
            let guard = client.lock("hot").acquire().await.unwrap();
            let other_grants = waits.borrow().len() - grants_before;
            waits.borrow_mut().push(Wait { time: clock.now().since(requested_at), other_grants });
            sleep(HOLD).await;
            guard.release().await.unwrap();
        }
    };
    join_all(clients.iter().map(contend)).await;
    let waits = waits.into_inner();
    let rate = waits.len() as f64 / clock.now().since(start).as_secs_f64();
    let longest = waits.iter().map(|wait| wait.time).max().unwrap();
    let most = waits.iter().map(|wait| wait.other_grants).max().unwrap();
    let [reads, writes] = [&READS, &WRITES].map(|count| f64::from(count.load(Ordering::Relaxed)) / waits.len() as f64);
    let round_trip = round_trip.unwrap_or_default();
    println!("| {round_trip:?} | {} | {rate:.1} | {longest:.1?} | {most} | {reads:.0} | {writes:.1} |", kind.scheme());
}

fn client(service: &Deployment) -> LockClient {
    let url = service.url().parse().unwrap();
    match service.kind {
        Kind::MySql => counted(TableStore::from(MySqlConfig::from_url(&url).unwrap())),
        Kind::Kubernetes => counted(LeaseStore::from(KubernetesConfig::from_url(&url).unwrap())),
        Kind::S3 => counted(BucketStore::from(S3Config::from_url(&url).unwrap())),
        _ => LockClient::new(PostgresBackend::new(PostgresConfig::from_url(&url).unwrap())),
    }
}

fn counted<S: Store>(store: S) -> LockClient {
    LockClient::new(RecordBackend::<Counted<S>>::new(Counted(store)))
}

/// Counts reads and writes, but not the requests of watches.
#[derive(Debug)]
struct Counted<S>(S);

#[async_trait]
impl<S: Store> Store for Counted<S> {
    type Version = S::Version;

    fn properties(&self) -> Properties {
        self.0.properties()
    }

    async fn read(&self, key: &Key) -> Result<Snapshot<S::Version>> {
        READS.fetch_add(1, Ordering::Relaxed);
        self.0.read(key).await
    }

    async fn write(&self, key: &Key, old: Option<&S::Version>, record: &Record) -> Result<Option<Stored<S::Version>>> {
        WRITES.fetch_add(1, Ordering::Relaxed);
        self.0.write(key, old, record).await
    }

    async fn list(&self, kind: lock_record::Kind, prefix: &str) -> Result<(ServerTime, Vec<Stored<S::Version>>)> {
        self.0.list(kind, prefix).await
    }

    async fn watch(&self, key: &Key, what: Watching) -> Option<BoxStream<'static, Stored<S::Version>>> {
        self.0.watch(key, what).await
    }

    fn can_skip_read(&self) -> bool {
        self.0.can_skip_read()
    }

    fn needs_connection(&self) -> bool {
        self.0.needs_connection()
    }
}
